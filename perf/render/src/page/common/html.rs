//! Common markup, links and SVG coordinates. Every value that is also in `report.json` must go through [`figure`].

use std::fmt::Write;
use std::path::Path;

use maud::{Markup, Render, html};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use serde::Serialize;

/// Renders `parts` one after another.
pub(crate) fn concat(parts: impl IntoIterator<Item = impl Render>) -> Markup {
    html! { @for part in parts { (part) } }
}

/// Renders `parts` with `separator` between them.
pub(crate) fn join(parts: impl IntoIterator<Item = impl Render>, separator: impl Render) -> Markup {
    html! {
        @for (index, part) in parts.into_iter().enumerate() {
            @if index > 0 { (separator) }
            (part)
        }
    }
}

/// Replaces a control character, which HTML does not allow.
pub(crate) fn printable(character: char) -> char {
    if character.is_control() && !matches!(character, '\n' | '\t') { '\u{fffd}' } else { character }
}

/// Wraps a chart in a `<figure>`. An empty chart yields nothing.
pub(crate) fn framed(chart: Markup) -> Markup {
    html! { @if !chart.0.is_empty() { figure { (chart) } } }
}

/// Renders a formatted value together with its exact value and its key in `report.json`, so that tests and scripts
/// can check the page against the JSON.
pub(crate) fn figure<T: Serialize>(key: &str, value: T, shown: &str) -> Markup {
    let value = serde_json::to_string(&value).expect("a number serializes to JSON");
    html! { data data-key=(key) value=(value) { (shown) } }
}

/// Returns the URL of `file` relative to the directory `here`, so that the link works offline.
pub(crate) fn address(here: &Path, file: &Path) -> String {
    // Join with `.`, because the parent of a bare file name is an empty path.
    let whole =
        |path: &Path| std::path::absolute(Path::new(".").join(path)).unwrap_or_else(|_| path.to_path_buf());
    let (here, file) = (whole(here), whole(file));
    let shared = here.components().zip(file.components()).take_while(|(a, b)| a == b).count();
    let up = here.components().skip(shared).map(|_| "..".to_string());
    let down = file.components().skip(shared).map(|part| encoded(part.as_os_str().as_encoded_bytes()));
    up.chain(down).collect::<Vec<_>>().join("/")
}

/// Percent-encodes one path component for a URL.
pub(crate) fn encoded(name: &[u8]) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
    percent_encode(name, RESERVED).to_string()
}

/// Formats a coordinate with one decimal and no trailing `.0`, because coordinates make up most of the page's size.
pub(crate) fn place(value: f64) -> String {
    let text = format!("{value:.1}");
    text.strip_suffix(".0").map_or(text.clone(), str::to_string)
}

/// Returns the SVG path data for a line through `points`, or an empty string if there are fewer than two.
pub(crate) fn path(points: &[(f64, f64)]) -> String {
    let mut out = String::new();
    if points.len() < 2 {
        return out;
    }
    for (i, (x, y)) in points.iter().enumerate() {
        let _ = write!(out, "{}{} {}", if i == 0 { "M" } else { "L" }, place(*x), place(*y));
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn markup_in_text_is_escaped() {
        assert_eq!(join(["<b a=\"1\">", "&"], html! { br; }).0, "&lt;b a=&quot;1&quot;&gt;<br>&amp;");
        assert_eq!(
            figure("a\"b", 1.5, "<1.5>").0,
            r#"<data data-key="a&quot;b" value="1.5">&lt;1.5&gt;</data>"#
        );
    }

    #[test]
    fn links_are_relative_to_the_pages_directory() {
        let at = |here: &str, file: &str| address(Path::new(here), Path::new(file));
        assert_eq!(at("/runs", "/runs/a/01/index.html"), "a/01/index.html");
        assert_eq!(at("/pages", "/runs/a b/x#1"), "../runs/a%20b/x%231");
        assert_eq!(at("", "a/report.json"), "a/report.json");
    }

    #[test]
    fn svg_paths_use_compact_coordinates() {
        assert_eq!(path(&[(1.0, 2.0), (3.25, 4.04)]), "M1 2L3.2 4");
        assert_eq!(path(&[(1.0, 2.0)]), "");
    }
}
