//! Selects a subset of a simulation plan's actions, for minimizing and replaying failures.

use std::collections::BTreeSet;
use std::fmt;

/// The actions of a simulation plan to run, and the simplifications to apply. For example, `calm,3-7,9!` runs actions
/// 3 to 7 and 9, and `calm` disables the `Buggify` behaviours. The `!` simplifies the crash in action 9: it has no
/// interrupted recovery, partition moves or corruption.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ActSelection {
    /// The indexes of the selected actions, in order.
    pub acts: Vec<usize>,
    /// The indexes of the selected crash actions after which the broker restarts without further faults.
    pub plain: BTreeSet<usize>,
    /// Whether to disable clock drift and the forcing of rare behaviours.
    pub calm: bool,
}

impl ActSelection {
    /// Selects the actions with these indexes, without any simplification.
    #[must_use]
    pub fn acts(acts: Vec<usize>) -> ActSelection {
        ActSelection { acts, ..ActSelection::default() }
    }
}

impl fmt::Display for ActSelection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut parts = Vec::new();
        if self.calm {
            parts.push("calm".to_owned());
        }
        let mut rest = &self.acts[..];
        while let Some(&first) = rest.first() {
            let follows = |(i, n): &(usize, &usize)| **n == first + i && !self.plain.contains(n);
            let run = rest.iter().enumerate().take_while(follows).count().max(1);
            parts.push(match run {
                1 if self.plain.contains(&first) => format!("{first}!"),
                1 => first.to_string(),
                _ => format!("{first}-{}", first + run - 1),
            });
            rest = &rest[run..];
        }
        f.write_str(&parts.join(","))
    }
}

impl std::str::FromStr for ActSelection {
    type Err = String;

    fn from_str(text: &str) -> Result<ActSelection, String> {
        let number = |t: &str| t.trim().parse::<usize>().map_err(|_| format!("invalid action number `{t}`"));
        let mut keep = ActSelection::default();
        for part in text.split(',').filter(|p| !p.is_empty()) {
            if part == "calm" {
                keep.calm = true;
            } else if let Some(plain) = part.strip_suffix('!') {
                keep.plain.insert(number(plain)?);
                keep.acts.push(number(plain)?);
            } else if let Some((first, last)) = part.split_once('-') {
                keep.acts.extend(number(first)?..=number(last)?);
            } else {
                keep.acts.push(number(part)?);
            }
        }
        keep.acts.sort_unstable();
        Ok(keep)
    }
}
