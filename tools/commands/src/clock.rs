//! `ringlog clock`, which shows whether a running broker trusts its wall clock, and lets an operator accept a clock
//! jump.

use std::time::Duration;

use anyhow::Context;
use clap::{Args, Subcommand};
use client::address::admin_address;
use client::admin;
use client::security::SecurityArgs;
use serde::Deserialize;
use text::calendar::utc;
use text::color::{VerdictStyle, paint};

use super::output::{OutputArgs, print_json};

/// The arguments of `ringlog clock`.
#[derive(Args, Clone, Debug)]
pub struct ClockArgs {
    #[command(subcommand)]
    command: Option<ClockCommand>,
    /// The broker's admin endpoint (`admin.listen`); use https://HOST:PORT for TLS
    #[arg(long, value_name = "HOST:PORT", default_value = "localhost:9644", value_parser = admin_address, global = true)]
    admin: String,
    #[command(flatten)]
    security: SecurityArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Subcommand, Clone, Debug)]
enum ClockCommand {
    /// Accept the wall clock after a jump; retention then deletes the data that has expired by the new time.
    /// Run it on the broker's host or in its container, unless the admin endpoint requires client certificates
    Accept,
}

/// One core's line in the response of the `/clock` endpoint.
#[derive(Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
struct CoreClockStatus {
    held: bool,
    ahead_ms: i64,
    wall_ms: u64,
    believed_ms: u64,
    steady_in_ms: u64,
}

/// Runs `ringlog clock`.
pub fn run(args: &ClockArgs) -> anyhow::Result<()> {
    let body = match args.command {
        None => admin::ask(&args.admin, &args.security, "GET", "/clock")?,
        Some(ClockCommand::Accept) => admin::ask(&args.admin, &args.security, "POST", "/clock/accept")?,
    };
    let cores: Vec<CoreClockStatus> = body
        .lines()
        .map(serde_json::from_str)
        .collect::<Result<_, _>>()
        .with_context(|| format!("{} returned an invalid clock status", args.admin))?;
    // All cores read the same clocks, but some may not have noticed a jump yet. Report the worst status.
    let worst = cores.iter().max_by_key(|core| (core.held, core.ahead_ms));
    let worst =
        worst.with_context(|| format!("the broker at {} is still starting; try again", args.admin))?;
    if args.output.look().is_json() {
        print_json([
            ("held", worst.held.into()),
            ("ahead_ms", worst.ahead_ms.into()),
            ("wall_ms", worst.wall_ms.into()),
            ("believed_ms", worst.believed_ms.into()),
            ("steady_in_ms", worst.steady_in_ms.into()),
        ]);
    } else {
        print!("{}", text(worst));
    }
    Ok(())
}

fn text(judged: &CoreClockStatus) -> String {
    let (wall, believed) = (utc(judged.wall_ms), utc(judged.believed_ms));
    if !judged.held {
        return format!("The wall clock is {}: {wall}\n", paint(VerdictStyle::Good, "trusted"));
    }
    format!(
        "{}: the wall clock jumped {} ahead\n\
         wall clock       {wall}\n\
         retention clock  {believed}\n\
         Retention ignores the jump. If the new time is correct, run `ringlog clock accept`.\n\
         Otherwise correct the system clock, or the new time will be accepted in {}.\n",
        paint(VerdictStyle::Bad, "HELD"),
        span(judged.ahead_ms.unsigned_abs()),
        span(judged.steady_in_ms),
    )
}

/// Formats a duration as days and hours, or as hours and minutes if it is under a day.
fn span(ms: u64) -> String {
    let minutes = Duration::from_millis(ms).as_secs() / 60;
    match (minutes / (24 * 60), minutes / 60 % 24, minutes % 60) {
        (0, hours, minutes) => format!("{hours} h {minutes} min"),
        (days, hours, _) => format!("{days} d {hours} h"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clock_jump_message_shows_both_times_and_the_remedies() {
        let wall_ms = 1_763_870_400_000;
        let ahead_ms = 10 * 86_400_000 + 3_600_000;
        let jumped = CoreClockStatus {
            held: true,
            ahead_ms,
            wall_ms,
            believed_ms: wall_ms - ahead_ms as u64,
            steady_in_ms: 86_399_000,
        };
        let said = text(&jumped);
        for part in
            ["jumped 10 d 1 h ahead", "23 November 2025, 04:00", "13 November 2025, 03:00", "23 h 59 min"]
        {
            assert!(said.contains(part), "{said} has no {part}");
        }
        assert_eq!(
            text(&CoreClockStatus { held: false, ..jumped }),
            "The wall clock is trusted: 23 November 2025, 04:00:00 UTC\n"
        );
    }
}
