//! What all windowed aggregations share: a record first moves stream time, which may close
//! windows, and is then added or dropped as late.

use std::borrow::Cow;
use std::cell::RefCell;
use std::rc::Rc;

use super::aggregate::Fold;
use super::table::{Emitter, ListUpdates};
use super::{LateTopic, drop_late, drops_null_key};
use crate::task::{Context, Flow, Next};
use crate::time::StreamTime;
use crate::time::WindowedKey;
use crate::topology::{Recipe, recipe};
use crate::working_set::{DueItems, TimelineSet, Update};
use crate::{Key, Window, Windowed};

/// A kind of windows.
pub(crate) trait Windowing<K: Key, A: 'static>: Send + Sync + 'static {
    type Set: 'static;
    /// Where it is among the windows that have closed.
    type Closing: 'static;

    const UPDATES: ListUpdates<Self::Set, WindowedKey<K>, A>;

    /// Folds a record into its open windows, and returns whether it has any.
    fn add(
        &self,
        cx: &mut Context<'_>,
        set: &mut Self::Set,
        record: &Arrival<'_, K, A>,
        fold: impl Fn(&mut Option<Rc<A>>),
    ) -> Flow<bool>;

    fn closing(&self) -> Self::Closing;

    /// Sends at most one final result. Returns false once no more is due.
    fn close_next(
        &self,
        cx: &mut Context<'_>,
        set: &mut Self::Set,
        closing: &mut Self::Closing,
        time: &StreamTime,
        finals: &Next<K, Windowed<A>>,
    ) -> Flow<bool>;
}

/// A record that is being added.
pub(crate) struct Arrival<'a, K, A> {
    pub(super) key: &'a K,
    pub(super) time: i64,
    pub(super) horizon: i64,
    pub(super) emitter: &'a Emitter<WindowedKey<K>, A>,
}

impl<K: Key, A: 'static> Arrival<'_, K, A> {
    pub(super) fn emit(
        &self,
        cx: &mut Context<'_>,
        window: Window,
        update: Option<Update<A>>,
    ) -> Flow {
        let Some(update) = update else { return Ok(()) };
        self.emitter.send(
            cx,
            &WindowedKey {
                window,
                key: self.key.clone(),
            },
            &update,
        )
    }
}

/// The first output has the changes, the second the final results. No other operator uses the
/// store, so it may stay borrowed while they are sent.
pub(crate) fn aggregate<K: Key, V: 'static, A: 'static, W: Windowing<K, A>>(
    store: usize,
    windows: W,
    fold: impl Fold<K, V, A>,
    late: Option<LateTopic<V>>,
) -> Recipe {
    recipe((windows, fold, late), move |shared, wiring| {
        let (set, stream_time) = (wiring.store::<W::Set>(store), wiring.stream_time(store));
        let emitter = Emitter::new(wiring, store, W::UPDATES);
        let finals = wiring.next(1);
        if !finals.is_empty() {
            stream_time.expect_results();
        }
        let send_due = {
            let (shared, set, stream_time) = (shared.clone(), set.clone(), stream_time.clone());
            let (closing, finals) = (Rc::new(RefCell::new(shared.0.closing())), Rc::new(finals));
            move |cx: &mut Context<'_>| {
                let (windows, ..) = &*shared;
                let (set, closing) = (&mut *set.borrow_mut(), &mut *closing.borrow_mut());
                cx.send_due(|cx| windows.close_next(cx, set, closing, &stream_time, &finals))
            }
        };
        wiring.on_results_due(send_due.clone());
        wiring.on_record::<K, V>(0, move |cx, key, value, time| {
            let ((windows, fold, late), key) = (&*shared, &*key);
            if drops_null_key(cx, key) || cx.drops_oversized(key, || Ok(0))? {
                return Ok(());
            }
            if stream_time.observe(time, cx.now) {
                send_due(cx)?;
            }
            let record = Arrival {
                key,
                time,
                horizon: stream_time.horizon(),
                emitter: &emitter,
            };
            if windows.add(cx, &mut set.borrow_mut(), &record, |aggregate| {
                fold(key, &value, aggregate)
            })? {
                return Ok(());
            }
            drop_late(cx, late.as_ref(), key, &value, time)
        });
    })
}

/// [`Windowing::close_next`] for sessions and sliding windows.
pub(super) fn close_next_item<K: Key, A: 'static>(
    cx: &mut Context<'_>,
    set: &mut TimelineSet<K, A>,
    items: &mut DueItems<A>,
    finals: &Next<K, Windowed<A>>,
) -> Flow<bool> {
    if items.next_time(set)?.is_none() {
        return Ok(false);
    }
    if let Some(due) = items.take(set)? {
        let result = Windowed::new(due.window, set.backing().copy(&due.row.value)?);
        finals.send(cx, Cow::Owned(due.key), result, due.row.time)?;
    }
    Ok(true)
}
