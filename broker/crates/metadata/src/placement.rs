//! Maps partitions to shards.

use std::ops::Range;

use corelog_protocol::{PartitionIndex, ShardId, TopicId};

use crate::{MetadataImage, PartitionImage};

/// A partition's place on each of its brokers, whose shards own equal ranges of the slots.
///
/// A broker can therefore restart with another number of shards. A shard of one broker also shares
/// partitions with only a few shards of another, which bounds the streams between them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Slot(pub u16);

impl Slot {
    pub const COUNT: u32 = 1 << u16::BITS;

    #[inline]
    pub fn shard(self, shards: u16) -> ShardId {
        ShardId::new((u32::from(self.0) * u32::from(shards) / Self::COUNT) as u16)
    }

    /// The slots of one of `shards` shards. Never empty.
    pub fn of_shard(shard: ShardId, shards: u16) -> Range<u32> {
        let start = |shard: u16| (u32::from(shard) * Self::COUNT).div_ceil(shards.into());
        start(shard.get())..start(shard.get() + 1)
    }

    /// The slot in `range` for its partition number `number`. Consecutive numbers spread evenly over
    /// the range, so that they would spread over more shards too. `seed` rotates them.
    pub fn within(range: Range<u32>, number: usize, seed: u32) -> Self {
        /// `COUNT` divided by the golden ratio.
        const ROTATION: u16 = 40_503;
        let rotation = (seed as u16).wrapping_mul(ROTATION);
        let part = (number as u16).reverse_bits().wrapping_add(rotation);
        Self((range.start + (range.end - range.start) * u32::from(part) / Self::COUNT) as u16)
    }
}

/// The shard to which the metadata assigns a partition, on a broker with `shards` shards. A topic
/// without slots is spread round-robin, from a first shard that depends on its id.
#[inline]
pub fn shard_of(
    topic_id: TopicId,
    partition: PartitionIndex,
    slot: Option<Slot>,
    shards: u16,
) -> ShardId {
    assert!(shards > 0, "a broker has at least one shard");
    if let Some(slot) = slot {
        return slot.shard(shards);
    }
    let start = u64::from(crc32c::crc32c(topic_id.as_bytes()));
    let position = start + u64::from(partition.get().unsigned_abs());
    ShardId::new((position % u64::from(shards)) as u16)
}

impl PartitionImage {
    #[inline]
    pub fn slot(&self) -> Option<Slot> {
        self.placement.moved_slot.or(self.placement.first_slot)
    }
}

impl MetadataImage {
    /// [`shard_of`] with the partition's slot. An unknown partition has none.
    #[inline]
    pub fn shard_of(&self, topic_id: TopicId, partition: PartitionIndex, shards: u16) -> ShardId {
        let found = self.partition(topic_id, partition);
        let slot = found.and_then(|(_, it)| it.slot());
        shard_of(topic_id, partition, slot, shards)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_shard_owns_exactly_the_slots_of_its_range() {
        for shards in [1, 2, 3, 31, 192, u16::MAX] {
            let mut next = 0;
            for shard in (0..shards).map(ShardId::new) {
                let range = Slot::of_shard(shard, shards);
                assert_eq!(range.start, next);
                for slot in [range.start, range.end - 1] {
                    assert_eq!(Slot(slot as u16).shard(shards), shard);
                }
                next = range.end;
            }
            assert_eq!(next, Slot::COUNT);
        }
    }

    #[test]
    fn brokers_of_32_31_and_24_shards_need_fewer_than_300_streams_each() {
        let pairs = |one, other| {
            let slots = (0..=u16::MAX).map(Slot);
            BTreeSet::from_iter(slots.map(|it| (it.shard(one), it.shard(other)))).len()
        };
        assert_eq!([pairs(32, 31), pairs(32, 24), pairs(31, 24)], [62, 48, 54]);
    }

    #[test]
    fn the_partitions_of_a_topic_spread_evenly() {
        let topic = TopicId::from_bytes([7; 16]);
        for shards in [1u16, 2, 3, 8] {
            let mut counts = vec![0; usize::from(shards)];
            for partition in 0..64 {
                let shard = shard_of(topic, PartitionIndex::new(partition), None, shards);
                counts[usize::from(shard.get())] += 1;
            }
            let (least, most) = (counts.iter().min(), counts.iter().max());
            assert!(
                most.zip(least)
                    .is_some_and(|(most, least)| most - least <= 1)
            );
        }
    }

    #[test]
    fn topics_of_one_partition_spread_over_the_shards() {
        let mut counts = [0; 4];
        for number in 0..1000u128 {
            let topic = TopicId::from_bytes(number.to_be_bytes());
            counts[usize::from(shard_of(topic, PartitionIndex::ZERO, None, 4).get())] += 1;
        }
        assert!(counts.iter().all(|&count| count > 150), "{counts:?}");
    }
}
