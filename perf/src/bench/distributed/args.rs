//! Command-line flags of workers that the user starts.

use load::plan::{Slice, WORKERS_MAX};
use text::calendar;
use text::quantity::DurationArg;

/// The maximum length of a run ID. It leaves space for the prefix and suffixes within Kafka's limit on topic names.
const RUN_ID_BYTES_MAX: usize = 100;

const HEADING: &str = "Workers without SSH";

/// Options for generating one slice of the load.
#[derive(clap::Args, Clone, Debug, Default)]
pub struct DistributedArgs {
    /// Run slice I of N of the load, counting from 0, and save the result for `ringlog report merge`
    #[arg(long, value_name = "I/N", value_parser = slice, requires_all = ["brokers", "run_id"], conflicts_with_all = ["floors", "null", "hosts", "broker_hosts"], help_heading = HEADING)]
    pub worker: Option<Slice>,
    /// Name that all workers of a run share; use a new one for each run
    #[arg(long, value_name = "NAME", value_parser = run_id, requires = "worker", help_heading = HEADING)]
    pub run_id: Option<String>,
    /// Earliest start of the load, in Unix seconds or like 2030-01-31T12:00:00Z [default: when all workers are ready]
    #[arg(long, value_name = "TIME", value_parser = unix_ms, requires = "worker", help_heading = HEADING)]
    pub start_time: Option<i64>,
    /// Error bound of this worker's clock, as reported by NTP or PTP [default: unknown]
    #[arg(long, value_name = "TIME", requires = "worker", help_heading = HEADING)]
    pub clock_error: Option<DurationArg>,
}

fn slice(text: &str) -> Result<Slice, String> {
    text.split_once('/')
        .and_then(|(index, count)| index.parse().ok().zip(count.parse().ok()))
        .filter(|(index, count)| index < count && *count <= WORKERS_MAX)
        .map(|(index, count)| Slice { index, count })
        .ok_or_else(|| format!("expected I/N, such as 0/3, with I from 0 to N-1 and N at most {WORKERS_MAX}"))
}

fn run_id(text: &str) -> Result<String, String> {
    let allowed = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
    let valid = (1..=RUN_ID_BYTES_MAX).contains(&text.len()) && text.chars().all(allowed);
    valid
        .then(|| text.to_owned())
        .ok_or_else(|| format!("expected 1 to {RUN_ID_BYTES_MAX} letters, digits, - or _"))
}

fn unix_ms(text: &str) -> Result<i64, &'static str> {
    let seconds = text.parse::<u32>().ok().map(|seconds| i64::from(seconds) * 1_000);
    let ms = seconds.or_else(|| calendar::parse_unix_ms(text));
    // Reject a time that overflows in nanoseconds, the unit of the workers' shared clock.
    ms.filter(|ms| ms.checked_mul(1_000_000).is_some())
        .ok_or("expected Unix seconds or a time such as 2030-01-31T12:00:00Z")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn worker_flags_are_validated() {
        assert_eq!(slice("2/3"), Ok(Slice { index: 2, count: 3 }));
        for invalid in ["3/3", "0/0", "1", "-1/2", "0/1000000"] {
            assert!(slice(invalid).is_err(), "{invalid}");
        }
        assert_eq!(unix_ms("86400"), Ok(86_400_000));
        assert_eq!(unix_ms("1970-01-02T01:00:00+01:00"), unix_ms("86400"));
        assert!(unix_ms("1800000000000").is_err(), "milliseconds");
        assert!(run_id("../a").is_err());
    }
}
