//! The HTML skeleton that all pages share.

use std::fmt::Write;

use aws_lc_rs::digest::{SHA256, digest};
use base64::prelude::{BASE64_STANDARD, Engine as _};

use super::html::escaped;
use super::stacked::labelled;

/// The default size limit of a page.
pub const PAGE_BYTES_MAX: usize = 2_000_000;

const STYLE: &str = include_str!("style.css");

/// Wraps `sections` in an HTML document. Its content security policy forbids all network requests.
pub(super) fn html(title: &str, sections: &[String]) -> String {
    html_within(PAGE_BYTES_MAX, title, sections)
}

/// [`html`] with another size limit.
pub(super) fn html_within(bytes_max: usize, title: &str, sections: &[String]) -> String {
    let out = document(title, "", "", sections, "");
    assert!(out.len() <= bytes_max, "runs, intervals and rows are bounded, so is the page");
    out
}

/// Renders a page whose content security policy allows only `script` to run. `head` is HTML. The caller must limit
/// the page's size.
pub(super) fn scripted(title: &str, head: &str, sections: &[String], script: &str) -> String {
    let hash = BASE64_STANDARD.encode(digest(&SHA256, script.as_bytes()));
    document(
        title,
        head,
        &format!("script-src 'sha256-{hash}'; "),
        sections,
        &format!("<script>{script}</script>\n"),
    )
}

fn document(title: &str, head: &str, policy: &str, sections: &[String], end: &str) -> String {
    let mut out = String::with_capacity(256 << 10);
    let _ = write!(
        out,
        "<!doctype html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
         {head}<meta http-equiv=\"Content-Security-Policy\" content=\"{policy}default-src 'none'; style-src 'unsafe-inline'; img-src data:\">\n\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
         <meta name=\"color-scheme\" content=\"light dark\">\n<link rel=\"icon\" href=\"data:,\">\n\
         <title>{}</title>\n<style>\n{STYLE}</style>\n</head>\n<body>\n",
        escaped(title)
    );
    sections.iter().for_each(|section| out.push_str(&labelled(section)));
    out.extend([end, "</body>\n</html>\n"]);
    out
}
