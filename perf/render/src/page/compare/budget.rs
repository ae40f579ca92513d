//! Bounds the size of the pages that show many rates.

use maud::{Markup, html};

/// The size limit of a capacity page. It is large because the charts of each rate take about 100 KB.
pub(crate) const RATE_PAGE_BYTES_MAX: usize = 12_000_000;

/// The bytes that remain for the optional parts of a page.
pub(crate) struct ByteBudget {
    /// The remaining bytes, or `None` once a part did not fit.
    left: Option<usize>,
}

impl ByteBudget {
    pub(crate) fn new(bytes: usize) -> Self {
        Self { left: Some(bytes) }
    }

    /// Renders an optional part of the page and deducts its size from the budget. Returns a note instead if it does
    /// not fit.
    pub(crate) fn spend(&mut self, render: impl FnOnce() -> Markup) -> Markup {
        if let Some(left) = self.left {
            let part = render();
            self.left = left.checked_sub(part.0.len());
            if self.left.is_some() {
                return part;
            }
        }
        html! { p.lead.below { "Omitted to limit the size of this page. Compare fewer systems." } }
    }
}
