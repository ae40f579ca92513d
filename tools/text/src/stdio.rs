//! Replacements for the standard printing macros that tolerate a closed terminal or pipe.
//!
//! The standard macros panic when a write fails. A benchmark whose SSH connection has closed must still write its report
//! and delete its topics, so the benchmark's crates shadow them with `#[cfg(not(test))] #[macro_use] extern crate text;`.
//! Unit tests keep the standard macros, so that the test harness captures their output.
//!
//! They also escape control characters, because the output quotes workloads, saved reports and brokers.

use std::fmt::Arguments;
use std::io::{self, Write};

use rustix::fs::{FileType, fstat};
use rustix::io::Errno;

use crate::printable::printable_output;

/// Like [`std::print!`], but escapes control characters and tolerates a closed terminal or pipe.
#[macro_export]
macro_rules! print {
    ($($argument:tt)*) => { $crate::stdio::write_output(format_args!($($argument)*)) };
}

/// Like [`std::println!`], but escapes control characters and tolerates a closed terminal or pipe.
#[macro_export]
macro_rules! println {
    () => { $crate::print!("\n") };
    ($($argument:tt)*) => { $crate::print!("{}\n", format_args!($($argument)*)) };
}

/// Like [`std::eprint!`], but escapes control characters and tolerates a closed terminal or pipe.
#[macro_export]
macro_rules! eprint {
    ($($argument:tt)*) => { $crate::stdio::write_diagnostic(format_args!($($argument)*)) };
}

/// Like [`std::eprintln!`], but escapes control characters and tolerates a closed terminal or pipe.
#[macro_export]
macro_rules! eprintln {
    () => { $crate::eprint!("\n") };
    ($($argument:tt)*) => { $crate::eprint!("{}\n", format_args!($($argument)*)) };
}

/// Writes to standard output, ignoring a closed terminal or pipe. Other failures, such as a full disk, end the
/// process, because truncated results must not look like success.
pub fn write_output(text: Arguments<'_>) {
    if let Err(error) = io::stdout().write_all(printable_output(&text.to_string()).as_bytes())
        && !is_disconnected(&error)
    {
        eprintln!("ringlog: cannot write to standard output: {error}");
        std::process::exit(1);
    }
}

/// Writes to standard error, ignoring failures.
pub fn write_diagnostic(text: Arguments<'_>) {
    let _ = io::stderr().write_all(printable_output(&text.to_string()).as_bytes());
}

fn is_disconnected(error: &io::Error) -> bool {
    // Check for a character device instead of calling `isatty`, which fails on a terminal that has hung up.
    let is_device =
        || fstat(io::stdout()).is_ok_and(|stat| FileType::from_raw_mode(stat.st_mode).is_char_device());
    match Errno::from_io_error(error) {
        Some(Errno::PIPE | Errno::CONNRESET) => true,
        Some(Errno::IO) => is_device(),
        _ => false,
    }
}
