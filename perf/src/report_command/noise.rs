//! `ringlog report noise`.

use std::path::PathBuf;

use clap::Args;
use render::compare::paired;
use report::compare;
use text::default_dirs;

use super::input::read_runs;

#[derive(Args, Clone, Debug)]
pub(super) struct NoiseArgs {
    /// Directory of consecutive runs with identical settings
    dir: PathBuf,
    /// Directory for saved noise floors [default: ~/.local/share/ringlog/noise]
    #[arg(long, value_name = "DIR")]
    store: Option<PathBuf>,
    /// Also accept runs with high CPU steal time or late sends
    #[arg(long)]
    disturbed: bool,
}

pub(super) fn run(args: &NoiseArgs) -> anyhow::Result<()> {
    let store = args.store.clone().unwrap_or_else(default_dirs::noise);
    let (entry, path) = compare::keep_noise(&read_runs(&args.dir)?, &store, args.disturbed)?;
    print!("{}", paired::noise(&entry, &path));
    Ok(())
}
