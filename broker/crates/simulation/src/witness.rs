//! The events of all crates, in the order in which they happen on this thread.

pub(crate) enum Sight {
    Controller(corelog_controller::witness::Sight),
    Log(corelog_log::witness::Sight),
    Replica(corelog_replica::witness::Sight),
    Shard(corelog_shard::witness::Sight),
}

/// Calls `witness` with every event until the result is dropped.
pub(crate) fn watch(witness: impl Fn(Sight) + Clone + 'static) -> impl Sized {
    let [controller, log, replica, shard] = std::array::from_fn(|_| witness.clone());
    (
        corelog_controller::witness::watch(move |sight| controller(Sight::Controller(sight))),
        corelog_log::witness::watch(move |sight| log(Sight::Log(sight))),
        corelog_replica::witness::watch(move |sight| replica(Sight::Replica(sight))),
        corelog_shard::witness::watch(move |sight| shard(Sight::Shard(sight))),
    )
}
