//! Runs one broker in a scratch directory: first its `prepare` steps, then the broker itself.

use std::collections::VecDeque;
use std::ffi::OsStr;
use std::fs::{self, DirBuilder, File};
use std::io::Read;
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::Path;
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use rustix::process::{Pid, Resource, Rlimit, Signal, WaitId, WaitIdOptions, getrlimit, setrlimit, waitid};
use text::exit::PreconditionError;
use text::units;

use super::process_group::{ProcessGroup, ResumeGuard};
use super::protocol::{BrokerLaunch, ProcessAction, StartedBroker};
use super::{affinity, disk_idle, probes};
use crate::process::{SupervisedProcess, end_within, signal};
use crate::scratch::{ScratchDir, remove_abandoned};

const SUBDIRECTORIES: [&str; 2] = ["run", "data"];
const LOG_FILE: &str = "broker.log";

/// The most output that one message carries.
const LOG_CHUNK_BYTES: u64 = 4 << 20;

/// A broker that is killed on drop. Its data is then deleted.
#[derive(Debug)]
pub(super) struct SupervisedBroker {
    launch: BrokerLaunch,
    /// The commands that have not been started. The last one is the broker.
    pending: VecDeque<Vec<String>>,
    /// Present while the broker is frozen.
    frozen: Option<ResumeGuard>,
    /// The running command.
    current: Option<SupervisedProcess>,
    /// `None` for an attached broker, which stops by itself when this process dies.
    group: Option<ProcessGroup>,
    /// How a failure test has killed or stopped the broker. Only [`SupervisedBroker::has_exited`] judges that exit.
    taken_down_by: Option<ProcessAction>,
    // Declared before `scratch`, because NFS cannot delete a directory that holds an open file.
    output: File,
    /// Reads `output` if it is in the scratch directory.
    output_reader: Option<File>,
    scratch: ScratchDir,
}

