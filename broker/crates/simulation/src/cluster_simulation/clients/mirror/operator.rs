//! Creates, grows, promotes and reverses mirrors, and takes their open transactions for hanging ones.

use std::rc::Rc;

use corelog_protocol::native::{
    AbortTransactionRequest, AbortTransactionResponse, MirrorReversal, MirrorsRequest,
    MirrorsResponse, NewMirror, NewTopic, TopicSelector,
};
use corelog_protocol::{ErrorCode, LeaderEpoch, Offset, ProducerEpoch, TopicId};

use super::super::admin;
use super::super::client::{Client, Target, UNLIMITED_TRIES};
use super::source::{SOURCE_EPOCH, TRANSACTIONAL};
use super::{FIRST_EPOCH, Mirrors, users};
use crate::cluster_simulation::model::PartitionId;
use crate::cluster_simulation::random::{draw, once_in, pause, pick};

pub(super) async fn run(mirrors: Rc<Mirrors>, mut client: Client) {
    loop {
        pause(50..400).await;
        let id = pick(&mirrors.partitions());
        let (is_done, counted) = match draw(0..4) {
            _ if mirrors.promoted_epoch(id).is_some() && once_in(2) => (
                reverse(&mirrors, &mut client, id.0).await,
                "reversals under faults",
            ),
            0 => (
                promote(&mut client, &[id.0]).await,
                "promotions under faults",
            ),
            1 => {
                let image = mirrors.cluster.image();
                let name = &image.topic_by_id(id.0).unwrap().name;
                let request = creation(vec![admin::topic(name, 2, 1, &[])]);
                (
                    change(&mut client, 1, &request).await.is_some(),
                    "partitions added",
                )
            }
            _ => (
                abort(&mut client, id).await == Some(ErrorCode::PolicyViolation),
                "aborts refused",
            ),
        };
        if is_done {
            mirrors.cluster.model().count(counted);
        }
    }
}

pub(super) async fn create(client: &mut Client, topics: Vec<NewTopic>) -> Vec<TopicId> {
    change(client, UNLIMITED_TRIES, &creation(topics))
        .await
        .unwrap()
}

fn creation(topics: Vec<NewTopic>) -> MirrorsRequest {
    let mut request = MirrorsRequest::default();
    for topic in topics {
        let mut it = NewMirror::default();
        (it.topic, it.first_epoch, it.source_cluster_id) =
            (topic, FIRST_EPOCH, "source".to_owned());
        request.to_create.push(it);
    }
    request
}

pub(super) async fn promote(client: &mut Client, topics: &[TopicId]) -> bool {
    let mut request = MirrorsRequest::default();
    request.to_promote = topics.iter().copied().map(TopicSelector::Id).collect();
    client
        .cluster
        .note(format_args!("{topics:?} are to be promoted"));
    change(client, 1, &request).await.is_some()
}

/// Lets a promoted topic follow the source again, from the end of its copied batches or from its start.
async fn reverse(mirrors: &Mirrors, client: &mut Client, id: TopicId) -> bool {
    let topic = mirrors.image_of(id);
    let (epochs, mut step) = (topic.mirror_epochs().unwrap(), MirrorReversal::default());
    let is_allowed =
        !topic.config.remote_storage_enable && !mirrors.reversals.borrow().contains_key(&id);
    let Some(promoted) = epochs.promoted.filter(|_| is_allowed) else {
        return false;
    };
    for (index, _) in topic.indexed_partitions() {
        let fetched = users::fetch(client, (id, index), Offset::MAX, Some(SOURCE_EPOCH)).await;
        let Some((_, end)) = fetched.and_then(|it| it.0.diverging_epoch) else {
            return false;
        };
        step.end_offsets.push(pick(&[end, end, end, Offset::ZERO]));
    }
    (step.id, step.source_cluster_id) = (id, "source".to_owned());
    step.first_epoch = LeaderEpoch::new(2 * FIRST_EPOCH.get());
    client.cluster.note(format_args!("{step:?} begins"));
    mirrors.reversals.borrow_mut().insert(id, (promoted, step));
    finish_reversal(mirrors, client, id).await;
    true
}

pub(super) async fn finish_reversal(mirrors: &Mirrors, client: &mut Client, id: TopicId) {
    while mirrors.is_being_reversed(id) {
        let (mut first, last) = (
            MirrorReversal::default(),
            mirrors.reversals.borrow()[&id].1.clone(),
        );
        (first.id, first.source_topic_id) = (id, id);
        for step in [first, last] {
            let mut request = MirrorsRequest::default();
            request.to_reverse = vec![step];
            let error_of = |_: &MirrorsResponse| ErrorCode::None;
            client.call(1, (Target::Any, &request, &[]), error_of).await;
        }
        pause(1..50).await;
    }
}

async fn change(client: &mut Client, tries: u32, request: &MirrorsRequest) -> Option<Vec<TopicId>> {
    let error_of = |it: &MirrorsResponse| {
        let mut errors = it.results.iter().map(|it| it.error);
        errors.find(|it| it.is_error()).unwrap_or(ErrorCode::None)
    };
    let response = client
        .call(tries, (Target::Any, request, &[]), error_of)
        .await?
        .message;
    // Brokers or disk space may be lacking for a new partition.
    let possible = [
        ErrorCode::InvalidReplicationFactor,
        ErrorCode::PolicyViolation,
    ];
    client
        .expect("a change of mirrors", error_of(&response), &possible)
        .then(|| response.results.iter().map(|it| it.id).collect())
}

pub(super) async fn abort(client: &mut Client, id: PartitionId) -> Option<ErrorCode> {
    let request = AbortTransactionRequest {
        topic_id: id.0,
        partition: id.1,
        producer_id: TRANSACTIONAL,
        producer_epoch: ProducerEpoch::ZERO,
        coordinator_epoch: None,
    };
    let error_of = |it: &AbortTransactionResponse| it.error;
    let response = client
        .call(1, (Target::Leader(id), &request, &[]), error_of)
        .await?;
    Some(response.message.error)
}
