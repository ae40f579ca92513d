//! `ringlog report page`.

use std::path::PathBuf;

use anyhow::Context;
use clap::Args;
use render::page::{self, Banner};
use report::compare::runs::RunSet;
use report::compare::saved_sweep;
use report::{curve, folder, run, saved};
use text::exit;

use super::input::read_runs;

#[derive(Args, Clone, Debug)]
pub(super) struct PageArgs {
    /// Output directory of `ringlog bench` or its search, curve, compare or versus subcommand
    dir: PathBuf,
}

pub(super) fn run(args: &PageArgs) -> anyhow::Result<()> {
    let dir = &args.dir;
    let html = if dir.join("versus.json").is_file() {
        page::versus(&saved::read_versus(dir)?, dir, &Banner::None)
    } else if dir.join("comparison.json").is_file() {
        let document = saved::read_comparison(&dir.join("comparison.json"))?;
        page::comparison(&document, &read_runs(&dir.join("a"))?, &read_runs(&dir.join("b"))?, dir)
    } else if let Some(sweep) = saved_sweep::read(dir) {
        let mut sets = Vec::new();
        for value in &sweep.sources {
            sets.push(RunSet { label: Some(value.name.clone()), ..read_runs(&value.dir(dir))? });
        }
        let banner = Banner::for_failures(&sweep.parameter, &sweep.failures);
        let verdicts: Vec<_> = sweep.sources.iter().map(|value| value.verdict.clone()).collect();
        page::sweep_by(&sweep.metrics, &sweep.parameter, &sets, &verdicts, dir, &banner)
    } else if dir.join("curve.json").is_file() {
        page::curve_in(&curve::read(dir)?, dir, &Banner::None)
    } else {
        page::page(&run::read(dir)?)
    };
    folder::check_documents(dir).map_err(exit::UsageError::because)?;
    let file = dir.join("index.html");
    std::fs::write(&file, html).with_context(|| format!("cannot write {}", file.display()))?;
    println!("{}", file.display());
    Ok(())
}
