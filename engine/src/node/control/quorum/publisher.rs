//! Passes committed metadata to the layers above the quorum.

use std::cell::OnceCell;
use std::rc::{Rc, Weak};

use metadata::Image;

/// Receives committed metadata images.
pub(in crate::node) trait MetadataListener {
    fn on_image(self: Rc<Self>, image: Image);
}

/// Passes committed metadata to one core's listener. The reference is weak because the listener owns the quorum.
#[derive(Default)]
pub(in crate::node) struct MetadataPublisher(OnceCell<Weak<dyn MetadataListener>>);

impl MetadataPublisher {
    pub(in crate::node) fn subscribe(&self, listener: Weak<impl MetadataListener + 'static>) {
        assert!(self.0.set(listener).is_ok(), "a core has one metadata listener");
    }

    pub(super) fn publish(&self, image: Image) {
        if let Some(listener) = self.0.get().and_then(Weak::upgrade) {
            listener.on_image(image);
        }
    }
}
