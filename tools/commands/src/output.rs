//! Output formats: text tables, or one JSON object with stable keys. `docs/reference/command-output.md` lists the keys.

use std::io::{BufRead, IsTerminal, Write};

use clap::ValueEnum;
use serde_json::{Map, Value};
use text::exit::UsageError;
use text::printable::{printable, printable_json};

/// The schema version of `--format json`. Increase it when a key is removed or changes its meaning.
const SCHEMA_VERSION: u32 = 1;

/// The output format for results.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum OutputFormat {
    /// Human-readable text
    Text,
    /// JSON with stable keys
    Json,
}

impl OutputFormat {
    /// Returns whether the output is JSON.
    pub fn is_json(self) -> bool {
        self == OutputFormat::Json
    }
}

/// The output format flags, shared by all commands that print results.
#[derive(clap::Args, Clone, Copy, Debug)]
pub struct OutputArgs {
    /// Output format
    #[arg(
        long,
        value_enum,
        ignore_case = true,
        default_value = "text",
        global = true,
        help_heading = "Global"
    )]
    format: OutputFormat,
    /// Shorthand for --format json
    #[arg(long, short = 'J', global = true, hide = true)]
    json: bool,
}

impl OutputArgs {
    /// Returns the output format selected by `--format` or `--json`.
    pub fn look(self) -> OutputFormat {
        if self.json { OutputFormat::Json } else { self.format }
    }
}

/// Prints a JSON object with `schema_version` followed by `fields`.
pub fn print_json<const N: usize>(fields: [(&str, Value); N]) {
    let mut object = Map::new();
    object.insert("schema_version".to_owned(), SCHEMA_VERSION.into());
    object.extend(fields.into_iter().map(|(key, value)| (key.to_owned(), value)));
    println!("{}", printable_json(&Value::Object(object)));
}

/// Asks the user to confirm a destructive action. `what` describes it, for example "delete topic orders".
pub(super) fn confirm(what: &str) -> anyhow::Result<()> {
    if !std::io::stdin().is_terminal() {
        return Err(UsageError::new("cannot ask for confirmation without a terminal; pass --yes").into());
    }
    eprint!("{}? [y/N] ", printable(what));
    std::io::stderr().flush()?;
    let mut answer = String::new();
    std::io::stdin().lock().read_line(&mut answer)?;
    if matches!(answer.trim(), "y" | "Y" | "yes") { Ok(()) } else { anyhow::bail!("nothing was changed") }
}
