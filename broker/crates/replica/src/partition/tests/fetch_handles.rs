//! What a partition reports to fetch sessions.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use corelog_runtime::{Notify, now, timeout};

use super::{fetch, produce, simulate};
use crate::partition::{
    FetchCommand, FetchHandle, FetchListener, FetchOutcome, ListenerState, Partition,
    PartitionChange, ReadFrom,
};

#[derive(Default)]
struct Listener {
    /// The bytes of each change; `None` if it invalidates positions.
    changes: RefCell<Vec<Option<usize>>>,
    changed: Notify,
    suspends: Cell<bool>,
}

impl FetchListener for Listener {
    fn on_change(&self, _: u64, change: &PartitionChange<'_>) -> ListenerState {
        self.changes
            .borrow_mut()
            .push((!change.invalidates()).then(|| change.bytes()));
        self.changed.notify_waiters();
        match self.suspends.get() {
            true => ListenerState::Suspended,
            false => ListenerState::Listening,
        }
    }
}

impl Partition {
    /// A consumer's fetch: if it finds nothing, it reads again after the next report.
    pub(super) async fn fetch_from(&self, source: ReadFrom, command: FetchCommand) -> FetchOutcome {
        let listener = Rc::<Listener>::default();
        let mut handle = FetchHandle::new(self, listener.clone(), 0);
        if let Poll::Ready(read) = handle.try_read(source, &command)
            && read.outcome.result.is_ok_and(|it| it.data.is_empty())
        {
            let wait = command.deadline.duration_since(now());
            let _ = timeout(wait, listener.changed.notified()).await;
        }
        handle.read(source, command, now()).await.outcome
    }
}

fn listen(partition: &Partition) -> (Rc<Listener>, FetchHandle) {
    let listener = Rc::<Listener>::default();
    let mut handle = FetchHandle::new(partition, listener.clone(), 0);
    assert!(
        handle
            .try_read(ReadFrom::Leader, &fetch(0, Duration::ZERO))
            .is_ready()
    );
    (listener, handle)
}

#[test]
fn records_are_reported_once_and_before_their_acknowledgement() {
    simulate("sync", |rig| async move {
        let (listener, handle) = listen(&rig.partition);
        rig.partition.produce(produce(3)).await.result.unwrap();
        assert_eq!(listener.changes.take(), [Some(produce(3).batches.len())]);
        rig.partition.inner.advance();
        rig.partition.forget_deleted();
        assert_eq!(listener.changes.take(), [None]);
        assert!(!handle.is_open());
    });
}

#[test]
fn a_suspended_listener_hears_nothing_until_it_reads() {
    simulate("sync", |rig| async move {
        let (listener, mut handle) = listen(&rig.partition);
        let (other, _other_handle) = listen(&rig.partition);
        listener.suspends.set(true);
        for _ in 0..2 {
            for _ in 0..3 {
                rig.partition.produce(produce(1)).await.result.unwrap();
            }
            assert_eq!(listener.changes.take().len(), 1);
            assert_eq!(other.changes.take().len(), 3);
            assert!(
                handle
                    .try_read(ReadFrom::Leader, &fetch(0, Duration::ZERO))
                    .is_ready()
            );
        }
    });
}

#[test]
fn a_dropped_handle_leaves_no_listener_behind() {
    simulate("sync", |rig| async move {
        let listening: Vec<_> = (0..5).map(|_| listen(&rig.partition)).collect();
        for (listener, handle) in listening {
            drop(handle);
            assert_eq!(Rc::strong_count(&listener), 1);
        }
    });
}
