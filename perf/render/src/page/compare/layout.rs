//! The one page of all comparisons. Each kind of experiment only supplies its parts.

use maud::{Markup, PreEscaped, html};

use super::budget::RATE_PAGE_BYTES_MAX;
use crate::page::chart::overlay_chart::highlight_rules;
use crate::page::common::listing::note_list;
use crate::page::common::shell;
use crate::page::common::shell::Banner;
use crate::page::common::table::clipped;
use crate::page::run::facts::{self, shortened};

const STYLE: &str = include_str!("rates.css");
/// Further caveats are folded.
const CAVEATS_OPEN_MAX: usize = 8;
/// The number of variants that can be highlighted: two for each row of `versus`.
const VARIANTS_MAX: usize = 120;

/// The parts of a comparison page.
pub(crate) struct ComparisonPage<'a> {
    pub(crate) title: String,
    pub(crate) load: String,
    pub(crate) result: String,
    /// The table that precedes the chart, if the answer has more figures than its sentence.
    pub(crate) leading_table: Markup,
    /// The main chart, which has all variants in it.
    pub(crate) chart: Markup,
    pub(crate) table: Markup,
    /// The CSS class and text of the verdict.
    pub(crate) badge: Option<(&'a str, &'a str)>,
    pub(crate) caveats: Vec<String>,
    /// The title and body of each folded part. Empty parts are omitted.
    pub(crate) details: Vec<(&'a str, Markup)>,
    /// Terms and their definitions.
    pub(crate) method: Vec<(&'a str, &'a str)>,
    pub(crate) command: &'a str,
}

impl ComparisonPage<'_> {
    pub(crate) fn html(&self, banner: &Banner) -> String {
        let title = shortened(&self.title, 200);
        let chart = html! {
            @if let Some((class, word)) = self.badge { div.status { span.badge.(class) { (clipped(word)) } } }
            (self.leading_table)
            (self.chart)
        };

        let caveats = distinct(self.caveats.iter().cloned());
        let (open, more) = caveats.split_at(caveats.len().min(CAVEATS_OPEN_MAX));
        let terms: Vec<_> = self.method.iter().map(|&(term, meaning)| (term, meaning.to_string())).collect();
        let method = html! { (facts::explained("How to read this page", &terms)) (command(self.command)) };

        let body = html! {
            (banner)
            style { (PreEscaped(STYLE)) }
            (highlight_rules(VARIANTS_MAX))
            (shell::first_screen(&title, &self.load, &self.result, chart))
            (self.table)
            @if !open.is_empty() { div.why.warn { (note_list(open)) } }
            (shell::folded("More caveats", &note_list(more)))
            @for (title, body) in &self.details { (shell::folded(&shortened(title, 200), body)) }
            (shell::folded("Method and command", &method))
        };
        shell::html_within(RATE_PAGE_BYTES_MAX, &format!("{title} · ringlog"), &[body])
    }
}

pub(crate) fn command(line: &str) -> Markup {
    html! { pre { (facts::command(line)) } }
}

/// Renders plain text as a paragraph.
pub(crate) fn paragraph(words: &str) -> Markup {
    html! { p.lead.below { (shortened(words, 4_000)) } }
}

/// Returns each value once, in the order of first appearance.
pub(crate) fn distinct<T: PartialEq>(values: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut kept = Vec::new();
    for value in values {
        if !kept.contains(&value) {
            kept.push(value);
        }
    }
    kept
}

/// Merges the variants' load lines. A part that differs lists its values, or the first and last of many.
pub(crate) fn common_load(loads: &[String]) -> String {
    let all: Vec<_> = loads.iter().flat_map(|load| keyed_parts(load)).collect();
    let parts = distinct(all.iter().map(|(key, _)| key)).into_iter().map(|key| {
        let phrases: Vec<&str> = all.iter().filter(|part| part.0 == *key).map(|part| part.1).collect();
        let scope = if phrases.len() < loads.len() { " (some variants)" } else { "" };
        merged_phrase(&distinct(phrases)) + scope
    });
    parts.reduce(|line, part| format!("{line} · {part}")).unwrap_or_else(|| "The load is unknown".to_string())
}

