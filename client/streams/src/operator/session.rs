//! Session windows. A key's open sessions lie more than the gap apart, so they are in the same
//! order by start as by end, and a record touches at most two.
//!
//! A record that touches a closed session is late. Those are kept for one more gap, which covers
//! every record that could start a session. An older one can only add to an open session.

use std::rc::Rc;

use super::table::ListUpdates;
use super::windowed::{Arrival, Windowing, close_next_item};
use crate::task::{Context, Flow, Next};
use crate::time::StreamTime;
use crate::time::WindowedKey;
use crate::working_set::{DueItems, TimelineSet, Update, unshared};
use crate::{Key, Window, Windowed};

pub(crate) struct Sessions<M> {
    pub(crate) gap: i64,
    /// Merges a later session's aggregate into an earlier one's.
    pub(crate) merge: M,
}

impl<K: Key, A: 'static, M: Fn(&K, A, &mut A) + Send + Sync + 'static> Windowing<K, A>
    for Sessions<M>
{
    type Set = TimelineSet<K, A>;
    type Closing = DueItems<A>;

    const UPDATES: ListUpdates<Self::Set, WindowedKey<K>, A> = TimelineSet::updates;

    fn add(
        &self,
        cx: &mut Context<'_>,
        set: &mut Self::Set,
        record: &Arrival<'_, K, A>,
        fold: impl Fn(&mut Option<Rc<A>>),
    ) -> Flow<bool> {
        let Arrival {
            key,
            time,
            horizon,
            emitter,
        } = *record;
        let slot = set.slot(key)?;
        let earliest_end = time.max(horizon - self.gap) - self.gap;
        let first = set.within(slot, earliest_end..=i64::MAX).start;
        let later = &set.items(slot)[first..];
        let touched = &later
            [..later.partition_point(|session| session.window().start.get() - self.gap <= time)];
        let start = touched
            .first()
            .map_or(time, |session| session.window().start.get().min(time));
        let end = touched
            .last()
            .map_or(time, |session| session.time.max(time));
        if touched.first().map_or(time, |session| session.time) + self.gap < horizon {
            return Ok(false);
        }

        let window = Window::of_millis(start, end);
        let update = if let [session] = touched
            && session.window() == window
        {
            // Kafka also replaces a session whose bounds stay, unless it is a single instant.
            let is_replaced = emitter.every_update && start < end;
            let deletion = || Update {
                old: session.entry.value.clone(),
                new: None,
                time: end,
            };
            record.emit(cx, window, is_replaced.then(deletion))?;
            let mut update = set.update(slot, first, emitter.folding(end, fold))??;
            if is_replaced && let Some(update) = &mut update {
                update.old = None;
            }
            update
        } else {
            let mut merged = None;
            for _ in 0..touched.len() {
                let replaced = set.items(slot)[first].window();
                let aggregate = set.remove(slot, first)?;
                let deletion = || Update {
                    old: Some(Rc::clone(&aggregate)),
                    new: None,
                    time: replaced.end.get(),
                };
                record.emit(cx, replaced, emitter.every_update.then(deletion))?;
                match &mut merged {
                    None => merged = Some(aggregate),
                    Some(earlier) => {
                        let later = Rc::into_inner(aggregate).expect("the loan has ended");
                        (self.merge)(key, later, unshared(earlier));
                    }
                }
            }
            fold(&mut merged);
            set.insert(
                slot,
                (end, start),
                emitter.folding(end, |aggregate| *aggregate = merged),
            )??
        };
        record.emit(cx, window, update)?;
        Ok(true)
    }

    fn closing(&self) -> Self::Closing {
        DueItems::new(self.gap, |_| true)
    }

    fn close_next(
        &self,
        cx: &mut Context<'_>,
        set: &mut Self::Set,
        closing: &mut Self::Closing,
        _: &StreamTime,
        finals: &Next<K, Windowed<A>>,
    ) -> Flow<bool> {
        close_next_item(cx, set, closing, finals)
    }
}
