//! Saves results together with their pages.

use std::path::Path;
use std::{fs, io};

use report::curve::CurveDocument;
use report::{Run, folder};

use crate::page::{self, Banner};

/// Writes a run's report, samples and page to `dir`, creating it if needed.
///
/// # Errors
/// If a file cannot be written.
pub fn run(run: &Run, dir: &Path) -> io::Result<()> {
    run.write_with_page(dir, &page::page(run))
}

/// Like [`run`], but the page reloads itself.
pub fn interim_run(run: &Run, dir: &Path) -> io::Result<()> {
    run.write_with_page(dir, &page::interim(run))
}

/// Writes a page that the user can open before a run has any results.
pub fn starting_page(dir: &Path, title: &str) -> io::Result<()> {
    fs::create_dir_all(dir)?;
    Run::claim_files(dir)?;
    folder::write_atomically(&dir.join("index.html"), page::starting(title))
}

/// Replaces the reloading page of a failed run with the page of the report in `dir`, or removes it if there is none.
pub fn withdraw_live_page(dir: &Path) -> io::Result<()> {
    folder::check_documents(dir)?;

    let file = dir.join("index.html");
    match report::run::read(dir) {
        Ok(run) => folder::write_atomically(&file, page::page(&run)),
        Err(_) => fs::remove_file(file),
    }
}

/// Writes `curve.json` and its page to `dir`.
///
/// # Errors
/// If a file cannot be written.
pub fn curve(dir: &Path, curve: &CurveDocument, banner: &Banner) -> io::Result<()> {
    folder::write_atomically(&dir.join("curve.json"), serde_json::to_string_pretty(curve)? + "\n")?;
    folder::write_atomically(&dir.join("index.html"), page::curve_in(curve, dir, banner))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_page_of_an_unfinished_run_reloads() {
        let sample = report::sample::distributed::run(7);
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        let reloads_after = |step: io::Result<()>| {
            step.unwrap();
            fs::read_to_string(dir.join("index.html")).ok().map(|page| page.contains("id=\"running\""))
        };

        assert_eq!(reloads_after(starting_page(dir, "load")), Some(true));
        assert_eq!(reloads_after(withdraw_live_page(dir)), None);
        assert_eq!(reloads_after(interim_run(&sample, dir)), Some(true));
        assert_eq!(reloads_after(withdraw_live_page(dir)), Some(false));
        assert_eq!(reloads_after(run(&sample, dir)), Some(false));
    }
}
