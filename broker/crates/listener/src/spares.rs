//! Buffers that a shard's connections reuse, so that a request allocates nothing and an idle
//! connection holds nothing.

use std::cell::{Cell, RefCell};

/// The most memory in one kind of spares.
const MAX_BYTES: usize = 256 << 10;

pub(super) trait Reusable: Default {
    /// Empties it, and returns the bytes that it keeps. `None` if it cannot be reused.
    fn recycle(&mut self) -> Option<usize>;
}

#[derive(Default)]
pub(super) struct Spares<T> {
    free: RefCell<Vec<(Box<T>, usize)>>,
    bytes: Cell<usize>,
}

impl<T: Reusable> Spares<T> {
    #[inline]
    pub(super) fn take(&self) -> Box<T> {
        let (spare, bytes) = self.free.borrow_mut().pop().unwrap_or_default();
        self.bytes.set(self.bytes.get() - bytes);
        spare
    }

    #[inline]
    pub(super) fn put(&self, mut used: Box<T>) {
        let bytes = used.recycle().map(|bytes| bytes + size_of::<T>());
        if let Some(bytes) = bytes.filter(|bytes| self.bytes.get() + bytes <= MAX_BYTES) {
            self.bytes.set(self.bytes.get() + bytes);
            self.free.borrow_mut().push((used, bytes));
        }
    }
}

/// Empties a list, and returns the bytes that it keeps.
pub(super) fn clear<T>(list: &mut Vec<T>) -> usize {
    list.clear();
    list.capacity() * size_of::<T>()
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Reusable for Vec<u8> {
        fn recycle(&mut self) -> Option<usize> {
            Some(clear(self))
        }
    }

    #[test]
    fn spares_are_empty_and_bounded() {
        let spares = Spares::<Vec<u8>>::default();
        for length in [MAX_BYTES, MAX_BYTES / 2, MAX_BYTES / 2, 10] {
            spares.put(Box::new(vec![1; length]));
        }
        let taken = [(); 3].map(|()| spares.take());
        assert!(taken.iter().all(|it| it.is_empty()));
        assert_eq!(taken.map(|it| it.capacity()), [10, MAX_BYTES / 2, 0]);
    }
}
