//! Buffers that the producers of one thread share, so that an idle producer holds none.

use std::cell::RefCell;
use std::rc::Rc;

use wire::Writer;

use super::batch_template::{BatchTemplate, Compressor};
use super::plan::Plan;

/// Free lists and scratch space. The last buffer released is the first reused, while it is still in the CPU cache.
#[derive(Debug, Default)]
pub(super) struct Buffers {
    templates: RefCell<Vec<Rc<BatchTemplate>>>,
    times: RefCell<Vec<Vec<u64>>>,
    pub(super) request: RefCell<Writer>,
    pub(super) compressor: RefCell<Compressor>,
}

impl Buffers {
    /// Returns an empty batch buffer that nothing else references, reusing a released one if possible.
    pub(super) fn template(&self, plan: &Plan) -> Rc<BatchTemplate> {
        let free = self.templates.borrow_mut().pop();
        free.unwrap_or_else(|| Rc::new(BatchTemplate::new(plan.batch_bytes, plan.has_uniform_records())))
    }

    /// Takes a batch's buffer for reuse, unless a socket is still sending it.
    pub(super) fn release_template(&self, template: &mut Option<Rc<BatchTemplate>>) {
        if let Some(unshared) = template.as_mut().and_then(Rc::get_mut) {
            unshared.clear();
            self.templates.borrow_mut().extend(template.take());
        }
    }

    /// An empty list for scheduled send times.
    pub(super) fn times(&self) -> Vec<u64> {
        self.times.borrow_mut().pop().unwrap_or_default()
    }

    pub(super) fn release_times(&self, mut times: Vec<u64>) {
        times.clear();
        self.times.borrow_mut().push(times);
    }
}
