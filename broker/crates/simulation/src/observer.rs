//! The events of all crates, in the order in which they happen on this thread.

pub(crate) enum ObservedEvent {
    Controller(corelog_controller::observer::ObservedEvent),
    Log(corelog_log::observer::ObservedEvent),
    Replica(corelog_replica::observer::ObservedEvent),
    Shard(corelog_shard::observer::ObservedEvent),
}

/// Calls `observer` with every event until the result is dropped.
pub(crate) fn watch(observer: impl Fn(ObservedEvent) + Clone + 'static) -> impl Sized {
    let [controller, log, replica, shard] = std::array::from_fn(|_| observer.clone());
    (
        corelog_controller::observer::watch(move |event| {
            controller(ObservedEvent::Controller(event))
        }),
        corelog_log::observer::watch(move |event| log(ObservedEvent::Log(event))),
        corelog_replica::observer::watch(move |event| replica(ObservedEvent::Replica(event))),
        corelog_shard::observer::watch(move |event| shard(ObservedEvent::Shard(event))),
    )
}
