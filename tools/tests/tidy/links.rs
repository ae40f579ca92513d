//! Checks that relative links in Markdown files point to existing files and headings.

use crate::source::Source;

/// Reports each broken link. `exists` is called for link targets that are not in `sources`, such as directories and
/// binary files.
pub(crate) fn check(sources: &[Source], exists: impl Fn(&str) -> bool) -> Vec<String> {
    let mut violations = Vec::new();
    for page in sources.iter().filter(|source| source.path.ends_with(".md")) {
        for (number, line) in prose_lines(&page.text) {
            let without_code: String = line.split('`').step_by(2).collect();
            for link in relative_links(&without_code) {
                if let Err(problem) = check_link(page, link, sources, &exists) {
                    violations.push(format!("{}:{number}: broken link `{link}`: {problem}", page.path));
                }
            }
        }
    }
    violations
}

fn check_link(
    page: &Source,
    link: &str,
    sources: &[Source],
    exists: impl Fn(&str) -> bool,
) -> Result<(), &'static str> {
    let (relative, anchor) = link.split_once('#').unwrap_or((link, ""));
    let path = resolve(&page.path, relative).ok_or("outside the repository")?;
    let Some(target) = sources.iter().find(|source| source.path == path) else {
        return if exists(&path) { Ok(()) } else { Err("no such file") };
    };
    if anchor.is_empty() || !path.ends_with(".md") || has_heading(target, anchor) {
        Ok(())
    } else {
        Err("no such heading")
    }
}

/// The lines outside fenced code blocks, numbered from 1.
fn prose_lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut in_block = false;
    (1..).zip(text.lines()).filter(move |(_, line)| {
        let is_fence = line.trim_start().starts_with("```");
        in_block ^= is_fence;
        !is_fence && !in_block
    })
}

/// The targets of inline links and images, except those with a URL scheme.
fn relative_links(line: &str) -> impl Iterator<Item = &str> {
    line.split("](")
        .skip(1)
        .filter_map(|rest| rest.split([')', ' ']).next())
        .filter(|link| !link.contains(':'))
}

/// The path from the repository root that `relative` refers to on `page`.
fn resolve(page: &str, relative: &str) -> Option<String> {
    let mut parts: Vec<&str> = page.split('/').collect();
    if !relative.is_empty() {
        parts.pop();
    }
    for part in relative.split('/') {
        match part {
            "" | "." => {}
            ".." => {
                parts.pop()?;
            }
            name => parts.push(name),
        }
    }
    Some(parts.join("/"))
}

/// Returns whether `page` has a heading for `anchor`. Anchors follow GitHub's convention: lowercase, hyphens for
/// spaces, and no other punctuation.
fn has_heading(page: &Source, anchor: &str) -> bool {
    prose_lines(&page.text).filter(|(_, line)| line.starts_with('#')).any(|(_, line)| {
        let title = line.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        title.chars().filter(|c| c.is_alphanumeric() || matches!(c, '-' | '_')).eq(anchor.chars())
    })
}
