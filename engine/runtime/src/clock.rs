//! The monotonic clock of this process, the same for all executors, and what the kernel knows of the wall clock.

use std::sync::OnceLock;
use std::time::{Duration, Instant as StdInstant};

use base::Instant;
use rustix::time::{ClockId, clock_gettime};

static BEGAN: OnceLock<StdInstant> = OnceLock::new();

static ASLEEP: OnceLock<Duration> = OnceLock::new();

/// How long the machine has slept since the first call in this process: what [`monotonic`] does not count.
#[must_use]
pub fn asleep() -> Duration {
    let time = |clock| {
        let time = clock_gettime(clock);
        let part = |value: i64| u64::try_from(value).unwrap_or(0);
        Duration::new(part(time.tv_sec), part(time.tv_nsec) as u32)
    };
    // The later one second, so that awake the difference is no less than nothing.
    let monotonic = time(ClockId::Monotonic);
    let total = time(ClockId::Boottime).saturating_sub(monotonic);
    total.saturating_sub(*ASLEEP.get_or_init(|| total))
}

/// From this error on the kernel calls the clock unsynchronised, microseconds (`NTP_PHASE_LIMIT`). It grows there
/// within nine hours once nobody sets it any more, and stands there from the boot on until somebody does.
const MAX_ERROR_US: libc::c_long = 16_000_000;

/// Hosts that give their guests the time at boot, as clock sources and PTP clocks name them.
const HOSTS: [&str; 5] = ["kvm-clock", "KVM virtual PTP", "hyperv", "xen", "vmware"];

/// Whether something outside keeps the wall clock of this machine right:
///
/// | who | how it shows |
/// |---|---|
/// | ntpd, systemd-timesyncd, chrony with `rtcsync`, PTP | the kernel's flag |
/// | chrony without it | an error below the kernel's limit |
/// | the host of a virtual machine | its clock among those that the kernel could use |
#[must_use]
pub fn is_synchronised() -> bool {
    // SAFETY: a `timex` is integers alone, so zeroes are one; with `modes` 0 the call only fills it.
    let (state, time) = unsafe {
        let mut time: libc::timex = std::mem::zeroed();
        (libc::adjtimex(&raw mut time), time)
    };
    (state >= 0 && (time.status & libc::STA_UNSYNC == 0 || time.maxerror < MAX_ERROR_US)) || has_host()
}

fn has_host() -> bool {
    let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
    let ptp = std::fs::read_dir("/sys/class/ptp").into_iter().flatten().flatten();
    let names = ptp.map(|clock| read(&clock.path().join("clock_name").to_string_lossy()));
    let sources = read("/sys/devices/system/clocksource/clocksource0/available_clocksource");
    names.chain([sources]).any(|names| names_host(&names))
}

fn names_host(clocks: &str) -> bool {
    HOSTS.iter().any(|host| clocks.contains(host))
}

/// Time since the first call in this process. Some 25 ns: one call for an event or a batch of them.
#[must_use]
pub fn monotonic() -> Instant {
    let since = BEGAN.get_or_init(StdInstant::now).elapsed();
    Instant(u64::try_from(since.as_nanos()).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hosts_clock_is_known_by_its_name() {
        for guest in
            ["tsc kvm-clock acpi_pm \n", "KVM virtual PTP\n", "hyperv_clocksource_tsc_page", "xen tsc"]
        {
            assert!(names_host(guest), "{guest}");
        }
        for machine in ["tsc hpet acpi_pm \n", "arch_sys_counter", "ptp_igb", ""] {
            assert!(!names_host(machine), "{machine}");
        }
    }
}
