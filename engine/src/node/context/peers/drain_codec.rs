//! Encodes and decodes the requests and reports of a drain.

use base::{LeaderEpoch, NodeId};
use cluster::controller::{DrainReport, DrainRequest};
use cluster::replica::{put_key, take_key};
use metadata::bytes::{Malformed, Reader, put_list};

/// The size of a request, and of the smallest report.
const ITEM_BYTES_MIN: usize = 28;

pub(super) fn put_drain_requests(out: &mut Vec<u8>, requests: &[DrainRequest]) {
    put_list(out, requests, |out, request| {
        put_key(out, request.key);
        out.extend_from_slice(&request.leader_epoch.0.to_be_bytes());
        out.extend_from_slice(&request.partition_epoch.to_be_bytes());
    });
}

pub(super) fn take_drain_requests(mut r: Reader<'_>) -> Result<Vec<DrainRequest>, Malformed> {
    let requests = r.list(ITEM_BYTES_MIN, |r| {
        Ok(DrainRequest { key: take_key(r)?, leader_epoch: LeaderEpoch(r.i32()?), partition_epoch: r.i32()? })
    })?;
    r.end().map(|()| requests)
}

pub(super) fn put_drain_reports(out: &mut Vec<u8>, reports: &[DrainReport]) {
    put_list(out, reports, |out, report| {
        put_key(out, report.key);
        out.extend_from_slice(&report.partition_epoch.to_be_bytes());
        put_list(out, &report.lacking, |out, node| out.extend_from_slice(&node.0.to_be_bytes()));
    });
}

pub(super) fn take_drain_reports(mut r: Reader<'_>) -> Result<Vec<DrainReport>, Malformed> {
    let reports = r.list(ITEM_BYTES_MIN, |r| {
        let key = take_key(r)?;
        let partition_epoch = r.i32()?;
        let lacking = r.list(size_of::<i32>(), |r| r.i32().map(NodeId))?;
        Ok(DrainReport { key, partition_epoch, lacking })
    })?;
    r.end().map(|()| reports)
}
