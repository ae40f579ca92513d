//! Shrinks a failing run by removing the actions that are not needed to reproduce the failure.

use super::act_selection::ActSelection;

/// Returns the first line of a failure message without its numbers, so that similar failures compare equal.
#[must_use]
pub fn kind(failure: &str) -> String {
    failure.lines().next().unwrap_or_default().chars().filter(|c| !c.is_ascii_digit() && *c != '-').collect()
}

/// Removes actions in ever smaller chunks and then simplifies the remaining ones, as long as `fails` still returns
/// true.
pub fn shrink(
    acts: usize,
    is_crash: impl Fn(usize) -> bool,
    mut fails: impl FnMut(&ActSelection) -> bool,
) -> ActSelection {
    let mut kept: Vec<usize> = (0..acts).collect();
    // Actions after the failure are irrelevant, so find the shortest failing prefix.
    let (mut fewer, mut enough) = (0, acts);
    while fewer + 1 < enough {
        let middle = usize::midpoint(fewer, enough);
        if fails(&ActSelection::acts(kept[..middle].to_vec())) { enough = middle } else { fewer = middle }
    }
    kept.truncate(enough);
    let mut piece = kept.len().div_ceil(2);
    while piece > 0 {
        let mut at = 0;
        let before = kept.len();
        while at < kept.len() {
            let without: Vec<usize> =
                kept[..at].iter().chain(kept.iter().skip(at + piece)).copied().collect();
            if fails(&ActSelection::acts(without.clone())) {
                kept = without;
            } else {
                at += piece;
            }
        }
        piece = if piece == 1 && kept.len() < before { 1 } else { piece / 2 };
    }
    let mut keep = ActSelection::acts(kept);
    let calm = ActSelection { calm: true, ..keep.clone() };
    if fails(&calm) {
        keep = calm;
    }
    for act in keep.acts.clone().into_iter().filter(|act| is_crash(*act)) {
        let mut plainer = keep.clone();
        plainer.plain.insert(act);
        if fails(&plainer) {
            keep = plainer;
        }
    }
    keep
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shrink_keeps_only_the_actions_that_reproduce_the_failure() {
        let needs = [3, 17, 40];
        let enough = |keep: &ActSelection| needs.iter().all(|n| keep.acts.contains(n));
        let kept =
            shrink(100, |act| act != 40, |keep| enough(keep) && !keep.calm && !keep.plain.contains(&17));
        assert_eq!(kept.acts, needs);
        assert_eq!(kept.to_string(), "3!,17,40");
    }

    #[test]
    fn action_selection_round_trips_through_its_text_form() {
        let keep = ActSelection::acts(vec![0, 1, 2, 5, 8, 9]);
        assert_eq!(keep.to_string(), "0-2,5,8-9");
        assert_eq!("0-2,5,8-9".parse(), Ok(keep));
        let keep = ActSelection { acts: vec![0, 1, 2, 3], plain: [2].into(), calm: true };
        assert_eq!(keep.to_string(), "calm,0-1,2!,3");
        assert_eq!("calm,0-1,2!,3".parse(), Ok(keep));
        assert!("0-x".parse::<ActSelection>().is_err());
    }

    #[test]
    fn failure_kind_ignores_numbers() {
        assert_eq!(
            kind("a batch got offset 12, the log ends at 9"),
            kind("a batch got offset 3, the log ends at 70")
        );
        assert_ne!(kind("lost 3"), kind("torn 3"));
    }
}
