//! `--verify`: checks one broker under kills and consumer churn.
//!
//! Every record carries a key and a per-key sequence number. The final log must hold each
//! acknowledged record once, in send order per key. Two groups consume concurrently: one commits
//! after processing (at least once), the other stores offsets with its results (exactly once).
//!
//! | file | holds |
//! |---|---|
//! | `members`, `churn` | consumers and membership changes |
//! | `processed`, `store` | what the two groups have processed |
//! | `report` | the report |

mod churn;
mod members;
mod processed;
mod report;
mod store;

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use corelog_client::Admin;
use corelog_testbed::security::client_config;
use corelog_testbed::{interrupt, leftovers};

use crate::cluster::{Kills, session_settings};
use crate::history::History;
use crate::records::{CATCHING_UP, Run};
use crate::rig::{self, Rig};
use crate::{VerifyPlan, lock, waiting};
use churn::Members;
use members::Group;
use processed::Processed;
use report::VerifyReport;
use store::Store;

/// The group session timeout.
const SESSION: Duration = Duration::from_secs(4);

/// State shared by the members of both groups.
struct Groups {
    run: Arc<Run>,
    processed: Mutex<Processed>,
    store: Mutex<Store>,
}

pub(crate) fn run(plan: &VerifyPlan) -> Result<VerifyReport> {
    let report = rig::run(plan, &session_settings(SESSION), verify);
    if let Some(servers) = &plan.brokers
        && report.is_err()
        && interrupt::requested()
    {
        // A topic that stays is named at the exit.
        let _deleted = rig::runtime(plan)?.block_on(delete_topic(servers, &plan.topic));
    }
    report
}

async fn verify(rig: &Rig<'_>) -> Result<VerifyReport> {
    let (plan, partitions) = (rig.plan, usize::try_from(rig.plan.partitions)?);
    let run = Run::start(rig, History::keyed(partitions, plan.keys), &[]).await?;
    let groups = Arc::new(Groups {
        run: Arc::clone(&run),
        processed: Mutex::new(Processed::new(partitions)),
        store: Mutex::new(Store::new(partitions, plan.keys)),
    });
    let mut members = Group::ALL.map(|group| Members::new(&groups, group));
    let churning = async { Ok(churn::run(&run, &mut members).await) };
    let (ends, churn) = tokio::try_join!(run.load(rig), churning)?;

    let began = Instant::now();
    waiting::until(CATCHING_UP, || {
        lock(&groups.processed).through() == ends && lock(&groups.store).all_next() == ends
    })
    .await;
    let catching_up = began.elapsed();
    for of_group in members {
        of_group.end().await?;
    }
    let records = run.read_log(&ends).await?;
    match &rig.cluster {
        Some(cluster) => cluster.stop_one().await?,
        None => delete_topic(&rig.servers, &plan.topic).await?,
    }
    let verdict = run.history().evaluate();
    let (processing, processed_again) = lock(&groups.processed).finish(&ends);
    let (storing, refused_by_store) = lock(&groups.store).finish(&ends);
    let (mut faults, counts) = (run.faults().clone(), run.counts());
    for of_part in [verdict.faults, processing, storing] {
        faults.add(of_part);
    }
    Ok(VerifyReport {
        version: env!("CARGO_PKG_VERSION"),
        seed: plan.seed,
        record_bytes: plan.record_size,
        partitions: plan.partitions,
        producers: plan.producers,
        keys: plan.keys,
        group: plan.group,
        records,
        acknowledged: verdict.acknowledged,
        records_per_s: verdict.acknowledged as f64 / counts.load_time.as_secs_f64(),
        retries: counts.retries,
        kills: rig.cluster.as_ref().map(Kills::of).unwrap_or_default(),
        churn,
        rebalances: counts.rebalances,
        consumer_errors: counts.errors.values().sum(),
        commits_refused: counts.commits_refused,
        processed_again,
        refused_by_store,
        catching_up_s: catching_up.as_secs_f64(),
        elapsed_s: rig.epoch.elapsed().as_secs_f64(),
        faults,
    })
}

async fn delete_topic(servers: &str, topic: &str) -> Result<()> {
    let admin = Admin::new(&client_config(servers)).await;
    let admin = admin.context("cannot reach the brokers")?;
    let deleted = corelog_testbed::topics::delete(&admin, topic).await;
    deleted.context("cannot delete the topic")?;
    leftovers::remove(servers, topic);
    Ok(())
}
