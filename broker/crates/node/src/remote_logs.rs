//! Runs the controller's work in the object store, on the metadata thread of whichever node is the
//! active controller. The other nodes only track whether this cluster may write there.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use corelog_controller::Controller;
use corelog_metadata::StoreLease;
use corelog_metadata::command::{Command, RemoteLogStep};
use corelog_runtime::{sleep, timeout};
use corelog_tiering::{LeaseKeeper, RemoteLogKeeper, RemoteStore, SnapshotWriter};
use futures_util::future::{LocalBoxFuture, join4};
use futures_util::{FutureExt, TryFutureExt};

const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Runs until it is dropped.
pub fn keep_remote_logs(
    controller: Controller,
    store: Arc<RemoteStore>,
) -> LocalBoxFuture<'static, ()> {
    Box::pin(async move {
        let (controller, store) = (&controller, &*store);
        join4(
            Box::pin(keep_lease(controller, store)),
            create(controller, store),
            empty(controller, store),
            write_snapshots(controller, store),
        )
        .await;
    })
}

async fn keep_lease(controller: &Controller, store: &RemoteStore) {
    let catch_up = || {
        let latest = controller.latest_image();
        latest.map_err(|error| error.to_string()).boxed_local()
    };
    controller
        .until(|image| store.supports_lease(image) || store.is_below_lease_level(image))
        .await;
    while !store.supports_lease(&controller.image()) {
        let pause = LeaseKeeper::check_level(store, &catch_up).await;
        let _ = timeout(pause, controller.until(|image| store.supports_lease(image))).await;
    }
    while catch_up().await.is_err() {
        sleep(RETRY_PAUSE).await;
    }
    let mut keeper = LeaseKeeper::new(store, &controller.image(), &catch_up);
    let record = async |lease| record_lease(controller, lease).await;
    loop {
        let image = controller.image();
        if !store.needs_lease(&image) {
            keeper.rest();
            drop(image);
            controller.until(|image| store.needs_lease(image)).await;
        } else if controller.is_active() {
            sleep(keeper.keep(&image, &record).await).await;
        } else {
            let (pause, revision) = (keeper.follow(&image).await, image.remote.lease().revision);
            let has_news = controller
                .until(|image| image.remote.lease().revision != revision || controller.is_active());
            let _ = timeout(pause, has_news).await;
        }
    }
}

async fn record_lease(controller: &Controller, lease: StoreLease) -> Result<(), String> {
    let executed = controller.execute_standalone(Command::RecordStoreLease(lease.clone()));
    executed.await.map_err(|error| error.to_string())?;
    match *controller.image().remote.lease() == lease {
        true => Ok(()),
        false => Err(
            "another controller has changed the object store's lease (the record of which cluster \
             may write there)"
                .to_owned(),
        ),
    }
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
    let mut last_takeover = None;
    loop {
        let image = controller.image();
        let takeover = image.remote.lease().taken_over_epoch;
        if std::mem::replace(&mut last_takeover, takeover) != takeover {
            // The other cluster may have replaced the files.
            writer.rest();
        }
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
            let is_outdated = controller.until(|now| SnapshotWriter::is_outdated(&image, now));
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
