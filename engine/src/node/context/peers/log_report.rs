//! Encodes the reports in which a broker describes the logs of its replicas, for example before a leader election.
//! The format is a list of {topic uuid, i32 partition, i32 leader epoch, i32 epoch of the last record, i64 log end,
//! i64 high watermark, u8 is writable}.

use base::{LeaderEpoch, PartitionKey};
use cluster::controller::LogReport;
use cluster::replica::{put_key, take_key, take_offset};
use metadata::bytes::{Malformed, Reader, put_list};

const REPORT_BYTES: usize = 20 + 4 + 4 + 8 + 8 + 1;

/// The last byte of the report of a writable log with corrupt ranges. Otherwise that byte is 1 for a writable log, or 0.
const WRITABLE_BUT_CORRUPT: u8 = 2;

/// The log state of one broker's replicas, by partition.
pub(crate) type LogReports = Vec<(PartitionKey, LogReport)>;

pub(super) fn put_reports(out: &mut Vec<u8>, reports: &[(PartitionKey, LogReport)]) {
    put_list(out, reports, |out, (key, report)| {
        put_key(out, *key);
        out.extend_from_slice(&report.leader_epoch.0.to_be_bytes());
        out.extend_from_slice(&report.last_epoch.0.to_be_bytes());
        out.extend_from_slice(&report.log_end.0.to_be_bytes());
        out.extend_from_slice(&report.high_watermark.0.to_be_bytes());
        out.push(if report.is_writable && report.is_corrupt {
            WRITABLE_BUT_CORRUPT
        } else {
            report.is_writable.into()
        });
    });
}

/// Decodes the log reports that make up the rest of a message.
pub(super) fn take_reports(mut r: Reader<'_>) -> Result<LogReports, Malformed> {
    let reports = r.list(REPORT_BYTES, |r| {
        let key = take_key(r)?;
        let report = LogReport {
            leader_epoch: LeaderEpoch(r.i32()?),
            last_epoch: LeaderEpoch(r.i32()?),
            log_end: take_offset(r)?,
            high_watermark: take_offset(r)?,
            is_corrupt: r.0.first() == Some(&WRITABLE_BUT_CORRUPT),
            is_writable: r.u8()? != 0,
        };
        Ok((key, report))
    })?;
    r.end().map(|()| reports)
}

#[cfg(test)]
mod tests {
    use base::Offset;

    use super::*;

    #[test]
    fn reports_round_trip_and_truncated_ones_are_rejected() {
        let report = LogReport {
            leader_epoch: LeaderEpoch(4),
            last_epoch: LeaderEpoch(-1),
            log_end: Offset(9),
            high_watermark: Offset(7),
            is_writable: true,
            is_corrupt: true,
        };
        let (reports, mut bytes) = (vec![(PartitionKey::default(), report)], Vec::new());
        put_reports(&mut bytes, &reports);
        assert_eq!(take_reports(Reader(&bytes)), Ok(reports));
        assert!((0..bytes.len()).all(|end| take_reports(Reader(&bytes[..end])).is_err()));
    }
}
