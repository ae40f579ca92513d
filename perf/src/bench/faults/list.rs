//! The value of `--fault`, such as `kill:2@30s,restart@60s`.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use report::traffic::faults::FaultAction;
use text::quantity::DurationArg;

use crate::bench::workload::nearest;

/// The text of an empty list, which overrides the faults of a workload.
const NONE: &str = "none";

/// The broker that a fault affects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Victim {
    /// The running broker that leads the most partitions of the load.
    #[default]
    Leader,
    /// The active controller.
    Controller,
    Broker(i32),
}

/// One item of the list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Fault {
    pub(super) action: FaultAction,
    victim: Option<Victim>,
    /// `None` for `down`, and for a fault halfway through the measurement.
    pub(super) at: Option<Duration>,
    /// For a repair, the position of its fault in the list.
    pub(super) repairs: Option<usize>,
}

/// Faults in order of time, in which each repair follows its fault.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FaultList(pub(super) Vec<Fault>);

text::deserialize_as_text!(FaultList);

impl Fault {
    pub(super) fn victim(self) -> Victim {
        self.victim.unwrap_or_default()
    }
}

impl FaultList {
    /// The meaning of `--kill-one`.
    pub(crate) fn kill_one() -> FaultList {
        FaultList(vec![Fault { action: FaultAction::Kill, victim: None, at: None, repairs: None }])
    }

    /// Returns whether something happens during the measurement. `down` happens before it.
    pub(crate) fn has_timed(&self) -> bool {
        self.0.iter().any(|fault| fault.action != FaultAction::Down)
    }

    /// Returns the list with only its `down`.
    pub(crate) fn without_timed(&self) -> FaultList {
        FaultList(self.0.iter().copied().filter(|fault| fault.action == FaultAction::Down).collect())
    }
}

impl FromStr for FaultList {
    type Err = String;

    fn from_str(text: &str) -> Result<FaultList, String> {
        if text.trim() == NONE {
            return Ok(FaultList::default());
        }
        let mut faults = text.split(',').map(str::parse).collect::<Result<Vec<Fault>, _>>()?;
        faults.sort_by_key(|fault| (fault.action != FaultAction::Down, fault.at));

        let down = faults.iter().filter(|fault| fault.action == FaultAction::Down).count();
        if down > 1 {
            return Err("down may be given only once".to_owned());
        }
        if let [first @ Fault { at: None, .. }, _, ..] = faults[down..] {
            return Err(format!("{first} needs a time among several faults, as in {first}@30s"));
        }

        pair_repairs(&mut faults)?;
        Ok(FaultList(faults))
    }
}

/// Links each repair to the latest unrepaired fault that it fits.
fn pair_repairs(faults: &mut [Fault]) -> Result<(), String> {
    let mut unrepaired: Vec<(usize, Fault)> = Vec::new();
    for (index, fault) in faults.iter_mut().enumerate() {
        let (repaired, example): (&[FaultAction], _) = match fault.action {
            FaultAction::Restart => (&[FaultAction::Kill, FaultAction::Stop], "kill@30s,restart@60s"),
            FaultAction::Resume => (&[FaultAction::Freeze], "freeze@30s,resume@60s"),
            _ => {
                check_victim_is_up(*fault, unrepaired.iter().map(|(_, earlier)| *earlier))?;
                unrepaired.extend(fault.action.takes_broker_down().then_some((index, *fault)));
                continue;
            }
        };

        let fits = |(_, earlier): &(usize, Fault)| {
            repaired.contains(&earlier.action) && fault.victim.is_none_or(|victim| victim == earlier.victim())
        };
        let Some(position) = unrepaired.iter().rposition(fits) else {
            return Err(format!("{fault} has no earlier fault to repair; write, for example, {example}"));
        };
        fault.repairs = Some(unrepaired.remove(position).0);
    }
    Ok(())
}

fn check_victim_is_up(fault: Fault, unrepaired: impl Iterator<Item = Fault>) -> Result<(), String> {
    for earlier in unrepaired {
        if fault.action == FaultAction::RollingRestart {
            return Err(format!(
                "{fault} needs every broker to be up, but {earlier} is not repaired by then"
            ));
        }
        if matches!(fault.victim, Some(Victim::Broker(_))) && fault.victim == earlier.victim {
            return Err(format!("{fault} names a broker that is still down after {earlier}"));
        }
    }
    Ok(())
}

