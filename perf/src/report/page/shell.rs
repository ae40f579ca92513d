//! The HTML skeleton that all pages share.

use std::fmt::Write;

use aws_lc_rs::digest::{SHA256, digest};
use base64::prelude::{BASE64_STANDARD, Engine as _};

use super::html::escaped;
use super::navigation::with_navigation;
use super::stacked::labelled;

/// The default size limit of a page.
pub const PAGE_BYTES_MAX: usize = 2_000_000;

const STYLE: &str = include_str!("style.css");
const SCRIPT: &str = concat!(
    "\"use strict\";\n",
    include_str!("export.js"),
    include_str!("zoom.js"),
    include_str!("controls.js")
);

/// Wraps `sections` in an HTML document. Its content security policy forbids all network requests.
pub(super) fn html(title: &str, sections: &[String]) -> String {
    html_within(PAGE_BYTES_MAX, title, sections)
}

/// [`html`] with another size limit.
pub(super) fn html_within(bytes_max: usize, title: &str, sections: &[String]) -> String {
    let out = scripted(title, "", sections, "");
    assert!(out.len() <= bytes_max, "runs, intervals and rows are bounded, so is the page");
    out
}

/// Renders a page whose content security policy allows only the shared controls and `script` to run. `head` is HTML.
/// The caller must limit the page's size.
pub(super) fn scripted(title: &str, head: &str, sections: &[String], script: &str) -> String {
    let script = [SCRIPT, script].concat();
    let hash = BASE64_STANDARD.encode(digest(&SHA256, script.as_bytes()));
    // The start of the policy identifies a report's page, which a run may overwrite (see `folder`). An index has its
    // own signature in `head` and must not match.
    let (scripts, rest) = (
        format!("script-src 'sha256-{hash}'"),
        "default-src 'none'; style-src 'unsafe-inline'; img-src data:",
    );
    let policy = if head.is_empty() { format!("{rest}; {scripts}") } else { format!("{scripts}; {rest}") };
    let mut out = String::with_capacity(256 << 10);
    let _ = write!(
        out,
        "<!doctype html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
         {head}<meta http-equiv=\"Content-Security-Policy\" content=\"{policy}\">\n\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
         <meta name=\"color-scheme\" content=\"light dark\">\n<link rel=\"icon\" href=\"data:,\">\n\
         <title>{}</title>\n<style>\n{STYLE}</style>\n</head>\n<body>\n",
        escaped(title)
    );
    out.push_str(&with_navigation(&labelled(&sections.concat())));
    out.extend(["<script>", script.as_str(), "</script>\n</body>\n</html>\n"]);
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::folder::check_documents;

    #[test]
    fn a_run_may_replace_a_report_page_but_not_an_index() {
        let dir = tempfile::tempdir().unwrap();
        for (page, is_report) in [(html("", &[]), true), (scripted("", "<meta>", &[], ""), false)] {
            std::fs::write(dir.path().join("index.html"), page).unwrap();
            assert_eq!(check_documents(dir.path()).is_ok(), is_report);
        }
    }
}