impl SupervisedBroker {
    /// Writes the broker's files. [`SupervisedBroker::poll`] starts its commands. Their output goes to `log`, or without
    /// one to [`SupervisedBroker::new_output`].
    pub(super) fn new(mut launch: BrokerLaunch, log: Option<File>) -> anyhow::Result<SupervisedBroker> {
        // If another broker had taken a port since the hosts were checked, it would receive the load.
        let bind = probes::require_bind_address(&launch.address)?;
        launch.ports.iter().try_for_each(|port| probes::listen(bind, *port).map(drop))?;
        launch.placeholders.set("bind", if bind.is_ipv6() { format!("[{bind}]") } else { bind.to_string() });

        let maximum = getrlimit(Resource::Nofile).maximum;
        // If this fails, the broker runs with the login's limit.
        let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });

        // A killed agent leaves its broker's data, which would take space from later runs.
        remove_abandoned(&launch.parent);
        let scratch = ScratchDir::new(&launch.parent, "broker")
            .with_context(|| format!("cannot create a directory in {}", launch.parent.display()))?;
        write_files(&mut launch, scratch.path())
            .with_context(|| format!("cannot write the broker's files to {}", scratch.path().display()))?;

        let own_log = scratch.path().join(LOG_FILE);
        let (output, output_reader) = match log {
            Some(log) => (log, None),
            None => {
                (File::options().append(true).create_new(true).open(&own_log)?, Some(File::open(&own_log)?))
            }
        };

        let steps = launch.prepare.iter().map(|step| launch.placeholders.fill_all(step));
        let pending = steps.chain([broker_command(&launch)]).collect();
        let group =
            (!launch.is_attached).then(ProcessGroup::new).transpose().context("cannot run /bin/sh")?;
        Ok(SupervisedBroker {
            launch,
            pending,
            frozen: None,
            current: None,
            group,
            taken_down_by: None,
            output,
            output_reader,
            scratch,
        })
    }

    /// Starts the next command if the previous one has finished. Returns the broker when it has just been started.
    ///
    /// # Errors
    /// If a step fails, the broker has exited, or the disk is nearly full.
    pub(super) fn poll(&mut self) -> anyhow::Result<Option<StartedBroker>> {
        if disk_idle::free(&self.launch.parent) < self.launch.min_free_bytes {
            bail!(PreconditionError::new(format!(
                "the broker was stopped because {} has less than {} free; shorten the run or use a larger disk",
                self.launch.parent.display(),
                units::bytes(self.launch.min_free_bytes)
            )));
        }
        if let Some(started) = self.current.as_ref().map(|process| process.started) {
            let is_broker = self.pending.is_empty();
            let timeout = self.launch.prepare_timeout;

            match self.exit_status() {
                None if is_broker || started.elapsed() < timeout => return Ok(None),
                None => bail!("a prepare step did not finish within {timeout:?}"),
                Some(_) if self.taken_down_by.is_some() => return Ok(None),
                Some(status) if is_broker => bail!("the broker exited with {status}"),
                Some(status) => ensure!(status.success(), "a prepare step exited with {status}"),
            }
        }
        let command = self.pending.pop_front().unwrap_or_default();
        let pid = self.current.insert(self.spawn(&command)?).child.id();
        let started = StartedBroker { pid, dir: self.scratch.path().display().to_string() };
        Ok(self.pending.is_empty().then_some(started))
    }

    fn spawn(&self, line: &[String]) -> anyhow::Result<SupervisedProcess> {
        let [program, arguments @ ..] = line else { bail!("the broker definition has an empty command") };
        let mut command = Command::new(program);
        if self.launch.ignores_login_settings {
            for (name, _) in std::env::vars_os().filter(|(name, _)| is_broker_setting(name)) {
                command.env_remove(name);
            }
        }
        command
            .args(arguments)
            .envs(self.launch.env.iter().map(|(name, value)| (name, self.launch.placeholders.fill(value))))
            .envs(&self.launch.setting_env);

        match &self.group {
            Some(group) => {
                group.enrol(command.current_dir(self.scratch.path().join("run")).stdin(Stdio::null()))
            }
            // However this process ends, the pipe closes and the broker then stops. In its own process group, the
            // broker survives Ctrl-C until the load has finished its report.
            None => command.stdin(Stdio::piped()).process_group(0),
        };

        affinity::on_cpus(self.launch.cores.as_deref(), || {
            SupervisedProcess::spawn(&mut command, self.output.try_clone()?)
                .with_context(|| format!("cannot run {program}"))
        })
    }

    /// Returns the output since the previous call, if there is any.
    pub(super) fn new_output(&mut self) -> Option<String> {
        let mut bytes = Vec::new();
        self.output_reader.as_ref()?.take(LOG_CHUNK_BYTES).read_to_end(&mut bytes).ok()?;
        (!bytes.is_empty()).then(|| String::from_utf8_lossy(&bytes).into_owned())
    }

    /// Returns the status of the process if it has exited. It is not reaped, so its CPU time can still be read.
    pub(super) fn exit_status(&mut self) -> Option<ExitStatus> {
        let child = &mut self.current.as_mut()?.child;
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        let Ok(status) = waitid(WaitId::Pid(Pid::from_child(child)), options) else {
            // `Child` keeps the status of a process that it has reaped.
            return child.try_wait().ok()?;
        };

        let status = status?;
        let raw = status.exit_status().map(|code| code << 8).or(status.terminating_signal())?;
        Some(ExitStatus::from_raw(raw))
    }

    /// Returns whether the process has exited.
    ///
    /// # Errors
    /// If it crashed during the graceful shutdown of a failure test.
    pub(super) fn has_exited(&mut self) -> anyhow::Result<bool> {
        let Some(status) = self.exit_status() else { return Ok(false) };
        ensure!(
            self.taken_down_by != Some(ProcessAction::Terminate) || is_clean_stop(status),
            "the broker did not shut down cleanly: it exited with {status}"
        );
        Ok(true)
    }

    /// Returns the ID of the running process.
    pub(super) fn pid(&self) -> Option<u32> {
        self.current.as_ref().map(|process| process.child.id())
    }

    /// Applies the action of a failure test, without waiting for its effect.
    pub(super) fn control(&mut self, action: ProcessAction) -> anyhow::Result<()> {
        let has_exited = self.exit_status().is_some();
        ensure!(!has_exited || action == ProcessAction::Start, "the broker has already exited");

        match action {
            ProcessAction::Kill => {
                self.taken_down_by = Some(action);
                self.send(Signal::KILL);
                self.frozen = None;
            }
            ProcessAction::Terminate => {
                self.taken_down_by = Some(action);
                self.terminate();
            }
            ProcessAction::Freeze => {
                let process = self.current.as_ref().context("the broker has not started")?;
                self.frozen = Some(ResumeGuard::new(&process.child).context("cannot run /bin/sh")?);
                // The whole group must not be frozen, because its leader has to kill it if this process dies.
                self.send(Signal::STOP);
            }
            ProcessAction::Resume => self.frozen = None,
            ProcessAction::Start => {
                ensure!(has_exited, "the broker is still running");
                self.current = Some(self.spawn(&broker_command(&self.launch))?);
                self.taken_down_by = None;
            }
        }
        Ok(())
    }

    /// Starts a graceful shutdown.
    pub(super) fn terminate(&mut self) {
        self.send(Signal::TERM);
        self.frozen = None;
    }

    fn send(&mut self, to_send: Signal) {
        // The ID of a process that was reaped may belong to another one.
        if self.exit_status().is_none()
            && let Some(process) = &self.current
        {
            signal(&process.child, to_send);
        }
    }

    /// Waits for the broker to exit after [`SupervisedBroker::terminate`], and fails unless it did so cleanly.
    pub(super) fn await_exit(&mut self, timeout: Duration) -> anyhow::Result<()> {
        let Some(process) = &mut self.current else { return Ok(()) };
        match end_within(&mut process.child, timeout)? {
            Some(status) if status.success() || self.taken_down_by.is_some() => Ok(()),
            Some(status) => bail!("the broker exited with {status}"),
            None => bail!("the broker did not stop within {timeout:?} and was killed"),
        }
    }
}

