//! Selects the planted bugs, operator mistakes and crash points of the short CI run.
//!
//! A suite first builds all of its cases, including their seeds, and then draws from them. A sample therefore never
//! has an input that the whole suite lacks.

/// The part of a suite to run.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Sample {
    All,
    Numbered(usize),
}

impl Sample {
    /// Reads `CI_SAMPLE`, which `.ci/run` derives from the commit hash. Without it, all cases run.
    pub(crate) fn from_env() -> Sample {
        match std::env::var("CI_SAMPLE") {
            Ok(number) => Sample::Numbered(number.parse().expect("CI_SAMPLE must be a decimal number")),
            Err(_) => Sample::All,
        }
    }

    /// Returns one of every `period` cases, so that any `period` consecutive samples together have each case once.
    /// A suite with several lists gives each another `offset`, so that a sample takes different positions from them.
    pub(crate) fn draw<T>(self, cases: impl IntoIterator<Item = T>, period: usize, offset: usize) -> Vec<T> {
        match self {
            Sample::All => cases.into_iter().collect(),
            Sample::Numbered(number) => {
                cases.into_iter().skip((number + offset) % period).step_by(period).collect()
            }
        }
    }
}

#[test]
fn consecutive_samples_divide_all_cases_evenly() {
    let all: Vec<usize> = (0..47).collect();
    for (period, offset, first) in [(1, 5, 0), (2, 0, 0), (2, 1, 7), (3, 100, 1), (20, 0, 0xfff_ffff)] {
        assert_eq!(Sample::All.draw(all.clone(), period, offset), all);

        let mut drawn = Vec::new();
        for number in first..first + period {
            let cases = Sample::Numbered(number).draw(all.clone(), period, offset);
            assert!(cases.len() <= all.len().div_ceil(period), "sample {number} is too large: {cases:?}");
            drawn.extend(cases);
        }

        drawn.sort_unstable();
        assert_eq!(drawn, all, "period {period}, offset {offset}");
    }
}
