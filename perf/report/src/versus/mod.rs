//! The results of `ringlog bench versus`.
//!
//! | File | Purpose |
//! |---|---|
//! | [`document`] | `versus.json` |
//! | [`conditions`], [`marks`] | What limited or disturbed a run, and the words that qualify a figure |
//! | [`result`] | Compares one metric over the pairs of a row |
//! | `sample` | A synthetic comparison for tests and examples |

pub mod conditions;
pub mod document;
pub mod marks;
pub mod result;
#[cfg(feature = "sample-reports")]
pub mod sample;
