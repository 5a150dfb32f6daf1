use super::{PartitionCounts, Shares, Subscriber, empty_shares, in_assignment_order, partitions};

/// Splits each topic into one contiguous range per subscriber; the first subscribers take the
/// remainder. Topics with the same partition count and subscribers are co-partitioned.
pub fn range(topics: &PartitionCounts, members: &[Subscriber]) -> Shares {
    let mut shares = empty_shares(members);
    let members = in_assignment_order(members);
    for (topic, &count) in topics {
        let subscribers = members.iter().filter(|member| member.subscribes(topic));
        let subscribers: Vec<_> = subscribers.collect();
        if subscribers.is_empty() {
            continue;
        }
        let mut partitions = partitions(topic, count);
        let count = usize::try_from(count).unwrap_or(0);
        let (each, rest) = (count / subscribers.len(), count % subscribers.len());
        for (index, member) in subscribers.into_iter().enumerate() {
            let length = each + usize::from(index < rest);
            let share = shares.entry(member.member_id.clone()).or_default();
            share.extend(partitions.by_ref().take(length));
        }
    }
    shares
}
