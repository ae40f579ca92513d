//! Helper processes that keep a broker from outliving this process.

use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process_group};

/// The group's leader waits on a pipe, which the kernel closes however this process ends. Unlike `PR_SET_PDEATHSIG`,
/// this also reaches the children of a start script.
///
/// Hardened hosts export `TMOUT`, which limits `read` where `/bin/sh` is bash.
const LEADER_SCRIPT: &str = "unset TMOUT; trap '' HUP INT TERM; read -r line; kill -s KILL 0";

const RESUME_SCRIPT: &str = "unset TMOUT; trap '' HUP INT TERM; read -r line; kill -s CONT \"$0\"";

/// The members are killed on drop, or when this process dies.
#[derive(Debug)]
pub(super) struct ProcessGroup {
    leader: Child,
}

impl ProcessGroup {
    pub(super) fn new() -> io::Result<ProcessGroup> {
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", LEADER_SCRIPT]).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        Ok(ProcessGroup { leader: shell.process_group(0).spawn()? })
    }

    /// Makes `command` start in this group.
    pub(super) fn enrol<'a>(&self, command: &'a mut Command) -> &'a mut Command {
        command.process_group(self.leader.id().cast_signed())
    }

    pub(super) fn signal(&self, signal: Signal) {
        // The group's ID cannot have been reused, because the leader is reaped only on drop.
        let _ = kill_process_group(Pid::from_child(&self.leader), signal);
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
        let _ = self.leader.wait();
    }
}

/// Resumes a frozen process on drop, or when this process dies. A frozen broker could not otherwise notice that its
/// standard input has closed.
#[derive(Debug)]
pub(super) struct ResumeGuard {
    shell: Child,
}

impl ResumeGuard {
    pub(super) fn new(frozen: &Child) -> io::Result<ResumeGuard> {
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", RESUME_SCRIPT, &frozen.id().to_string()]);
        shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        Ok(ResumeGuard { shell: shell.process_group(0).spawn()? })
    }
}

impl Drop for ResumeGuard {
    fn drop(&mut self) {
        // Waiting closes the pipe.
        let _ = self.shell.wait();
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;

    #[test]
    fn the_idle_timeout_of_login_shells_does_not_kill_the_group() {
        let mut bash = Command::new("bash");
        bash.args(["--posix", "-c", LEADER_SCRIPT]).env("TMOUT", "0.01").stdin(Stdio::piped());
        let group = ProcessGroup { leader: bash.process_group(0).spawn().unwrap() };
        assert!(group.enrol(Command::new("sleep").arg("0.5")).status().unwrap().success());
    }

    #[test]
    fn closing_the_pipe_kills_members_and_their_children() {
        let mut group = ProcessGroup::new().unwrap();
        let script = "(echo; sleep 30; echo survived) & wait";
        let mut member =
            group.enrol(Command::new("sh").args(["-c", script]).stdout(Stdio::piped())).spawn().unwrap();
        member.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        drop(group.leader.stdin.take());
        assert_eq!(member.wait_with_output().unwrap().stdout, b"");
    }
}
