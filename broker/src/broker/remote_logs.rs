//! Runs the controller's work in the object store, on the metadata thread of whichever node is the
//! active controller.

use std::cell::RefCell;
use std::sync::Arc;

use corelog_controller::Controller;
use corelog_metadata::command::{Command, RemoteLogStep};
use corelog_runtime::{sleep, timeout};
use corelog_tiering::{RemoteLogKeeper, RemoteStore, SnapshotWriter};
use futures_util::future::join3;

/// Runs until it is dropped.
pub(super) async fn keep_remote_logs(controller: Controller, store: Arc<RemoteStore>) {
    let (controller, store) = (&controller, &*store);
    join3(
        create(controller, store),
        empty(controller, store),
        write_snapshots(controller, store),
    )
    .await;
}

async fn create(controller: &Controller, store: &RemoteStore) {
    let mut keeper = RemoteLogKeeper::new(store);
    loop {
        if keeper.awaiting_log_id(&controller.image()).is_empty() {
            keeper.rest();
            let keeper = RefCell::new(&mut keeper);
            let awaiting = || keeper.borrow_mut().awaiting_log_id(&controller.image());
            controller.until(|_| !awaiting().is_empty()).await;
        }
        let (steps, pause) = match controller.is_active() {
            true => keeper.create(&controller.image()).await,
            false => (Vec::new(), keeper.rest()),
        };
        if !record(controller, steps).await {
            sleep(pause).await;
        }
    }
}

async fn empty(controller: &Controller, store: &RemoteStore) {
    let mut keeper = RemoteLogKeeper::new(store);
    loop {
        if controller.image().remote.dropped().len() == 0 {
            keeper.rest();
            (controller.until(|image| image.remote.dropped().len() > 0)).await;
        }
        let (steps, pause) = match controller.is_active() {
            true => keeper.empty(&controller.image()).await,
            false => (Vec::new(), keeper.rest()),
        };
        if !record(controller, steps).await {
            sleep(pause).await;
        }
    }
}

async fn write_snapshots(controller: &Controller, store: &RemoteStore) {
    let mut writer = SnapshotWriter::new(store);
    loop {
        let image = controller.image();
        if !SnapshotWriter::is_needed(&image) {
            writer.rest();
            drop(image);
            controller.until(SnapshotWriter::is_needed).await;
            continue;
        }
        if !controller.is_active() {
            writer.rest();
        } else if let Err(pause) = writer.write(&image).await {
            sleep(pause).await;
        } else {
            let (written, epoch) = (image.remote.clone(), image.epoch);
            drop(image);
            let is_outdated = controller.until(|image| {
                image.epoch != epoch || !image.remote.logs_differing_from(&written).is_empty()
            });
            let _ = timeout(writer.longest_interval(), is_outdated).await;
        }
        sleep(writer.shortest_interval()).await;
    }
}

/// Returns whether the metadata has changed. Steps that are not recorded are repeated.
async fn record(controller: &Controller, steps: Vec<RemoteLogStep>) -> bool {
    let before = controller.image().offset;
    !steps.is_empty()
        && (controller
            .execute(Command::RecordRemoteLogs { steps })
            .await)
            .is_ok()
        && controller.image().offset > before
}
