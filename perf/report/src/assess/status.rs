//! Records and reads the typed causes behind a report's `validity.reasons` and `partial_reasons`.

use crate::RunReport;
use crate::run::cause::{EarlyEnd, InvalidCause};
use crate::run::data::Verdict;
use crate::run::document::Validity;

impl Validity {
    /// Records a cause that invalidates the run, with the sentence that describes it.
    pub fn add(&mut self, cause: InvalidCause, reason: impl Into<String>) {
        self.causes.push(cause);
        self.reasons.push(reason.into());
    }
}

impl RunReport {
    /// Returns one cause for each of `validity.reasons`.
    pub fn invalid_causes(&self) -> Vec<InvalidCause> {
        let mut causes = self.validity.causes.clone();
        causes.resize(self.validity.reasons.len(), InvalidCause::Other);
        causes
    }

    /// Why the run is partial, if it is.
    pub fn early_end(&self) -> Option<EarlyEnd> {
        self.partial.then(|| self.validity.early_end.unwrap_or(EarlyEnd::Interrupted))
    }

    /// Whether only noise keeps the run from being valid. Its verdict is `invalid`, but its figures hold as bounds.
    pub fn is_noisy(&self) -> bool {
        let causes = self.invalid_causes();
        self.verdict == Verdict::Invalid
            && !causes.is_empty()
            && causes.into_iter().all(InvalidCause::is_noise)
    }

    /// The word for the run's verdict on pages and in the terminal.
    pub fn verdict_word(&self) -> &'static str {
        if self.is_noisy() { "NOISY" } else { self.verdict.word() }
    }
}
