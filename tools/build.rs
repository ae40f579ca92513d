//! Links the liburing wrappers that `runtime::ring` needs, and embeds the commit.
//!
//! No other package depends on this one, so a new commit rebuilds nothing else.

use std::process::Command;

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    println!("cargo:rustc-link-arg=-Wl,--wrap=__sys_io_uring_enter2,--wrap=__sys_io_uring_register");
    println!("cargo:rustc-env=BUILD_COMMIT={}", commit());
}

/// Returns the commit to embed. This is `RINGLOG_COMMIT` if it is set, as when building from an archive. Otherwise
/// only a release build queries Git, so that new commits do not invalidate development builds.
fn commit() -> String {
    println!("cargo:rerun-if-env-changed=RINGLOG_COMMIT");
    if let Ok(commit) = std::env::var("RINGLOG_COMMIT") {
        return commit;
    }
    if cfg!(feature = "quick") || std::env::var("PROFILE").as_deref() != Ok("release") {
        return "development".to_owned();
    }
    if let Some(log) = git(&["rev-parse", "--git-path", "logs/HEAD"]) {
        println!("cargo:rerun-if-changed={log}");
    }
    git(&["rev-parse", "--short=12", "HEAD"]).unwrap_or_else(|| "unknown".to_owned())
}

fn git(arguments: &[&str]) -> Option<String> {
    let output =
        Command::new("git").args(arguments).output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}
