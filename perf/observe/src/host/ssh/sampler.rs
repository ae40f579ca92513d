//! Collects the samples of one host, and explains any that are missing.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow};
use deploy::ssh::{HostOptions, MonitoredHost};
use report::host::usage::{HostRole, HostUsage};
use text::exit::sentence;

use super::counters::HostCounters;
use super::devices::HostDevices;
use super::history::HostHistory;
use super::shell::SamplingShell;

const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct HostProbe {
    pub(super) host: MonitoredHost,
    pub(super) role: HostRole,
    /// The shell, or the reason why it was lost.
    pub(super) shell: anyhow::Result<SamplingShell>,
    /// `None` until the host has listed its devices.
    pub(super) history: Option<HostHistory>,
}

impl HostProbe {
    pub(super) fn start(host: MonitoredHost, role: HostRole, ssh: Option<&HostOptions>) -> Self {
        Self { shell: SamplingShell::start(&host, ssh), host, role, history: None }
    }

    pub(super) fn request(&mut self) {
        self.shell.iter_mut().for_each(SamplingShell::request);
    }

    /// Stores the samples that have arrived, waiting up to `timeout` for each.
    pub(super) fn poll(&mut self, timeout: Duration) {
        if let Err(error) = self.receive(timeout) {
            self.shell = Err(error);
        }
    }

    fn receive(&mut self, timeout: Duration) -> anyhow::Result<()> {
        while let Ok(shell) = &mut self.shell
            && let Some(text) = shell.receive(timeout)?
        {
            let counters = HostCounters::parse(&text, self.host.pid)
                .context("cannot read /proc/stat and /proc/uptime; monitoring needs Linux and grep")?;
            if let Some(history) = &mut self.history {
                history.push(counters);
            } else {
                let devices = HostDevices::select(&text, &counters);
                self.history = Some(HostHistory { devices, samples: Vec::new() });
            }
        }
        Ok(())
    }

    /// Waits for every requested sample. Gives up the host at `deadline` or once `stop` is set.
    pub(super) fn await_samples(&mut self, deadline: Instant, stop: &AtomicBool) {
        self.poll(Duration::ZERO);
        while self.shell.as_ref().is_ok_and(|shell| shell.in_flight > 0) {
            if Instant::now() >= deadline || stop.load(Ordering::Relaxed) {
                self.shell = Err(anyhow!("the host did not respond in time"));
            }
            self.poll(STOP_CHECK_INTERVAL);
        }
    }

    pub(super) fn usage(&self) -> Option<HostUsage> {
        self.history.as_ref()?.usage(&self.host.destination, self.role)
    }

    /// Describes the gaps in the figures of a finished measurement of `wall_s` seconds. The process of a fault's
    /// victim is expected to exit.
    pub(super) fn notes(&self, wall_s: f64, is_victim: bool) -> Vec<String> {
        let host = &self.host.destination;
        let cause = self.shell.as_ref().err().map(|error| format!(": {}", sentence(error)));
        let Some((usage, history)) = self.usage().zip(self.history.as_ref()) else {
            return Vec::from_iter(cause.map(|cause| format!("host {host} was not monitored{cause}")));
        };
        let window = (cause.is_some() || !usage.covers(wall_s)).then(|| {
            let (seconds, cause) = (usage.window_s, cause.unwrap_or_default());
            format!("the figures of host {host} cover {seconds:.1} s instead of {wall_s:.1} s{cause}")
        });
        let process = self.host.pid.filter(|_| usage.broker_process.is_none() && !is_victim).map(|pid| {
            format!("process {pid} on host {host} has exited or is not visible, so its CPU time is unknown")
        });
        let disks = self.host.data_dir.as_ref().filter(|_| !history.devices.found_data_disks).map(|dir| {
            format!(
                "the disk figures of host {host} cover all disks, because no block device was found for {dir}"
            )
        });
        [window, process, disks].into_iter().flatten().collect()
    }
}
