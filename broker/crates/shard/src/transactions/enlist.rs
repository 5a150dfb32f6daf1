//! Sends the partitions' verification requests to the transaction coordinators, like Kafka's
//! `AddPartitionsToTxnManager`.

use std::collections::BTreeMap;
use std::rc::Rc;

use corelog_replica::partition::{Claim, Origin, Question};
use corelog_runtime::spawn;
use corelog_types::{Identity, Protocol, Refusal, Sender, TopicPartition, TransactionalId};

use super::calls::Wish;
use crate::router::Router;
use crate::serve::local;
use crate::state::ShardState;

/// Runs forever. Partitions that one produce request adds to a transaction are batched into one
/// coordinator record.
pub(crate) async fn answer_questions(router: Router) {
    loop {
        let mut together: BTreeMap<(TransactionalId, Identity), Vec<Question>> = BTreeMap::new();
        for question in router.shard.questions.take().await {
            match question.sender.protocol {
                Protocol::V1 => spawn(verify(router.clone(), question)).detach(),
                Protocol::V2 => {
                    let id = question.sender.transactional_id.clone();
                    let questions = together.entry((id, question.producer)).or_default();
                    questions.push(question);
                }
            }
        }
        for ((id, producer), questions) in together {
            spawn(enlist(router.clone(), id, producer, questions)).detach();
        }
    }
}

/// V1: checks that the producer has already added the partition to its transaction.
async fn verify(router: Router, question: Question) {
    let id = question.sender.transactional_id.clone();
    let wish = Wish::Verify(question.topic_partition);
    let answer = router.ask_coordinator(id, question.producer, wish).await;
    question.answer(&answer);
}

async fn enlist(router: Router, id: TransactionalId, producer: Identity, questions: Vec<Question>) {
    let wish = Wish::Enlist(questions.iter().map(|it| it.topic_partition).collect());
    let answer = router.ask_coordinator(id, producer, wish).await;
    for question in questions {
        question.answer(&answer);
    }
}

impl ShardState {
    /// The origin of a produce, which is transactional if it has a `sender`.
    pub(crate) fn origin(&self, sender: Option<Sender>) -> Origin {
        sender.map_or(Origin::Client, |sender| {
            Origin::Transaction(Box::new(self.claim(sender)))
        })
    }

    /// Returns once a partition of this shard is a part of the producer's transaction.
    pub(crate) async fn enlist(
        &self,
        partition: TopicPartition,
        producer: Identity,
        sender: Sender,
    ) -> Result<(), Refusal> {
        let partition = local(self, partition)?;
        partition.enlist(producer, &self.claim(sender)).await
    }

    fn claim(&self, sender: Sender) -> Claim {
        Claim {
            sender,
            questions: Rc::clone(&self.questions),
        }
    }
}
