//! The version and commit of this program. Only the binary knows the commit, so that a new commit rebuilds no library.

use std::sync::OnceLock;

static BUILD: OnceLock<&str> = OnceLock::new();

/// Sets the version and commit that `ringlog --version` prints.
pub fn set_build(build: &'static str) {
    BUILD.get_or_init(|| build);
}

/// The version and commit of this program.
pub fn build() -> &'static str {
    BUILD.get().copied().unwrap_or(env!("CARGO_PKG_VERSION"))
}