/// Identifies the parts that every load line has by their position, and the optional ones by their first word.
fn keyed_parts(load: &str) -> impl Iterator<Item = ((usize, &str), &str)> {
    load.split(" · ").enumerate().map(|(at, part)| {
        let word = part.split(' ').find(|word| word.starts_with(char::is_alphabetic));
        let word = word.filter(|_| at >= shell::LOAD_PARTS_MIN).unwrap_or_default();
        ((at.min(shell::LOAD_PARTS_MIN), word), part)
    })
}

/// Joins one or more phrases, and states their common first and last words once.
fn merged_phrase(phrases: &[&str]) -> String {
    let all: Vec<Vec<&str>> = phrases.iter().map(|phrase| phrase.split(' ').collect()).collect();
    let model = &all[0];

    // Each phrase keeps at least one word.
    let shortest = all.iter().map(Vec::len).min().unwrap_or(1);
    let head = (1..shortest).take_while(|&n| all.iter().all(|words| words.starts_with(&model[..n]))).count();
    let last_words = |n: usize| &model[model.len() - n..];
    let tail =
        (1..shortest - head).take_while(|&n| all.iter().all(|words| words.ends_with(last_words(n)))).count();

    let values: Vec<String> = all.iter().map(|words| words[head..words.len() - tail].join(" ")).collect();
    let listed = match &values[..] {
        [first, _, _, .., last] => format!("{first} … {last}"),
        _ => values.join(" / "),
    };
    format!("{} {listed} {}", model[..head].join(" "), last_words(tail).join(" ")).trim().to_string()
}

/// Lists each caveat once, with the variants that it applies to. Caveats that differ only in their figures are the
/// same caveat, and the first stands for the others.
pub(crate) fn each_once(caveats: impl IntoIterator<Item = (String, String)>) -> Vec<String> {
    let mut groups: Vec<(String, Vec<String>, Vec<String>)> = Vec::new();
    for (variant, caveat) in caveats {
        let is_figure =
            |word: &str| word.trim_start_matches(['(', '±']).starts_with(|c: char| c.is_ascii_digit());
        let kind: String = caveat.split(' ').filter(|word| !is_figure(word)).collect();
        if let Some((_, variants, texts)) = groups.iter_mut().find(|(known, ..)| *known == kind) {
            variants.push(variant);
            texts.push(caveat);
        } else {
            groups.push((kind, vec![variant], vec![caveat]));
        }
    }

    let line = |(_, variants, texts): (String, Vec<String>, Vec<String>)| {
        let varies = texts.iter().any(|other| *other != texts[0]);
        let example = if varies { format!(" (first of {} cases)", texts.len()) } else { String::new() };
        format!("{}{example}: {}", shortened(&distinct(variants).join(", "), 100), texts[0])
    };
    groups.into_iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_differing_parts_of_loads_are_repeated() {
        assert_eq!(
            common_load(&["1 KiB · flushed", "1 KiB · relaxed"].map(String::from)),
            "1 KiB · flushed / relaxed"
        );
        let loads = [300, 900].map(|rate| format!("open loop, {rate} records/s, Poisson · 6 partitions"));
        assert_eq!(common_load(&loads), "open loop, 300 / 900 records/s, Poisson · 6 partitions");
    }

    #[test]
    fn an_optional_part_is_not_stated_for_all_variants() {
        let loads =
            ["ratio 2", "60 ms added · ratio 3"].map(|end| format!("a · b · c · d · e · f · g · h · {end}"));
        assert_eq!(
            common_load(&loads),
            "a · b · c · d · e · f · g · h · ratio 2 / 3 · 60 ms added (some variants)"
        );
    }

    #[test]
    fn caveats_that_differ_only_in_figures_appear_once() {
        let caveats =
            [("A", "6 % steal"), ("A", "7.5 % steal"), ("B", "9 % steal"), ("A", "no p50"), ("B", "no p99")];
        let listed = each_once(caveats.map(|(variant, caveat)| (variant.to_string(), caveat.to_string())));
        assert_eq!(listed, ["A, B (first of 3 cases): 6 % steal", "A: no p50", "B: no p99"]);
    }
}