impl Drop for SupervisedBroker {
    fn drop(&mut self) {
        self.frozen = None;
        if let Some(group) = &self.group {
            if let Some((process, timeout)) = self.current.as_mut().zip(self.launch.stop_timeout) {
                group.signal(Signal::TERM);
                let _ = end_within(&mut process.child, timeout);
            }
            group.signal(Signal::KILL);
        }

        // This kills a broker that is not in the group.
        self.current = None;
        // Delete the data before the scratch marker, so that the next deployment finishes an interrupted cleanup.
        for name in SUBDIRECTORIES {
            let _ = fs::remove_dir_all(self.scratch.path().join(name));
        }
    }
}

/// Whether a process ended as SIGTERM asks. A JVM or a shell exits with 128 plus the signal's number.
fn is_clean_stop(status: ExitStatus) -> bool {
    let term = Signal::TERM.as_raw();
    status.success() || status.code() == Some(128 + term) || status.signal() == Some(term)
}

fn broker_command(launch: &BrokerLaunch) -> Vec<String> {
    [launch.placeholders.fill_all(&launch.command), launch.setting_arguments.clone()].concat()
}

/// Whether a broker would read this environment variable as a setting.
fn is_broker_setting(variable: &OsStr) -> bool {
    let name = variable.to_string_lossy();
    name.starts_with("RINGLOG_") || name.starts_with("KAFKA_") || name == "CLUSTER_ID"
}

