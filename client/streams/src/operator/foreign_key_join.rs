//! The join of two tables by a foreign key, along the lines of KIP-213.
//!
//! A left row *subscribes* to its foreign key at the right table's task, which *responds* now and
//! at each change of that key. The left task joins a response with its present row, unless that
//! refers to another key by then. Each change of a left row subscribes again, so the last response
//! is always for the last row.
//!
//! | topic or store | key | value |
//! |---|---|---|
//! | subscription topic | foreign key | 1 to subscribe or 0 to stop (1), left partition (4), key |
//! | subscription store | length (4), foreign key, key | left partition (4) |
//! | response topic | key | 0, or 1, length (4) and right value; foreign key |

use std::rc::Rc;
use std::sync::Arc;

use corelog_protocol::PartitionIndex;

use super::table::{Table, View};
use crate::codec::{put_optional, put_sized, take_array, take_bool, take_optional, take_sized};
use crate::task::Context;
use crate::topology::{Recipe, recipe};
use crate::working_set::{KeyValueSet, Scan};
use crate::{BoxError, Codec, Decode, Encode, Key};

/// Gives a left row's foreign key, which is never null.
pub(crate) type ForeignKey<K, V, F> = Arc<dyn Fn(&K, &V) -> Option<F> + Send + Sync>;

/// On the left table's changes.
pub(crate) fn subscribe<K: Key, V: 'static, F: Key>(
    topic: usize,
    foreign_key: ForeignKey<K, V, F>,
) -> Recipe {
    recipe(foreign_key, move |foreign_key, wiring| {
        wiring.on_change::<K, V>(0, move |cx, key, change, time| {
            let new = change.new.and_then(|row| foreign_key(key, row));
            let old = change.old.and_then(|row| foreign_key(key, row));
            let abandoned = old.filter(|old| Some(old) != new.as_ref());
            let partition = cx.partition();
            for (foreign, subscribes) in [(abandoned, false), (new, true)] {
                let Some(foreign) = foreign else { continue };
                let encode = |out: &mut Vec<u8>| {
                    out.push(u8::from(subscribes));
                    PartitionCodec.encode(&partition, out)?;
                    key.encode(out)
                };
                cx.write_with(topic, None, &foreign, Some(encode), time)?;
            }
            Ok(())
        });
    })
}

/// On the subscriptions, and on the right table's changes.
pub(crate) fn respond<K: Key, F: Key, W: 'static>(
    topic: usize,
    store: usize,
    right: View<F, W>,
    codec: Arc<dyn Codec<W>>,
) -> Recipe {
    recipe(codec, move |codec, wiring| {
        let respond =
            move |cx: &mut Context<'_>, to: &Subscriber<F, K>, partition, row: Option<&W>, time| {
                let encode = |out: &mut Vec<u8>| {
                    put_optional(out, &**codec, row)?;
                    to.foreign.encode(out)
                };
                cx.write_with(topic, Some(partition), &to.key, Some(encode), time)
            };
        let subscribers = wiring.store::<KeyValueSet<Subscriber<F, K>, PartitionIndex>>(store);

        wiring.on_record::<F, Subscription<K>>(0, {
            let (subscribers, respond, right) = (
                Rc::clone(&subscribers),
                respond.clone(),
                right.lookup(wiring),
            );
            move |cx, foreign, Subscription { key, partition }, time| {
                let subscriber = Subscriber {
                    foreign: foreign.into_owned(),
                    key,
                };
                subscribers.borrow_mut().put(&subscriber, partition, time)?;
                let Some(partition) = partition else {
                    return Ok(());
                };
                match right(&subscriber.foreign)? {
                    Some(row) => respond(
                        cx,
                        &subscriber,
                        partition,
                        Some(&row.value),
                        time.max(row.time),
                    ),
                    None => respond(cx, &subscriber, partition, None, time),
                }
            }
        });
        wiring.on_change::<F, W>(1, move |cx, foreign, change, time| {
            let mut subscribers = subscribers.borrow_mut();
            let mut prefix = Vec::new();
            put_sized(&mut prefix, |out| foreign.encode(out))
                .map_err(|cause| subscribers.backing().error(cause))?;
            let mut scan = Scan::of_prefix(&prefix);
            while let Some((subscriber, partition, _)) = scan.next(&mut subscribers)? {
                respond(cx, &subscriber, partition, change.new, time)?;
            }
            Ok(())
        });
    })
}

