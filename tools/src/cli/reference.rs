//! `ringlog completions` and `ringlog man`, which generate shell completions and manual pages from the command-line
//! definition.

use std::io::{self, Write};
use std::path::PathBuf;

use anyhow::Context;
use clap::{Args, CommandFactory};
use clap_complete::Shell;

use super::Cli;

/// The arguments of `ringlog completions`.
#[derive(Args, Clone, Debug)]
pub struct CompletionsArgs {
    /// Target shell; for example: ringlog completions bash > /etc/bash_completion.d/ringlog
    shell: Shell,
}

/// Prints the shell completion script.
pub fn completions(args: &CompletionsArgs) -> anyhow::Result<()> {
    let mut out = Vec::new();
    clap_complete::generate(args.shell, &mut Cli::command(), "ringlog", &mut out);
    Ok(io::stdout().write_all(&out)?)
}

/// The arguments of `ringlog man`.
#[derive(Args, Clone, Debug)]
pub struct ManArgs {
    /// Write ringlog.1 and one page per command to this directory instead of printing ringlog.1
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
}

/// Prints the main manual page, or writes all pages to a directory.
pub fn man(args: &ManArgs) -> anyhow::Result<()> {
    let Some(dir) = &args.dir else {
        let mut out = Vec::new();
        clap_mangen::Man::new(Cli::command()).render(&mut out)?;
        return Ok(io::stdout().write_all(&out)?);
    };
    std::fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
    clap_mangen::generate_to(Cli::command(), dir)
        .with_context(|| format!("cannot write into {}", dir.display()))
}
