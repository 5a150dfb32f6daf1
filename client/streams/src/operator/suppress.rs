//! Limits the rate of a table's changes. A key's first change waits for the interval, in stream
//! time, and those that follow meanwhile replace its new value.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use crate::task::Context;
use crate::topology::Recipe;
use crate::working_set::{DueItems, TimelineSet, unshared};
use crate::{Change, Key};

pub(crate) fn at_most_every<K: Key, V: Clone + 'static>(store: usize, interval: i64) -> Recipe {
    // A change is due when stream time has passed it by more than this.
    let delay = interval - 1;
    Arc::new(move |wiring| {
        let set = wiring.store::<TimelineSet<K, Change<V>>>(store);
        let (stream_time, next) = (
            wiring.stream_time(store),
            Rc::new(wiring.next_table::<K, V>()),
        );
        let items = Rc::new(RefCell::new(DueItems::new(delay, |_| true)));
        let send_due = {
            let (set, items, next) = (set.clone(), items.clone(), next.clone());
            move |cx: &mut Context<'_>| {
                let (set, items) = (&mut *set.borrow_mut(), &mut *items.borrow_mut());
                cx.send_due(|cx| {
                    if items.next_time(set)?.is_none() {
                        return Ok(false);
                    }
                    if let Some(due) = items.take(set)? {
                        next.send(cx, &due.key, due.row.value.borrowed(), due.row.time)?;
                    }
                    Ok(true)
                })
            }
        };
        stream_time.expect_results();
        wiring.on_results_due(send_due.clone());
        wiring.on_change_or_recheck::<K, V>(0, move |cx, key, change, time| {
            let Some(change) = change else {
                return next.send_or_recheck(cx, key, None, time);
            };
            let mut set = set.borrow_mut();
            // A change that is due but has not left must not be overtaken.
            let first_unsent = items.borrow_mut().first_unsent(&mut set, key)?;
            let slot = set.slot(key)?;
            let first_waiting = stream_time.horizon() - delay;
            if let Some(index) = set.within(slot, first_unsent..=i64::MAX).next() {
                set.update(slot, index, |entry, _| {
                    if let Some(waiting) = &mut entry.value {
                        unshared(waiting).new = change.new.cloned();
                    }
                    entry.time = time;
                })?;
            } else if time < first_waiting {
                return next.send(cx, key, change, time);
            } else {
                set.insert(slot, (time, 0), |entry, _| {
                    entry.set(Some(change.map(V::clone)), time)
                })?;
            }
            drop(set);
            // As in Kafka, the change that ends a key's wait is still part of what leaves.
            if stream_time.observe(time, cx.now) {
                send_due(cx)?;
            }
            Ok(())
        });
    })
}
