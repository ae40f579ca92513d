//! Replacements for the standard printing macros that tolerate a closed terminal or pipe.
//!
//! The standard macros panic when a write fails. A benchmark whose SSH connection has closed must still write its report
//! and delete its topics, so these macros shadow them throughout the crate.
//!
//! They also escape control characters, because the output quotes workloads, saved reports and brokers.

use std::fmt::Arguments;
use std::io::{self, Write};

use rustix::fs::{FileType, fstat};
use rustix::io::Errno;

use crate::printable::printable_output;

macro_rules! print {
    ($($argument:tt)*) => { $crate::stdio::write_output(format_args!($($argument)*)) };
}

macro_rules! println {
    () => { print!("\n") };
    ($($argument:tt)*) => { print!("{}\n", format_args!($($argument)*)) };
}

macro_rules! eprint {
    ($($argument:tt)*) => { $crate::stdio::write_diagnostic(format_args!($($argument)*)) };
}

macro_rules! eprintln {
    () => { eprint!("\n") };
    ($($argument:tt)*) => { eprint!("{}\n", format_args!($($argument)*)) };
}

/// Writes to standard output, ignoring a closed terminal or pipe. Other failures, such as a full disk, end the
/// process, because truncated results must not look like success.
pub(crate) fn write_output(text: Arguments<'_>) {
    if let Err(error) = io::stdout().write_all(printable_output(&text.to_string()).as_bytes())
        && !is_disconnected(&error)
    {
        eprintln!("ringlog: cannot write to standard output: {error}");
        std::process::exit(1);
    }
}

pub(crate) fn write_diagnostic(text: Arguments<'_>) {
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
