//! A file's descriptor that an executor can drop without waiting for the disk.

use std::ops::Deref;
use std::os::fd::OwnedFd;

use rustix::fs::fstat;

use super::executor::try_current;

/// `None` only during the drop.
pub(super) struct Descriptor(Option<OwnedFd>);

impl Descriptor {
    pub(super) fn new(file: OwnedFd) -> Self {
        Self(Some(file))
    }

    pub(super) fn into_inner(mut self) -> OwnedFd {
        self.0.take().expect("it has not been dropped")
    }
}

impl Deref for Descriptor {
    type Target = OwnedFd;

    fn deref(&self) -> &OwnedFd {
        self.0.as_ref().expect("it has not been dropped")
    }
}

impl Drop for Descriptor {
    /// The last close of a removed file frees its blocks, so the blocking thread makes it.
    fn drop(&mut self) {
        if let Some(file) = self.0.take()
            && fstat(&file).is_ok_and(|it| it.st_nlink == 0)
            && let Some(executor) = try_current()
        {
            executor.blocking.push(Box::new(move || drop(file)));
        }
    }
}
