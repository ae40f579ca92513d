//! Exports the standard Prometheus process metrics, under the names that dashboards expect.

use std::fmt::Write;
use std::fs;

use crate::cgroup::CgroupStats;

/// Returns the page size in bytes, which is the unit of memory sizes in `/proc`.
fn page_bytes() -> u64 {
    rustix::param::page_size() as u64
}

/// Returns the clock ticks per second, which are the unit of CPU times in `/proc`.
fn ticks() -> f64 {
    rustix::param::clock_ticks_per_second() as f64
}

pub(super) fn render_io_backend(out: &mut String, backend: Option<&str>) {
    let Some(backend) = backend else { return };
    let _ = writeln!(
        out,
        "# HELP ringlog_io_backend_info Always 1. The backend is io_uring, io_uring_plain, io_uring_glommio or epoll.\n\
         # TYPE ringlog_io_backend_info gauge\nringlog_io_backend_info{{backend=\"{backend}\"}} 1"
    );
}

pub(super) fn render_registered_buffers(out: &mut String, are_registered: bool) {
    let _ = writeln!(
        out,
        "# HELP ringlog_io_buffers_registered 1 if the I/O buffers of all shards are registered with io_uring, otherwise 0.\n\
         # TYPE ringlog_io_buffers_registered gauge\nringlog_io_buffers_registered{{}} {}",
        u8::from(are_registered)
    );
}

/// The `process_…` and `ringlog_cgroup_…` families, and `ringlog_build_info`.
pub(super) fn render(out: &mut String) {
    let _ = writeln!(
        out,
        "# HELP ringlog_build_info Always 1. The labels identify the build.\n# TYPE ringlog_build_info gauge\n\
         ringlog_build_info{{version=\"{}\",commit=\"{}\"}} 1",
        crate::VERSION,
        crate::commit()
    );
    let mut family = |name: &str, kind: &str, doc: &str, value: f64| {
        let _ = writeln!(out, "# HELP {name} {doc}\n# TYPE {name} {kind}\n{name}{{}} {value}");
    };
    let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
    // The process name in parentheses may contain spaces, so split only what follows it. That starts at field 3 in
    // `proc(5)`.
    let fields: Vec<&str> =
        stat.rsplit_once(')').map(|(_, rest)| rest.split_whitespace().collect()).unwrap_or_default();
    let field = |number: usize| fields.get(number - 3).and_then(|f| f.parse::<f64>().ok());
    if let (Some(user), Some(system)) = (field(14), field(15)) {
        let doc = "CPU time of the process, user and system.";
        family("process_cpu_seconds_total", "counter", doc, (user + system) / ticks());
    }
    if let (Some(started), Some(booted)) = (field(22), booted_at()) {
        let doc = "Start time of the process, in seconds since the Unix epoch.";
        family("process_start_time_seconds", "gauge", doc, booted + started / ticks());
    }
    if let Some(bytes) = field(23) {
        family("process_virtual_memory_bytes", "gauge", "Virtual memory size.", bytes);
    }
    if let Some(pages) = field(24) {
        family("process_resident_memory_bytes", "gauge", "Resident memory.", pages * page_bytes() as f64);
    }
    if let Ok(open) = fs::read_dir("/proc/self/fd") {
        family("process_open_fds", "gauge", "Open file descriptors.", open.count() as f64);
    }
    if let Some(most) = rustix::process::getrlimit(rustix::process::Resource::Nofile).current {
        family("process_max_fds", "gauge", "Maximum number of open file descriptors.", most as f64);
    }
    let cgroup = CgroupStats::read();
    let doc = "Lowest CPU quota of the enclosing cgroups, in CPUs. 0 if there is none.";
    family("ringlog_cgroup_cpu_limit_cores", "gauge", doc, cgroup.cpu_limit.unwrap_or(0.0));
    let doc = "CPU quota periods in which the cgroup was runnable.";
    family("ringlog_cgroup_cpu_periods_total", "counter", doc, cgroup.periods as f64);
    let doc = "Periods in which an enclosing cgroup used up its CPU quota.";
    family("ringlog_cgroup_cpu_throttled_periods_total", "counter", doc, cgroup.throttled_periods as f64);
    let doc = "Time for which the enclosing cgroups were throttled, summed over CPUs.";
    family("ringlog_cgroup_cpu_throttled_seconds_total", "counter", doc, cgroup.throttled_s);
    let doc = "Lowest memory limit of the enclosing cgroups. 0 if there is none.";
    family("ringlog_cgroup_memory_limit_bytes", "gauge", doc, cgroup.memory_limit_bytes.unwrap_or(0) as f64);
}

/// Returns the machine's boot time, in seconds since the Unix epoch.
fn booted_at() -> Option<f64> {
    let stat = fs::read_to_string("/proc/stat").ok()?;
    stat.lines().find_map(|line| line.strip_prefix("btime ")?.trim().parse().ok())
}
