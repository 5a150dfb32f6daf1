//! A position that the broker refuses, and that its log holds a moment later.

use std::sync::{Arc, OnceLock};

use corelog_client::Offset;
use corelog_streams::{
    BoxError, Decode, Encode, Processor, ProcessorContext, StreamsBuilder, Text,
};

use super::harness::{Cluster, TIMEOUT, start, until};
use super::warnings::Warnings;

/// Blocks a thread of the instance until the test releases it.
#[derive(Clone, Default)]
struct Pause {
    reached: Arc<OnceLock<()>>,
    released: Arc<OnceLock<()>>,
}

impl Pause {
    fn block(&self) {
        self.reached.get_or_init(|| ());
        self.released.wait();
    }

    async fn until_reached(&self) {
        until(async || self.reached.get().is_some()).await;
    }

    fn release(&self) {
        self.released.get_or_init(|| ());
    }
}

impl Encode<()> for Pause {
    fn encode(&self, (): &(), _: &mut Vec<u8>) -> Result<(), BoxError> {
        Ok(())
    }
}

impl Decode<()> for Pause {
    fn decode(&self, _: &[u8]) -> Result<(), BoxError> {
        self.block();
        Ok(())
    }
}

struct Ignore;

impl Processor<String, String> for Ignore {
    type Key = ();
    type Value = ();

    fn process(
        &mut self,
        _: String,
        _: String,
        _: &mut ProcessorContext<'_, (), ()>,
    ) -> Result<(), BoxError> {
        Ok(())
    }
}

/// A global table's codec blocks the thread that lists offsets, until the log has grown.
#[tokio::test]
async fn a_refused_position_within_the_log_is_tried_again() {
    let cluster = Cluster::with_topics(&[("growing", 1), ("global", 1), ("out", 1)]).await;
    cluster.set_offset("growing", Offset::new(2)).await;
    let (worker, state_thread) = (Pause::default(), Pause::default());
    let builder = StreamsBuilder::new();
    drop(builder.global_table::<String, ()>("global", state_thread.clone(), "global"));
    let (input, pause) = (
        builder.stream::<String, String>("growing", Text),
        worker.clone(),
    );
    input.clone().to("out", Text);
    drop(input.process("pause", &[], move |_| {
        pause.block();
        Ok(Ignore)
    }));
    let warnings = Warnings::record();
    let streams = start(&builder.build().unwrap(), &cluster.config("a")).await;
    worker.until_reached().await;
    cluster.write("global", ["k="]).await;
    state_thread.until_reached().await;
    worker.release();
    warnings
        .until_one_mentions(&["growing-0", "trying again if"])
        .await;
    cluster.write("growing", ["a=", "b=", "c="]).await;
    state_thread.release();
    assert_eq!(cluster.read("out", 1).await, ["c="]);
    streams.close(TIMEOUT).await.unwrap();
}
