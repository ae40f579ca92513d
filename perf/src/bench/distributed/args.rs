//! Command-line flags of the coordinator and of workers.

use std::path::PathBuf;
use std::time::Duration;

use load::plan::{Slice, WORKERS_MAX};

use crate::bench::quantity::DurationArg;
use crate::report::calendar;

pub(super) const TIMEOUT_DEFAULT: Duration = Duration::from_secs(30);

/// The shortest `--ssh-timeout`. Several heartbeats must fit into it.
const TIMEOUT_MIN: Duration = Duration::from_secs(2);

/// The maximum length of a run ID. It leaves space for the prefix and suffixes within Kafka's limit on topic names.
const RUN_ID_BYTES_MAX: usize = 100;

const HEADING: &str = "Several client hosts";

/// Options for generating the load on several hosts.
#[derive(clap::Args, Clone, Debug, Default)]
pub struct DistributedArgs {
    /// Generate the load on these SSH destinations, one worker each, and merge the results
    #[arg(long, value_name = "[USER@]HOST", value_delimiter = ',', value_parser = destination, requires = "brokers", conflicts_with_all = ["worker", "floors", "null"], help_heading = HEADING)]
    pub hosts: Vec<String>,
    /// OpenSSH configuration file for --hosts, as in `ssh -F` [default: ~/.ssh/config]
    #[arg(long, value_name = "FILE", requires = "hosts", help_heading = HEADING)]
    pub ssh_config: Option<PathBuf>,
    /// Path of the ringlog executable on --hosts [default: ringlog]
    #[arg(long, value_name = "PATH", requires = "hosts", help_heading = HEADING)]
    pub remote_binary: Option<String>,
    /// End the run if an SSH connection is silent for this long [default: 30s]
    #[arg(long, value_name = "TIME", value_parser = timeout, requires = "hosts", help_heading = HEADING)]
    pub ssh_timeout: Option<DurationArg>,
    /// Run slice I of N of the load, counting from 0, and save the result for `ringlog report merge`
    #[arg(long, value_name = "I/N", value_parser = slice, requires_all = ["brokers", "run_id"], conflicts_with_all = ["floors", "null"], help_heading = HEADING)]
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

impl DistributedArgs {
    /// The unquoted arguments that select the same hosts again.
    #[must_use]
    pub fn flags(&self) -> Vec<String> {
        let flags = [
            ("--hosts", (!self.hosts.is_empty()).then(|| self.hosts.join(","))),
            ("--ssh-config", self.ssh_config.as_ref().map(|file| file.display().to_string())),
            ("--remote-binary", self.remote_binary.clone()),
            ("--ssh-timeout", self.ssh_timeout.map(|time| time.to_string())),
        ];
        flags.into_iter().filter_map(|(flag, value)| Some([flag.to_owned(), value?])).flatten().collect()
    }

    pub(super) fn timeout(&self) -> Duration {
        self.ssh_timeout.map_or(TIMEOUT_DEFAULT, |time| time.0)
    }
}

/// Validates an SSH destination. OpenSSH may substitute it into a `ProxyCommand`, which a shell runs.
fn destination(text: &str) -> Result<String, &'static str> {
    let allowed = |c: char| c.is_alphanumeric() || "-_.@:/[]%+".contains(c);
    let valid = !text.is_empty() && !text.starts_with('-') && text.chars().all(allowed);
    valid.then(|| text.to_owned()).ok_or("expected [USER@]HOST or ssh://[USER@]HOST[:PORT]")
}

fn timeout(text: &str) -> Result<DurationArg, String> {
    let time = text.parse().ok().filter(|time: &DurationArg| time.0 >= TIMEOUT_MIN);
    time.ok_or_else(|| format!("expected a time of at least {}", DurationArg(TIMEOUT_MIN)))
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
    fn a_destination_cannot_be_an_option_or_shell_syntax() {
        for valid in ["a", "me@load-1.example", "ssh://me@[fd00::1]:2222"] {
            assert_eq!(destination(valid).as_deref(), Ok(valid));
        }
        for invalid in ["", "-v", "a b", "$(a)", "a;b", "a\n"] {
            assert!(destination(invalid).is_err(), "{invalid:?}");
        }
    }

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
