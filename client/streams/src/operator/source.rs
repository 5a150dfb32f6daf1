//! Decodes a topic's records, checks their times, and moves the task's stream time.

use std::borrow::Cow;
use std::cell::Cell;
use std::sync::Arc;

use corelog_protocol::record::Record;
use corelog_protocol::{Offset, Timestamp};

use crate::codec::decode_key;
use crate::task::{Context, Flow, Next, Source};
use crate::time::{MAX_TIME, check_time};
use crate::topology::{Recipe, recipe};
use crate::{BoxError, DecodeContext, Key, TaskErrorKind};

pub(crate) type TimeExtractor<K, V> = Arc<dyn Fn(&K, &V) -> Timestamp + Send + Sync>;

pub(crate) fn source<K: Key, V: 'static>(
    topic: usize,
    decode: impl Fn(Option<&[u8]>, &DecodeContext<'_>) -> Result<V, BoxError> + Send + Sync + 'static,
    extractor: Option<TimeExtractor<K, V>>,
) -> Recipe {
    recipe(decode, move |decode, wiring| {
        let internal = wiring.params.topology.topics()[topic].internal;
        let source = Decoder {
            decode,
            extractor: extractor.clone(),
            topic,
            checked_group: wiring.params.checked_group(topic),
            internal,
            head: Cell::new(None),
            next: wiring.next(0),
        };
        wiring.on_input(topic, source);
    })
}

struct Decoder<K: Key, V, D> {
    decode: Arc<D>,
    extractor: Option<TimeExtractor<K, V>>,
    topic: usize,
    checked_group: Option<usize>,
    internal: bool,
    /// The record that was last decoded for its time, until it is processed.
    head: Cell<Option<(Offset, K, V, i64)>>,
    next: Next<K, V>,
}

impl<K: Key, V, D: Fn(Option<&[u8]>, &DecodeContext<'_>) -> Result<V, BoxError>> Decoder<K, V, D> {
    fn decode(&self, cx: &Context<'_>, record: &Record<'_>) -> Result<(K, V, i64), BoxError> {
        if self.extractor.is_some()
            && let Some((offset, key, value, time)) = self.head.take()
            && offset == record.offset
        {
            return Ok((key, value, time));
        }
        let context = DecodeContext {
            topic: cx.topic_name(self.topic),
            headers: record.headers,
        };
        let (key, value) = (
            decode_key(record.key)?,
            (self.decode)(record.value, &context)?,
        );
        let time = self
            .extractor
            .as_ref()
            .map_or(record.timestamp, |extract| extract(&key, &value));
        Ok((key, value, time.get()))
    }

    /// An internal topic's records were checked upstream, perhaps by another machine's clock.
    fn check_time(&self, cx: &Context<'_>, time: i64) -> Result<(), BoxError> {
        match self.internal {
            true => check_time(time, MAX_TIME),
            false => check_time(time, cx.latest_time()),
        }
    }
}

impl<K: Key, V, D: Fn(Option<&[u8]>, &DecodeContext<'_>) -> Result<V, BoxError>> Source
    for Decoder<K, V, D>
{
    fn time_of(&self, cx: &Context<'_>, record: &Record<'_>) -> Option<i64> {
        let time = match self.extractor {
            Some(_) => {
                let (key, value, time) = self.decode(cx, record).ok()?;
                self.head.set(Some((record.offset, key, value, time)));
                time
            }
            None => record.timestamp.get(),
        };
        self.check_time(cx, time).is_ok().then_some(time)
    }

    fn process(&self, cx: &mut Context<'_>, record: &Record<'_>) -> Flow {
        let (key, value, time) = match self.decode(cx, record) {
            Ok(decoded) => decoded,
            Err(cause) if self.internal => return cx.reject_internal(TaskErrorKind::Decode, cause),
            Err(cause) => return cx.reject(TaskErrorKind::Decode, cause),
        };
        if let Err(cause) = self.check_time(cx, time) {
            return cx.reject(TaskErrorKind::Timestamp, cause);
        }
        if let Some(group) = self.checked_group {
            cx.check_placement(group, self.topic, &key);
        }
        cx.advance_task_time(time);
        self.next.send(cx, Cow::Owned(key), value, time)
    }
}
