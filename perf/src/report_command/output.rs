//! The output options that `ringlog report compare` and `ringlog report trend` share.

use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::Context;
use clap::Args;
use render::compare::writer::TextFormat;
use serde::Serialize;
use text::exit::UsageError;
use text::printable::printable_output;

#[derive(Args, Clone, Debug)]
pub(super) struct OutputArgs {
    /// Print the result as JSON
    #[arg(long, conflicts_with = "markdown")]
    json: bool,
    /// Print the result as Markdown
    #[arg(long)]
    markdown: bool,
    /// Write a self-contained HTML page with charts
    #[arg(long, value_name = "FILE")]
    pub(super) html: Option<PathBuf>,
}

impl OutputArgs {
    /// Writes the HTML page if `--html` was given. `render` receives the directory that the page is written to.
    pub(super) fn write_page(&self, render: impl FnOnce(&Path) -> String) -> anyhow::Result<()> {
        let Some(file) = &self.html else { return Ok(()) };
        // Refuse to overwrite an input file, as `--html *.hlog` would if the user forgot the page's name.
        if file.exists()
            && file.extension().is_some_and(|extension| extension == "hlog" || extension == "json")
        {
            return Err(UsageError::new(format!(
                "--html would overwrite {}; name an .html file",
                file.display()
            ))
            .into());
        }
        std::fs::write(file, render(file.parent().unwrap_or(Path::new(""))))
            .with_context(|| format!("cannot write {}", file.display()))
    }

    pub(super) fn print(
        &self,
        document: &impl Serialize,
        render: impl FnOnce(TextFormat) -> String,
    ) -> anyhow::Result<()> {
        let text = if self.json {
            serde_json::to_string_pretty(document)? + "\n"
        } else if self.markdown {
            render(TextFormat::Markdown)
        } else {
            render(TextFormat::Plain)
        };
        Ok(std::io::stdout().write_all(printable_output(&text).as_bytes())?)
    }

    /// Prints the path of the HTML page, or how to request one, unless the output is JSON or Markdown.
    pub(super) fn mention_page(&self) {
        match &self.html {
            _ if self.json || self.markdown => {}
            Some(file) => eprintln!("charts: {}", file.display()),
            None => eprintln!("Add --html FILE for a page with charts."),
        }
    }
}