/// Fills the scratch directory and sets the remaining placeholders.
fn write_files(launch: &mut BrokerLaunch, scratch: &Path) -> std::io::Result<()> {
    let (values, run) = (&mut launch.placeholders, scratch.join("run"));
    values.set("ringlog", std::env::current_exe()?.display());
    values.set("cores", launch.cores.clone().unwrap_or_else(load::cpus::all_cpus));
    for name in SUBDIRECTORIES {
        DirBuilder::new().mode(0o700).create(scratch.join(name))?;
        values.set(name, scratch.join(name).display());
    }
    if let Some(data) = &launch.data {
        values.set("data", data);
    }
    if let Some(pem) = &launch.keystore {
        let path = run.join("keystore.pem");
        fs::write(&path, pem)?;
        values.set("keystore", path.display());
    }
    for (name, template) in &launch.files {
        fs::write(run.join(name), values.fill(template))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell(script: &str) -> Vec<String> {
        ["sh", "-c", script].map(String::from).into()
    }

    /// Supervises a broker until it fails. Returns the error and the output.
    fn failure(launch: BrokerLaunch) -> [String; 2] {
        let dir = tempfile::tempdir().unwrap();
        let launch = BrokerLaunch { parent: dir.path().into(), address: "127.0.0.1".into(), ..launch };
        let mut broker = SupervisedBroker::new(launch, None).unwrap();
        let error = loop {
            match broker.poll() {
                Ok(_) => std::thread::sleep(Duration::from_millis(5)),
                Err(error) => break error.to_string(),
            }
        };
        let output = broker.new_output().unwrap_or_default();
        drop(broker);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
        [error, output]
    }

    #[test]
    fn a_broker_runs_after_its_steps_and_receives_settings_unexpanded() {
        let launch = BrokerLaunch {
            files: [("config".into(), "{bind} ".into())].into(),
            prepare: vec![shell("cp config formatted")],
            prepare_timeout: Duration::MAX,
            command: shell("cat formatted; echo $0 $B; exit 3"),
            setting_arguments: vec!["a={data}".into()],
            setting_env: [("B".into(), "{run}".into())].into(),
            ..BrokerLaunch::default()
        };
        assert_eq!(failure(launch), ["the broker exited with exit status: 3", "127.0.0.1 a={data} {run}\n"]);
    }

    #[test]
    fn the_cpu_time_of_a_crashed_broker_can_still_be_read() {
        let dir = tempfile::tempdir().unwrap();
        let launch = BrokerLaunch {
            parent: dir.path().into(),
            address: "127.0.0.1".into(),
            command: shell("kill -KILL $$"),
            ..BrokerLaunch::default()
        };
        let mut broker = SupervisedBroker::new(launch, None).unwrap();
        let pid = broker.poll().unwrap().unwrap().pid;

        while broker.poll().is_ok() {
            std::thread::sleep(Duration::from_millis(5));
        }
        assert_eq!(broker.exit_status().unwrap().signal(), Some(9));
        assert!(Path::new(&format!("/proc/{pid}/stat")).exists());
    }

    #[test]
    fn a_broker_that_was_taken_down_restarts_without_its_prepare_steps() {
        let dir = tempfile::tempdir().unwrap();
        let launch = BrokerLaunch {
            parent: dir.path().into(),
            address: "127.0.0.1".into(),
            prepare: vec![shell("echo formatted")],
            prepare_timeout: Duration::MAX,
            command: shell("[ -e ran ] && exit 3; : >ran; echo started; exec sleep 60"),
            ..BrokerLaunch::default()
        };
        let mut broker = SupervisedBroker::new(launch, None).unwrap();
        let mut output = String::new();
        while output != "formatted\nstarted\n" {
            broker.poll().unwrap();
            output.extend(broker.new_output());
            std::thread::sleep(Duration::from_millis(5));
        }

        // A frozen process handles SIGTERM only after it has been resumed.
        broker.control(ProcessAction::Freeze).unwrap();
        broker.control(ProcessAction::Terminate).unwrap();
        while broker.exit_status().is_none() {
            std::thread::sleep(Duration::from_millis(5));
        }
        assert!(broker.poll().is_ok());

        broker.control(ProcessAction::Start).unwrap();
        while broker.poll().is_ok() {
            std::thread::sleep(Duration::from_millis(5));
        }
        assert_eq!((broker.exit_status().unwrap().code(), broker.new_output()), (Some(3), None));
    }

    #[test]
    fn a_failed_step_a_stuck_step_and_a_full_disk_prevent_the_start() {
        for (step, prepare_timeout, min_free_bytes, expected) in [
            ("false", Duration::MAX, 0, "step exited"),
            ("sleep 30", Duration::ZERO, 0, "did not finish"),
            ("true", Duration::MAX, 1 << 60, "larger disk"),
        ] {
            let (prepare, command) = (vec![shell(step)], shell("echo started"));
            let [error, output] = failure(BrokerLaunch {
                prepare,
                prepare_timeout,
                command,
                min_free_bytes,
                ..BrokerLaunch::default()
            });
            assert!(error.contains(expected) && output.is_empty(), "{error}: {output}");
        }
    }

    #[test]
    fn a_command_with_a_stop_timeout_can_clean_up() {
        let dir = tempfile::tempdir().unwrap();
        let launch = BrokerLaunch {
            parent: dir.path().into(),
            address: "127.0.0.1".into(),
            command: shell("trap ': >../../stopped; exit' TERM; sleep 60 & echo ready; wait"),
            stop_timeout: Some(Duration::from_secs(60)),
            ..BrokerLaunch::default()
        };
        let mut broker = SupervisedBroker::new(launch, None).unwrap();
        while broker.new_output().is_none() {
            broker.poll().unwrap();
            std::thread::sleep(Duration::from_millis(5));
        }
        drop(broker);
        assert!(dir.path().join("stopped").exists());
    }

    #[test]
    fn a_port_in_use_prevents_the_start() {
        let (dir, other) =
            (tempfile::tempdir().unwrap(), std::net::TcpListener::bind("127.0.0.1:0").unwrap());
        let ports = vec![other.local_addr().unwrap().port()];
        let launch = BrokerLaunch {
            parent: dir.path().into(),
            address: "127.0.0.1".into(),
            ports,
            ..BrokerLaunch::default()
        };
        assert!(SupervisedBroker::new(launch, None).unwrap_err().is::<PreconditionError>());
    }

    #[test]
    fn a_crash_is_no_clean_stop() {
        let is_clean = |raw| is_clean_stop(ExitStatus::from_raw(raw));
        assert_eq!([0, 143 << 8, 15].map(is_clean), [true; 3]);
        assert_eq!([1 << 8, 101 << 8, 6, 9].map(is_clean), [false; 4]);
    }
}
