//! What all of Ringlog's commands share to read their input, print their output and exit.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`quantity`] | Parsing of durations, sizes and other option values |
//! | [`input`] | Reading of text files |
//! | [`units`], [`calendar`] | Formatting of numbers and dates |
//! | [`layout`], [`color`] | Aligned columns, wrapped lines and colours |
//! | [`terminal`] | Output that adapts to the terminal's width and colour support |
//! | [`printable`], [`shell`] | Escaping of untrusted text for a terminal or a shell |
//! | [`stdio`] | `println!` and related macros that escape control characters and tolerate a closed terminal |
//! | [`stop`] | Ctrl-C, SIGTERM and SIGHUP handling |
//! | [`exit`] | Exit codes, and errors that carry one |
//! | [`default_dirs`] | Default directories for reports and data |
//! | [`version`] | The version and commit of this program |

// Declared first, so that its printing macros apply to all other modules.
#[macro_use]
pub mod stdio;

pub mod calendar;
pub mod color;
pub mod default_dirs;
pub mod exit;
pub mod input;
pub mod layout;
pub mod printable;
pub mod quantity;
pub mod shell;
pub mod stop;
pub mod terminal;
pub mod units;
pub mod version;
