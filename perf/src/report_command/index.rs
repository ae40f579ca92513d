//! `ringlog report index`.

use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use render::page;
use report::folder;
use report::index::RunIndex;
use text::exit::UsageError;
use text::units;

#[derive(clap::Args, Clone, Debug)]
pub(super) struct IndexArgs {
    /// Directory with runs, curves, searches and comparisons at any depth
    dir: PathBuf,
    /// The page to write; it replaces only an earlier index [default: DIR/index.html]
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
    /// Print the list as JSON instead of the page's path
    #[arg(long)]
    json: bool,
}

pub(super) fn run(args: &IndexArgs) -> anyhow::Result<()> {
    let index = RunIndex::read(&args.dir).map_err(UsageError::because)?;
    let file = args.html.clone().unwrap_or_else(|| args.dir.join("index.html"));
    let file = destination(&file).map_err(UsageError::because)?;
    folder::write_atomically(&file, page::index(&index, file.parent().unwrap_or(&file)))
        .with_context(|| format!("cannot write {}", file.display()))?;
    let unreadable = index.entries.iter().filter(|entry| !entry.readable).count();
    eprintln!("{}, {unreadable} unreadable", units::counted(index.entries.len() as u64, "report"));
    if args.json {
        println!("{}", serde_json::to_string_pretty(&index)?);
    } else {
        println!("{}", file.display());
    }
    Ok(())
}

/// Returns the path to write the page to, with `..` and symbolic links in its directory resolved, because the page's
/// links are relative to that directory.
fn destination(file: &Path) -> anyhow::Result<PathBuf> {
    if let Ok(metadata) = file.symlink_metadata() {
        ensure!(
            metadata.is_file() && folder::has_signature(file, page::INDEX_SIGNATURE) == Some(true),
            "{} exists and is not a run index; choose another file with --html FILE",
            file.display()
        );
    }
    let failed = || format!("cannot write {}", file.display());
    let (dir, name) = file.parent().zip(file.file_name()).with_context(failed)?;
    Ok(Path::new(".").join(dir).canonicalize().with_context(failed)?.join(name))
}

#[cfg(test)]
mod tests {
    use std::ffi::OsStr;
    use std::fs;
    use std::os::unix::ffi::OsStrExt;
    use std::os::unix::fs::symlink;

    use super::*;
    use report::index::IndexEntry;
    use report::run::data::CheckVerdict;
    use report::{curve, sample};

    fn save(dir: &Path, text: &str) {
        fs::create_dir_all(dir).and_then(|()| fs::write(dir.join("report.json"), text)).unwrap();
    }

    fn write_index(dir: &Path, file: &str) -> anyhow::Result<String> {
        run(&IndexArgs { dir: dir.to_owned(), html: Some(dir.join(file)), json: false })?;
        Ok(fs::read_to_string(dir.join(file))?)
    }

    #[test]
    fn every_report_is_listed_once_and_only_an_assessed_run_is_green() {
        let dir = tempfile::tempdir().unwrap();
        let (dir, mut report) = (dir.path(), sample::run(7).document);
        save(&dir.join("search/01"), &serde_json::to_string(&report).unwrap());
        render::save::curve(&dir.join("search"), &curve::CurveDocument::new(&report), &page::Banner::None)
            .unwrap();
        report.partial = true;
        save(&dir.join("partial"), &serde_json::to_string(&report).unwrap());
        (report.partial, report.check.verdict) = (false, CheckVerdict::NotChecked);
        save(&dir.join("unchecked"), &serde_json::to_string(&report).unwrap());
        save(&dir.join("broken"), "{");
        save(&dir.join("partial/.ringlog-staging"), "{");
        for (target, link) in [("..", "search/up"), ("search/01", "latest"), ("loop", "loop")] {
            symlink(target, dir.join(link)).unwrap();
        }
        let index = RunIndex::read(dir).unwrap();
        let paths = |wanted: fn(&&IndexEntry) -> bool| {
            let mut paths: Vec<&str> =
                index.entries.iter().filter(wanted).map(|entry| &*entry.path).collect();
            paths.sort_unstable();
            paths
        };
        assert_eq!(paths(|_| true), ["broken", "partial", "search", "search/01", "unchecked"]);
        assert_eq!(paths(|entry| !entry.readable), ["broken"]);
        assert_eq!(paths(|entry| entry.nested), ["search/01"]);
        assert_eq!(paths(|entry| entry.badges.iter().any(|badge| badge.class == "good")), ["search/01"]);
    }

    #[test]
    fn directory_names_are_escaped_and_linked_byte_for_byte() {
        let dir = tempfile::tempdir().unwrap();
        save(&dir.path().join(OsStr::from_bytes(b"x:<i> #?%\"\xff")), "{");
        fs::create_dir(dir.path().join("pages")).unwrap();
        let page = write_index(dir.path(), "pages/../pages/all.html").unwrap();
        assert!(
            page.contains("href=\"../x%3A%3Ci%3E%20%23%3F%25%22%FF/report.json\"") && !page.contains("<i>")
        );
    }

    #[test]
    fn only_an_earlier_index_is_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        render::save::run(&sample::run(7), dir).unwrap();
        fs::write(dir.join("mine.html"), "mine").unwrap();
        symlink("missing", dir.join("link.html")).unwrap();
        for name in ["index.html", "mine.html", "link.html"] {
            assert!(format!("{:#}", write_index(dir, name).unwrap_err()).contains("not a run index"));
        }
        assert_eq!(write_index(dir, "all.html").unwrap(), write_index(dir, "all.html").unwrap());

        let mut index = RunIndex::read(dir).unwrap();
        index.entries = vec![index.entries[0].clone(); 5_000];
        assert_eq!(page::index(&index, dir).matches("href=\"index.html\"").count(), 5_000);
    }
}
