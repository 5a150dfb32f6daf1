//! Tumbling and hopping windows. One is open while its end is after the horizon.

use std::borrow::Cow;
use std::ops::Range;
use std::rc::Rc;

use super::table::ListUpdates;
use super::windowed::{Arrival, Windowing};
use crate::task::{Context, Flow, Next};
use crate::time::WindowedKey;
use crate::working_set::{Scan, WindowSet};
use crate::{Key, TimeWindows, Window, Windowed};

impl<K: Key, A: 'static> Windowing<K, A> for TimeWindows {
    type Set = WindowSet<K, A>;

    const UPDATES: ListUpdates<Self::Set, WindowedKey<K>, A> = WindowSet::updates;

    fn add(
        &self,
        cx: &mut Context<'_>,
        set: &mut Self::Set,
        record: &Arrival<'_, K, A>,
        fold: impl Fn(&mut Option<Rc<A>>),
    ) -> Flow<bool> {
        let first = self.first_ending_after(record.time.max(record.horizon));
        let mut start = first;
        while start <= record.time {
            let update = set
                .window(start)?
                .update(record.key, record.emitter.folding(record.time, &fold))??;
            record.emit(cx, Window::of_millis(start, start + self.size), update)?;
            start += self.advance;
        }
        Ok(start > first)
    }

    fn close(
        &self,
        cx: &mut Context<'_>,
        set: &mut Self::Set,
        horizons: &Range<i64>,
        finals: &Next<K, Windowed<A>>,
    ) -> Flow {
        let mut starts =
            self.first_ending_after(horizons.start)..self.first_ending_after(horizons.end);
        while let Some(start) = set.first_start(starts.clone())? {
            let window = Window::of_millis(start, start + self.size);
            let (rows, mut scan) = (set.window(start)?, Scan::of_prefix(&start.to_be_bytes()));
            while let Some((key, value, time)) = scan.next(rows)? {
                finals.send(cx, Cow::Owned(key), Windowed::new(window, value), time)?;
            }
            starts.start = start + self.advance;
        }
        Ok(())
    }
}
