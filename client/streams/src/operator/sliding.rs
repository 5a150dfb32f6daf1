//! Sliding windows, without keeping the records.
//!
//! As its end moves on, a window's content changes only where a record enters (at its time) or
//! leaves (the difference and a millisecond later). Those ends are the windows, so a new one starts
//! as a copy of the one before it. Empty windows are not stored: the time of the latest record in
//! the one before tells where they begin.
//!
//! A closed window never changes, yet windows made later must inherit a record that arrives behind
//! the horizon. Such a record enters at a hidden item, a millisecond before the horizon.

use std::rc::Rc;

use super::table::ListUpdates;
use super::windowed::{Arrival, Windowing, close_next_item};
use crate::task::{Context, Flow, Next};
use crate::time::StreamTime;
use crate::time::{NO_TIME, WindowedKey};
use crate::working_set::{DueItems, NO_WINDOW, TimelineSet, Update};
use crate::{Key, SlidingWindows, Windowed};

impl<K: Key, A: 'static> Windowing<K, A> for SlidingWindows {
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
        let (own_end, last_end) = (time.max(self.difference), time + self.difference);
        let ending_at = |end| (end, end - self.difference);
        let enters = if own_end < horizon {
            (horizon - 1, NO_WINDOW)
        } else {
            ending_at(own_end)
        };
        let leaves = ending_at(last_end + 1);

        let slot = set.slot(key)?;
        // The window that starts after the previous record may have been empty until now.
        let after_previous = latest_record(set, slot, enters)
            .map(|previous| previous + 1 + self.difference)
            .filter(|end| (time.max(horizon)..=last_end).contains(end))
            .map(ending_at);
        if own_end < horizon
            && after_previous.is_none()
            && set.within(slot, horizon..=last_end).is_empty()
        {
            return Ok(false);
        }

        let has_later = latest_record(set, slot, leaves).is_some_and(|latest| latest > time);
        let mut created = [has_later.then_some(leaves), after_previous, Some(enters)];
        for order in &mut created {
            if let Some(wanted) = *order
                && !self.create(set, slot, wanted)?
            {
                *order = None;
            }
        }

        for index in count_up_to(set, slot, enters) - 1..count_up_to(set, slot, leaves) {
            let item = &set.items(slot)[index];
            let (order, window) = (item.order(), item.window());
            let is_new = created.contains(&Some(order));
            let mut update = if order == leaves {
                (is_new && emitter.every_update).then(|| Update::new(None, &item.entry))
            } else {
                set.update(slot, index, emitter.folding(time, &fold))??
            };
            if is_new && let Some(update) = &mut update {
                update.old = None;
            }
            if window.end.get() >= horizon {
                record.emit(cx, window, update)?;
            }
        }
        Ok(true)
    }

    fn closing(&self) -> Self::Closing {
        DueItems::new(0, |_| true)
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

impl SlidingWindows {
    /// Inserts a window with the records that it holds so far. Returns false if it exists.
    fn create<K: Key, A: 'static>(
        &self,
        set: &mut TimelineSet<K, A>,
        slot: usize,
        order @ (end, _): (i64, i64),
    ) -> Flow<bool> {
        let (aggregate, time) = match set.items(slot)[..count_up_to(set, slot, order)].last() {
            Some(before) if before.order() == order => return Ok(false),
            Some(before) if before.entry.time >= end - self.difference => {
                (Some(set.backing().copy(before.value())?), before.entry.time)
            }
            _ => (None, NO_TIME),
        };
        set.insert(slot, order, |entry, _| entry.set(aggregate, time))?;
        Ok(true)
    }
}

fn count_up_to<K: Key, A: 'static>(
    set: &TimelineSet<K, A>,
    slot: usize,
    order: (i64, i64),
) -> usize {
    set.items(slot)
        .partition_point(|item| item.order() <= order)
}

/// The time of the key's latest record up to the end of that window.
fn latest_record<K: Key, A: 'static>(
    set: &TimelineSet<K, A>,
    slot: usize,
    order: (i64, i64),
) -> Option<i64> {
    Some(
        set.items(slot)[..count_up_to(set, slot, order)]
            .last()?
            .entry
            .time,
    )
}
