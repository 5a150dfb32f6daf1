//! The latest metadata image that a shard has fully applied. Requests are routed by it.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use corelog_metadata::{BrokerDefaults, MetadataImage};
pub use corelog_replica::replication::LocalImage;
use corelog_runtime::{Notified, Notify};

pub(crate) struct MetadataCache {
    image: RefCell<LocalImage>,
    changed: Notify,
}

impl MetadataCache {
    pub(crate) fn new(defaults: BrokerDefaults) -> Self {
        Self {
            image: RefCell::new(Rc::new(Arc::new(MetadataImage::empty(defaults)))),
            changed: Notify::new(),
        }
    }

    #[inline]
    pub(crate) fn image(&self) -> LocalImage {
        Rc::clone(&self.image.borrow())
    }

    #[inline]
    pub(crate) fn with_image<T>(&self, read: impl FnOnce(&MetadataImage) -> T) -> T {
        read(&self.image.borrow())
    }

    /// Resolves at the first publication or change of owners after this call, even one before the
    /// first poll.
    pub(crate) fn changed(&self) -> Notified<'_> {
        self.changed.notified()
    }

    /// After a move, the same image gives this shard other partitions.
    pub(crate) fn owners_changed(&self) {
        self.changed.notify_waiters();
    }

    pub(crate) fn publish(&self, image: Arc<MetadataImage>) {
        self.image.replace(Rc::new(image));
        self.changed.notify_waiters();
    }
}
