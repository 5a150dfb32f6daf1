//! Gives the [planner](corelog_balance::place) the cluster as a client sees it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use corelog_balance::{
    Broker, BrokerState, Cluster, DiskLimits, DiskUsage, PlacementGoal, TopicPartition,
};
use corelog_client::{
    Admin, BalanceStatus, BrokerId, BrokerStanding, Reassignment, Replicas, TopicId,
};
use corelog_collections::InsertAll;

use crate::replicas::{self, Partition};

/// Returns the target replicas of each chosen partition. Other partitions count as broker load.
/// `named` describes the topics of the chosen ones.
pub(super) async fn targets(
    admin: &Admin,
    named: &Replicas,
    chosen: &[Partition<'_>],
    goal: &PlacementGoal,
) -> anyhow::Result<Vec<Vec<BrokerId>>> {
    let balance = measured(admin, chosen).await?;
    let growing = balance.space.iter().flat_map(|it| &it.growing);
    let growth: BTreeMap<_, _> = growing
        .flat_map(|topic| {
            let partitions = topic.partitions.iter();
            partitions.map(|it| ((&*topic.topic, it.partition), it.growth_bytes))
        })
        .insert_all();
    let cluster = admin.describe_replicas(None).await?;
    let keys = BTreeSet::from_iter(chosen.iter().map(|it| (it.topic, it.state.index)));
    let others =
        replicas::partitions(&cluster).filter(|it| !keys.contains(&(it.topic, it.state.index)));
    let topic_ids: BTreeMap<_, _> = cluster
        .topics
        .iter()
        .map(|it| (&*it.name, it.id))
        .insert_all();
    let input = |it: Partition<'_>, is_chosen: bool| {
        let id = TopicPartition {
            topic_id: topic_ids.get(it.topic).copied().unwrap_or(TopicId::ZERO),
            partition: it.state.index,
        };
        let mut partition = corelog_balance::Partition::new(Arc::from(it.topic), id, &it.target());
        partition.in_sync = it.state.in_sync[..].into();
        partition.size_bytes = it.size_bytes();
        partition.growth_bytes = growth.get(&(it.topic, id.partition)).copied().unwrap_or(0);
        partition.is_pinned = !is_chosen;
        partition
    };
    let partitions = chosen.iter().map(|it| input(*it, true));
    let partitions = partitions.chain(others.map(|it| input(it, false)));
    let brokers = cluster.brokers.iter().map(|it| broker(it, &balance, named));
    let limits = balance.space.as_ref().map(|it| DiskLimits {
        high_percent: it.high_percent,
        low_percent: it.low_percent,
    });
    let input = Cluster::new(
        brokers.collect(),
        partitions.collect(),
        limits.unwrap_or_default(),
    );
    let placed = corelog_balance::place(&input, goal)?;
    Ok(Vec::from_iter(
        placed[..chosen.len()].iter().map(|it| it.to_vec()),
    ))
}

/// The controller measures the disks anew to validate a reassignment, even one that moves nothing.
async fn measured(admin: &Admin, chosen: &[Partition<'_>]) -> anyhow::Result<BalanceStatus> {
    if let Some(it) = chosen.first() {
        let unchanged = Reassignment {
            topic: it.topic.to_owned(),
            partition: it.state.index,
            replicas: Some(it.target()),
        };
        admin.validate_reassign(&[unchanged]).await?;
    }
    Ok(replicas::balance(admin).await?.unwrap_or_default())
}

fn broker(broker: &BrokerStanding, balance: &BalanceStatus, named: &Replicas) -> Broker {
    let state = if broker.fenced {
        BrokerState::Fenced
    } else if broker.draining {
        BrokerState::Draining
    } else if balance.avoided.contains(&broker.id) {
        BrokerState::Avoided
    } else {
        BrokerState::Serving
    };
    let mut disks = balance.space.iter().flat_map(|it| &it.disks);
    let measured = disks.find(|it| it.broker == broker.id).map(|it| DiskUsage {
        used_bytes: it.used_bytes,
        free_bytes: it.free_bytes,
        incoming_bytes: it.incoming_bytes,
        outgoing_bytes: it.outgoing_bytes,
        growth_bytes: it.growth_bytes,
    });
    // An older controller tells nothing of disks, but each broker tells of its own.
    let own = named.disks.get(&broker.id).filter(|it| it.used_bytes > 0);
    let own = own.map(|it| DiskUsage {
        used_bytes: it.used_bytes,
        free_bytes: it.free_bytes,
        ..DiskUsage::default()
    });
    Broker::new(broker.id, broker.rack.clone(), state, measured.or(own))
}