/// On the responses, and on the left table's changes, of which some need no response.
pub(crate) fn resolve<K: Key, V: 'static, F: Key, W: 'static, R: 'static>(
    store: usize,
    left: View<K, V>,
    foreign_key: ForeignKey<K, V, F>,
    joiner: impl Fn(&K, &V, Option<&W>) -> Option<R> + Send + Sync + 'static,
) -> Recipe {
    recipe((foreign_key, joiner), move |shared, wiring| {
        let results = Rc::new(Table::<K, R>::new(wiring, store));
        wiring.on_record::<K, Response<F, W>>(0, {
            let (shared, results, left) = (
                Arc::clone(&shared),
                Rc::clone(&results),
                left.lookup(wiring),
            );
            move |cx, key, response, time| {
                let (foreign_key, joiner) = &*shared;
                match left(&key)? {
                    Some(row)
                        if foreign_key(&key, &row.value).as_ref() == Some(&response.foreign) =>
                    {
                        let result = joiner(&key, &row.value, response.row.as_ref());
                        results.put(cx, &key, result, time.max(row.time))
                    }
                    _ => Ok(()),
                }
            }
        });
        wiring.on_change::<K, V>(1, move |cx, key, change, time| {
            let (foreign_key, joiner) = &*shared;
            match change.new {
                Some(row) if foreign_key(key, row).is_some() => Ok(()),
                row => results.put(cx, key, row.and_then(|row| joiner(key, row, None)), time),
            }
        });
    })
}

pub(crate) struct Subscription<K> {
    key: K,
    /// Where responses go; `None` ends the subscription.
    partition: Option<PartitionIndex>,
}

impl<K: Key> Subscription<K> {
    pub(crate) fn decode(bytes: Option<&[u8]>) -> Result<Self, BoxError> {
        let mut bytes = bytes.unwrap_or_default();
        let subscribes = take_bool(&mut bytes)?;
        let partition = PartitionCodec.decode(&take_array::<4>(&mut bytes)?)?;
        Ok(Self {
            key: K::decode(bytes)?,
            partition: subscribes.then_some(partition),
        })
    }
}

pub(crate) struct Response<F, W> {
    foreign: F,
    row: Option<W>,
}

impl<F: Key, W: 'static> Response<F, W> {
    pub(crate) fn decode(codec: &dyn Decode<W>, bytes: Option<&[u8]>) -> Result<Self, BoxError> {
        let mut bytes = bytes.unwrap_or_default();
        let row = take_optional(&mut bytes, codec)?;
        Ok(Self {
            foreign: F::decode(bytes)?,
            row,
        })
    }
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct Subscriber<F, K> {
    foreign: F,
    key: K,
}

impl<F: Key, K: Key> Key for Subscriber<F, K> {
    fn encode(&self, out: &mut Vec<u8>) -> Result<(), BoxError> {
        put_sized(out, |out| self.foreign.encode(out))?;
        self.key.encode(out)
    }

    fn decode(mut bytes: &[u8]) -> Result<Self, BoxError> {
        let foreign = F::decode(take_sized(&mut bytes)?)?;
        Ok(Self {
            foreign,
            key: K::decode(bytes)?,
        })
    }
}

pub(crate) struct PartitionCodec;

impl Encode<PartitionIndex> for PartitionCodec {
    fn encode(&self, partition: &PartitionIndex, out: &mut Vec<u8>) -> Result<(), BoxError> {
        partition.get().encode(out)
    }
}

impl Decode<PartitionIndex> for PartitionCodec {
    fn decode(&self, bytes: &[u8]) -> Result<PartitionIndex, BoxError> {
        Ok(PartitionIndex::try_from(<i32 as Key>::decode(bytes)?)?)
    }
}
