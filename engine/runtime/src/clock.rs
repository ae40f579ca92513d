//! The process-wide monotonic clock, and the kernel's synchronization status of the wall clock.

use std::sync::OnceLock;
use std::time::{Duration, Instant as StdInstant};

use base::Instant;
use rustix::time::{ClockId, clock_gettime};

static BEGAN: OnceLock<StdInstant> = OnceLock::new();

static ASLEEP: OnceLock<Duration> = OnceLock::new();

/// Returns how long the machine has been suspended since the first call in this process. [`monotonic`] excludes that
/// time.
#[must_use]
pub fn asleep() -> Duration {
    let time = |clock| {
        let time = clock_gettime(clock);
        let part = |value: i64| u64::try_from(value).unwrap_or(0);
        Duration::new(part(time.tv_sec), part(time.tv_nsec) as u32)
    };
    // Read `CLOCK_BOOTTIME` after `CLOCK_MONOTONIC`, so that the difference is not negative if there was no suspend.
    let monotonic = time(ClockId::Monotonic);
    let total = time(ClockId::Boottime).saturating_sub(monotonic);
    total.saturating_sub(*ASLEEP.get_or_init(|| total))
}

/// The value of the kernel's maximum clock error at which the clock counts as unsynchronized, in microseconds
/// (`NTP_PHASE_LIMIT`). The error starts at this value on boot, and grows back to it within nine hours after
/// synchronization stops.
const MAX_ERROR_US: libc::c_long = 16_000_000;

/// The names of the clock sources and PTP clocks that identify a hypervisor which gives its guests the time at boot.
const HOSTS: [&str; 5] = ["kvm-clock", "KVM virtual PTP", "hyperv", "xen", "vmware"];

/// Returns whether an external source keeps this machine's wall clock correct.
///
/// | Source | Detected by |
/// |---|---|
/// | ntpd, systemd-timesyncd, chrony with `rtcsync`, PTP | The kernel's synchronization flag |
/// | chrony without `rtcsync` | A maximum error below the kernel's limit |
/// | A hypervisor | Its clock being available to the kernel |
#[must_use]
pub fn is_synchronised() -> bool {
    // SAFETY: `timex` contains only integers, so all zeros is a valid value. With `modes` set to 0, `adjtimex` only
    // fills the struct.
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

/// Returns the time since the first call in this process. A call costs about 25 ns, so call it once per event or
/// batch of events.
#[must_use]
pub fn monotonic() -> Instant {
    let since = BEGAN.get_or_init(StdInstant::now).elapsed();
    Instant(u64::try_from(since.as_nanos()).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hypervisor_clock_is_recognized_by_name() {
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
