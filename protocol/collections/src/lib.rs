//! Sorting and collecting with little machine code, for use off the data path.
//!
//! The standard library's sort is compiled again for each element type and comparator, and each
//! copy takes 5 to 15 kB. Collecting into a B-tree contains such a sort too.

use std::cmp::Ordering;

/// Stable sorts that share one copy of the algorithm. Each comparison is an indirect call.
pub trait DynSort<T> {
    /// Gives the same order as [`slice::sort_by`].
    fn dyn_sort_by(&mut self, compare: impl FnMut(&T, &T) -> Ordering);

    /// Gives the same order as [`slice::sort_by_key`].
    fn dyn_sort_by_key<K: Ord>(&mut self, mut key: impl FnMut(&T) -> K) {
        self.dyn_sort_by(|a, b| key(a).cmp(&key(b)));
    }

    /// Gives the same order as [`slice::sort`].
    fn dyn_sort(&mut self)
    where
        T: Ord,
    {
        self.dyn_sort_by(T::cmp);
    }
}

impl<T> DynSort<T> for [T] {
    fn dyn_sort_by(&mut self, mut compare: impl FnMut(&T, &T) -> Ordering) {
        let order = sorted_indices(self.len(), &mut |a, b| compare(&self[a], &self[b]));
        permute(order, &mut |a, b| self.swap(a, b));
    }
}

/// The elements' indices in sorted order. Empty, without an allocation, if nothing has to move.
fn sorted_indices(len: usize, compare: &mut dyn FnMut(usize, usize) -> Ordering) -> Vec<usize> {
    if (1..len).all(|index| compare(index - 1, index).is_le()) {
        return Vec::new();
    }
    let mut order: Vec<usize> = (0..len).collect();
    order.sort_by(|&a, &b| compare(a, b));
    order
}

/// Moves the element at `order[i]` to `i`, one cycle of the permutation at a time.
fn permute(mut order: Vec<usize>, swap: &mut dyn FnMut(usize, usize)) {
    for start in 0..order.len() {
        let mut to = start;
        loop {
            let from = std::mem::replace(&mut order[to], to);
            if from == start {
                break;
            }
            swap(to, from);
            to = from;
        }
    }
}

/// Builds a `BTreeMap` or `BTreeSet` without the sort that `collect` contains.
pub trait InsertAll: Iterator + Sized {
    /// Inserts each item into an empty collection. As with `collect`, a key keeps its last value.
    fn insert_all<C>(self) -> C
    where
        C: Default + Extend<Self::Item> + IntoIterator<Item = Self::Item>,
    {
        let mut collection = C::default();
        collection.extend(self);
        collection
    }
}

impl<I: Iterator> InsertAll for I {}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn sorts_agree_with_the_stable_sort(mut pairs in vec((0..8u8, any::<u8>()), 0..100)) {
            let mut expected = pairs.clone();
            expected.sort_by_key(|pair| pair.0);
            for _unsorted_then_sorted in 0..2 {
                pairs.dyn_sort_by_key(|pair| pair.0);
                prop_assert_eq!(&pairs, &expected);
            }
            expected.sort();
            pairs.dyn_sort();
            prop_assert_eq!(pairs, expected);
        }

        #[test]
        fn inserting_agrees_with_collecting(pairs in vec((0..8u8, any::<u8>()), 0..30)) {
            let inserted: BTreeMap<u8, u8> = pairs.iter().copied().insert_all();
            prop_assert_eq!(inserted, BTreeMap::from_iter(pairs));
        }
    }
}
