//! Entry point of `ringlog-quick`, which `cargo build-quick` builds. It is `ringlog` under another name, so that it does
//! not replace the release binary in the target directory.

#[path = "main.rs"]
mod ringlog;

use ringlog::main;
