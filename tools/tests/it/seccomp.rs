//! Starts processes under a seccomp filter.

use seccompiler::{BpfProgram, SeccompAction, SeccompFilter, SeccompRule, TargetArch};

/// `io_uring_setup`, `io_uring_enter` and `io_uring_register`, on all architectures.
pub(crate) const IO_URING: [i64; 3] = [425, 426, 427];

pub(crate) const EPERM: SeccompAction = SeccompAction::Errno(1);
pub(crate) const ENOMEM: SeccompAction = SeccompAction::Errno(12);
pub(crate) const EINVAL: SeccompAction = SeccompAction::Errno(22);
pub(crate) const ENOSYS: SeccompAction = SeccompAction::Errno(38);

/// Runs `start` on a thread with a seccomp filter, which its child processes inherit. The filter applies `action` to
/// the system calls in `calls` whose arguments match `rules`. Empty `rules` match any arguments.
pub(crate) fn filtered<T: Send>(
    calls: &[i64],
    rules: &[SeccompRule],
    action: SeccompAction,
    start: impl FnOnce() -> T + Send,
) -> T {
    let arch = TargetArch::try_from(std::env::consts::ARCH).expect("a supported architecture");
    let rules = calls.iter().map(|call| (*call, rules.to_vec())).collect();
    let filter = SeccompFilter::new(rules, SeccompAction::Allow, action, arch).expect("a valid filter");
    let program = BpfProgram::try_from(filter).expect("a valid program");
    let run = || {
        seccompiler::apply_filter(&program).expect("the kernel supports seccomp");
        start()
    };
    std::thread::scope(|scope| scope.spawn(run).join().expect("the process starts"))
}