impl FromStr for Fault {
    type Err = String;

    fn from_str(text: &str) -> Result<Fault, String> {
        let (rest, at) = split(text, '@');
        let (name, victim) = split(rest, ':');
        let at = at.map(str::parse::<DurationArg>).transpose()?.map(|time| time.0);
        let victim = victim.map(str::parse).transpose()?;

        let Some(action) = FaultAction::ALL.into_iter().find(|action| action.name() == name) else {
            let names = FaultAction::ALL.map(FaultAction::name);
            return Err(match nearest(name, names.into_iter()) {
                Some(near) => format!("unknown fault {name:?}; did you mean {near}?"),
                None => format!("unknown fault {name:?}; the faults are {}", names.join(", ")),
            });
        };

        match action {
            FaultAction::Down if at.is_some() => {
                Err("down lasts for the whole run and takes no time; use stop or kill".to_owned())
            }
            FaultAction::RollingRestart if victim.is_some() => {
                Err("rolling-restart affects every broker; use stop and restart for one".to_owned())
            }
            _ => Ok(Fault { action, victim, at, repairs: None }),
        }
    }
}

fn split(text: &str, separator: char) -> (&str, Option<&str>) {
    text.split_once(separator).map_or((text.trim(), None), |(left, right)| (left.trim(), Some(right.trim())))
}

impl FromStr for Victim {
    type Err = String;

    fn from_str(text: &str) -> Result<Victim, String> {
        match (text, text.parse()) {
            ("leader", _) => Ok(Victim::Leader),
            ("controller", _) => Ok(Victim::Controller),
            (_, Ok(id @ 1..)) => Ok(Victim::Broker(id)),
            _ => Err(format!("{text:?} is not leader, controller or a broker ID, which counts from 1")),
        }
    }
}

impl fmt::Display for FaultList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return f.write_str(NONE);
        }
        f.write_str(&self.0.iter().map(Fault::to_string).collect::<Vec<_>>().join(","))
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.action.name())?;
        match self.victim {
            None => {}
            Some(Victim::Leader) => f.write_str(":leader")?,
            Some(Victim::Controller) => f.write_str(":controller")?,
            Some(Victim::Broker(id)) => write!(f, ":{id}")?,
        }
        self.at.map_or(Ok(()), |at| write!(f, "@{}", DurationArg(at)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn faults_are_sorted_and_each_repair_finds_its_fault() {
        let list: FaultList =
            "restart@9s, kill:2@1s,freeze:controller@2s,stop@3s,restart:2@4s,resume@5s,down:5"
                .parse()
                .unwrap();
        let text = "down:5,kill:2@1s,freeze:controller@2s,stop@3s,restart:2@4s,resume@5s,restart@9s";
        assert_eq!((list.to_string().as_str(), text.parse().as_ref()), (text, Ok(&list)));

        let repairs: Vec<_> = list.0.iter().filter_map(|fault| fault.repairs).collect();
        assert_eq!(repairs, [1, 2, 3]);
        assert_eq!(list.without_timed().to_string(), "down:5");
        assert_eq!(["none", "kill"].map(str::parse), [Ok(FaultList::default()), Ok(FaultList::kill_one())]);
    }

    #[test]
    fn a_bad_list_is_refused_with_its_reason() {
        for (text, reason) in [
            ("kil@3s", "did you mean kill?"),
            ("", "the faults are kill, stop"),
            ("kill@soon", "not a time"),
            ("kill:0@3s", "counts from 1"),
            ("restart@3s", "no earlier fault"),
            ("kill@9s,restart@3s", "no earlier fault"),
            ("freeze@3s,restart@9s", "no earlier fault"),
            ("kill:1@3s,restart:2@9s", "no earlier fault"),
            ("kill@1s,restart@2s,restart@3s", "no earlier fault"),
            ("down,restart@9s", "no earlier fault"),
            ("down@3s", "takes no time"),
            ("down,down", "only once"),
            ("kill,restart@9s", "as in kill@30s"),
            ("rolling-restart:2@3s", "every broker"),
            ("down,rolling-restart@3s", "every broker to be up"),
            ("freeze:1@3s,kill:1@9s", "still down"),
        ] {
            let error = text.parse::<FaultList>().unwrap_err();
            assert!(error.contains(reason), "{text}: {error}");
        }
    }
}
