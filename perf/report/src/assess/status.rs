//! Records and reads the typed causes behind a report's `validity.reasons` and `partial_reasons`.

use wire::ErrorCode;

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
        let validity = &self.validity;
        if validity.causes.len() == validity.reasons.len() {
            return validity.causes.clone();
        }

        // Earlier releases stored only the sentences, one for each of these conditions and for any other cause.
        let was_too_large =
            validity.reasons.iter().any(|reason| reason.contains(ErrorCode::MessageTooLarge.name()));
        let known = [
            (InvalidCause::BatchTooLarge, was_too_large),
            (InvalidCause::MissedRate, !validity.kept_up()),
            (InvalidCause::Steal, validity.stalled_share().is_some()),
            (InvalidCause::LateSends, validity.blames_generator(self.generator.bottleneck)),
        ];
        let known = known.into_iter().filter_map(|(cause, applies)| applies.then_some(cause));
        known.chain(std::iter::repeat(InvalidCause::Other)).take(validity.reasons.len()).collect()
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

    /// Why the run is partial, if it is.
    pub fn early_end(&self) -> Option<EarlyEnd> {
        // Earlier releases stored only the sentence.
        let from_text = |reason: String| match reason.as_str() {
            "interrupted" => EarlyEnd::Interrupted,
            "stopped by an error" => EarlyEnd::Error,
            _ => EarlyEnd::Incomplete,
        };
        self.partial_reason().map(|reason| self.validity.early_end.unwrap_or_else(|| from_text(reason)))
    }
}
