//! Suggestions for misspelled setting names.

/// The maximum length of a name that gets a suggestion. No known setting has a longer name.
const NAME_BYTES_MAX: usize = 100;

/// Returns the closest of `names`, if it is similar enough to be a useful suggestion.
pub(super) fn nearest<'a>(wrong: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    within(wrong, wrong.len().max(3) / 3, names)
}

/// Returns the closest of `names` that is at most two edits away from `wrong`, which is then probably a typo.
pub(super) fn slip<'a>(wrong: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    within(wrong, 2, names)
}

fn within<'a>(wrong: &str, near_enough: usize, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    if wrong.len() > NAME_BYTES_MAX {
        return None;
    }
    let folded = wrong.to_ascii_lowercase().replace('_', ".");
    names
        .map(|name| (distance(folded.as_bytes(), name.as_bytes()), name))
        .min_by_key(|(d, _)| *d)
        .filter(|(d, _)| *d <= near_enough)
        .map(|(_, name)| name)
}

/// Returns the Levenshtein distance, counted in bytes.
fn distance(a: &[u8], b: &[u8]) -> usize {
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, x) in a.iter().enumerate() {
        let mut diagonal = row[0];
        row[0] = i + 1;
        for (j, y) in b.iter().enumerate() {
            let replaced = diagonal + usize::from(x != y);
            diagonal = row[j + 1];
            row[j + 1] = replaced.min(diagonal + 1).min(row[j] + 1);
        }
    }
    row[b.len()]
}
