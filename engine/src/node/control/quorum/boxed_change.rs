//! A metadata change whose closure and result are boxed.
//!
//! Dozens of callers change the metadata. Without boxing, the code that forwards, proposes and retries a change would
//! be compiled again for each of them.

use std::any::Any;

use metadata::MetadataRecord;

use crate::node::context::catalog::Catalog;

/// The value that a change returns to its caller.
pub(super) type BoxedResult = Box<dyn Any + Send>;

/// Computes the records of a change, and its caller's result, from the latest catalog.
pub(super) type BoxedChange = Box<dyn Fn(&Catalog) -> (Vec<MetadataRecord>, BoxedResult) + Send>;

/// Returns the boxed form of `decide`, and the function that unboxes its result.
pub(super) fn box_change<T: Send + 'static>(
    decide: impl Fn(&Catalog) -> (Vec<MetadataRecord>, T) + Send + 'static,
) -> (BoxedChange, fn(BoxedResult) -> T) {
    let change: BoxedChange = Box::new(move |catalog| {
        let (records, result) = decide(catalog);
        (records, Box::new(result))
    });

    (change, |result| *result.downcast().expect("the result belongs to this change"))
}
