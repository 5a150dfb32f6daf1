//! Remembers the file positions of large batches that slow consumers receive in parts, so that each
//! part costs one disk read.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::{Rc, Weak};

use corelog_protocol::Offset;

use crate::ReadError;
use crate::partition::{BatchPlace, PartitionLog};
use crate::segments::Segment;

/// Beyond this many, the oldest is forgotten.
const MAX_PLACES: usize = 256;

#[derive(Default)]
pub(crate) struct KnownPlaces(RefCell<VecDeque<KnownPlace>>);

struct KnownPlace {
    sought: Offset,
    /// The log's count when the search began.
    truncations: u64,
    segment: Weak<Segment>,
    position: u64,
    base_offset: Offset,
}

impl KnownPlaces {
    pub(crate) async fn get_or_search(
        &self,
        log: &PartitionLog,
        sought: Offset,
        search: impl Future<Output = Result<BatchPlace, ReadError>>,
    ) -> Result<BatchPlace, ReadError> {
        if let Some(place) = self.get(log, sought) {
            return Ok(place);
        }
        let truncations = log.state().truncations();
        let (segment, position, base_offset) = search.await?;
        let mut places = self.0.borrow_mut();
        places.truncate(MAX_PLACES - 1);
        places.push_front(KnownPlace {
            sought,
            truncations,
            segment: Rc::downgrade(&segment),
            position,
            base_offset,
        });
        Ok((segment, position, base_offset))
    }

    fn get(&self, log: &PartitionLog, sought: Offset) -> Option<BatchPlace> {
        let (state, places) = (log.state(), self.0.borrow());
        let (_, segment) = state.segments().range(..=sought).next_back()?;
        let key = (sought, state.truncations(), Rc::as_ptr(segment));
        let place = places
            .iter()
            .find(|it| (it.sought, it.truncations, it.segment.as_ptr()) == key)?;
        Some((Rc::clone(segment), place.position, place.base_offset))
    }
}
