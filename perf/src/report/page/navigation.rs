//! The links to a page's sections. They are plain anchors, so they work without scripts.

use std::fmt::Write;

/// A page with fewer sections needs no navigation.
const LINKS_MIN: usize = 3;
/// Bounds the size of the navigation bar.
const LINKS_BYTES_MAX: usize = 8_000;

/// Gives each top-level section of `body` an ID, and prepends the links to them. A plain text search is safe, because
/// the renderers escaped all text.
pub(super) fn with_navigation(body: &str) -> String {
    let mut parts = body.split("<section");
    let mut out = parts.next().unwrap_or_default().to_string();
    let (mut links, mut count, mut depth) = (String::new(), 0, 0_usize);
    for part in parts {
        let (attributes, content) = part.split_once('>').unwrap_or((part, ""));
        out.extend(["<section", attributes]);
        if let Some(title) = heading(content).filter(|_| depth == 0 && links.len() < LINKS_BYTES_MAX) {
            count += 1;
            let generated = format!("section-{count}");
            let existing = between(attributes, " id=\"", "\"");
            if existing.is_none() {
                let _ = write!(out, " id=\"{generated}\"");
            }
            let _ = write!(links, "<a href=\"#{}\">{title}</a>", existing.unwrap_or(&generated));
        }
        out.extend([">", content]);
        depth = (depth + 1).saturating_sub(content.matches("</section>").count());
    }
    if count < LINKS_MIN {
        return out;
    }
    format!("<nav class=\"contents\" aria-label=\"Sections\">{links}</nav>\n{out}")
}

/// Returns the escaped text of the first heading, without its tags.
fn heading(html: &str) -> Option<String> {
    let pieces = between(html, "<h2", "</h2>")?.split('<');
    Some(pieces.filter_map(|piece| Some(piece.split_once('>')?.1)).collect())
}

fn between<'a>(text: &'a str, start: &str, end: &str) -> Option<&'a str> {
    Some(text.split_once(start)?.1.split_once(end)?.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_top_level_sections_are_linked_and_existing_ids_are_kept() {
        let page = with_navigation(
            "<section><h2>A</h2><section><h2>nested</h2></section></section>\
             <section id=\"b\"><h2 id=\"x\">&lt;<b>B</b></h2></section><section class=\"c\"><h2>C</h2></section>",
        );
        let links = r##"<a href="#section-1">A</a><a href="#b">&lt;B</a><a href="#section-3">C</a>"##;
        assert!(page.contains(links) && page.contains(r#"<section class="c" id="section-3">"#), "{page}");
    }
}
