//! Scenarios in which exact clones of a cluster start, and use the original's object store.

use std::rc::Rc;

use corelog_protocol::native::TopicSelector;
use corelog_protocol::{LeaderEpoch, Offset};
use corelog_remote::ObjectName;
use corelog_runtime::{Task, spawn};
use futures_util::future::{join, join_all};

use super::super::clients::unchecked;
use super::super::random::{draw, once_in, pause, pick};
use super::site::{DROPS_LOCAL, KEEPS_LOCAL, Site};
use super::verify::TAKEOVER;
use super::{TOPIC, calls};

/// Backups of any moment are tried out while production runs. Whatever is done to them, production
/// keeps its lease and its records.
pub(super) async fn beside_production(production: &Rc<Site>) {
    let early = async {
        pause(0..pick(&[5, 50, 300])).await;
        once_in(3).then(|| production.copy())
    };
    let (producer, early) = join(production.begin(any_local_retention()), early).await;
    let mut copies = Vec::from_iter(early);
    if copies.is_empty() || once_in(4) {
        copies.push(production.copy());
    }
    let _forbidden = forbid_changes(production, &copies);
    let tried = copies.iter().map(|copy| async move {
        pause(0..pick(&[1, 500])).await;
        copy.start().await;
        if once_in(4) {
            pause(300..600).await;
            damage_lease(production);
        }
        do_anything(copy, false).await;
        copy.stop().await;
    });
    join_all(tried).await;
    drop(producer);
    production.verify().await;
}

fn damage_lease(site: &Site) {
    site.note("has its lease damaged");
    site.count("damaged leases");
    site.bucket().change_objects(|objects| {
        let leases = objects
            .iter_mut()
            .filter(|(key, _)| key.contains("/lease/"));
        leases.for_each(|(_, bytes)| bytes.truncate(10));
    });
}

/// A fresh copy starts while production is down, so either may get the lease. The other must report
/// that, and only read. If that is production, it can take the lease back.
pub(super) async fn during_restart(production: &Rc<Site>) {
    let producer = production.begin(any_local_retention()).await;
    let earlier = once_in(2).then(|| production.copy());
    pause(0..150).await;
    production.stop().await;
    let is_complete = earlier.is_none();
    let copy = &earlier.unwrap_or_else(|| production.copy());
    production.may_lose_lease.set(true);
    let producers = (producer, copy.keep_producing());
    let started = [production, copy].map(|site| async move {
        pause(0..pick(&[1, 50, 1_000])).await;
        site.start().await;
    });
    join_all(started).await;
    let is_decided = || production.has_lost_lease() || copy.has_lost_lease();
    production
        .until("one cluster to lose the lease", &is_decided)
        .await;
    pause(100..500).await;
    drop(producers);

    let has_copy_won = production.has_lost_lease();
    let (winner, loser, outcome) = match has_copy_won {
        true => (copy, production, "copies that win the lease"),
        false => (production, copy, "copies that lose the lease"),
    };
    winner.note("has the lease");
    winner.count(outcome);
    winner.may_lose_lease.set(false);
    loser.read_all().await;
    // A copy that lacks uploaded records refuses to replace them, so it cannot carry on.
    if has_copy_won && (!is_complete || once_in(2)) {
        copy.stop().await;
        take_over(production).await;
        return production.verify().await;
    }
    let _forbidden = forbid_changes(winner, &[Rc::clone(loser)]);
    loser.may_lack_records.set(true);
    do_anything(loser, false).await;
    loser.stop().await;
    winner.verify().await;
}

/// A copy gets the lease while production is down, and does anything. Production loses nothing if it
/// returns within the hold on deletions, however long the copy runs. Otherwise it reports its losses.
pub(super) async fn with_lease(production: &Rc<Site>) {
    let (is_in_time, hold_ms) = (!once_in(3), 3_000 * production.cluster.plan.nodes as u64);
    if is_in_time {
        production.set_delete_delay(hold_ms).await;
    }
    let producer = production.begin(any_local_retention()).await;
    let earlier = (is_in_time && once_in(3)).then(|| production.copy());
    pause(0..100).await;
    production.stop().await;
    drop(producer);
    let copy = &earlier.unwrap_or_else(|| production.copy());
    production.may_lose_lease.set(true);
    production.may_lack_records.set(!is_in_time);
    let has_won = wins_lease(copy, production).await;
    if is_in_time {
        let returned = async {
            pause(0..500).await;
            production.start().await;
            pause(0..2 * hold_ms).await;
        };
        join(do_anything(copy, has_won), returned).await;
    } else {
        do_anything(copy, has_won).await;
        production.start().await;
    }
    copy.stop().await;
    production.read_available().await;
    if has_won {
        take_over(production).await;
    }
    let topic_file = production.log_prefix().unwrap().topic_file();
    if !is_in_time && !production.bucket().objects().contains_key(&topic_file) {
        production.count("logs deleted by a copy");
        let is_reported = || production.finding("topic.json").is_some();
        return production
            .until("the report of the lost log", &is_reported)
            .await;
    }
    if production.until_gaps_are_closed_or_reported().await {
        production.delete_up_to_last_gap().await;
    }
    production.verify().await;
}

/// Starts `copy` while `production` is down.
async fn wins_lease(copy: &Site, production: &Site) -> bool {
    let lease_of = |site: &Site| site.image().unwrap().remote.lease().clone();
    let old = lease_of(production).renewals;
    copy.start().await;
    let is_new = |holder| old.iter().all(|it| it.holder != holder);
    let is_decided =
        || copy.has_lost_lease() || lease_of(copy).confirmed_holder.is_some_and(is_new);
    copy.until("the end of its watch", &is_decided).await;
    !copy.has_lost_lease()
}

/// A copy with the lease has uploaded the first record of an object that production has recorded, in
/// a higher epoch. The takeover must remove that upload.
pub(super) async fn overlap_recorded(production: &Rc<Site>) {
    let producer = production.begin(any_local_retention()).await;
    let id = pick(&production.partitions());
    let first_end = |it: &ObjectName| Offset::new(it.base_offset.get() + 1);
    let longer = || {
        let mut names = production.objects(id).into_iter();
        names.find(|it| {
            first_end(it) < it.end_offset && it.end_offset <= production.recorded(id).end
        })
    };
    production
        .until("an object with several records", &|| longer().is_some())
        .await;
    drop(producer);
    production.stop().await;
    production.may_lose_lease.set(true);
    let copy = production.copy();
    let has_won = wins_lease(&copy, production).await;
    copy.stop().await;
    if let Some(mut name) = longer().filter(|_| has_won) {
        name.end_offset = first_end(&name);
        name.leader_epoch = LeaderEpoch::new(name.leader_epoch.get() + 1);
        let key = production.log_prefix().unwrap().object(id.1, &name);
        production
            .bucket()
            .change_objects(|it| drop(it.insert(key, "other records".into())));
        production.count("overlapping objects");
    }
    production.start().await;
    if has_won {
        take_over(production).await;
    }
    production.verify().await;
}

/// The operator returns to an older backup, or forks it onto a copy of the bucket. Meanwhile
/// production has uploaded other records at the same offsets, merged objects, and perhaps deleted some.
pub(super) async fn take_over_or_fork(production: &Rc<Site>) {
    let producer = production.begin(any_local_retention()).await;
    let copy = production.copy();
    pause(400..900).await;
    let has_deleted = once_in(3);
    if has_deleted {
        production.delete_some_records().await;
        pause(0..200).await;
    }
    copy.may_lack_records.set(has_deleted);
    drop(producer);
    let is_fork = once_in(3);
    if !is_fork {
        production.stop().await;
        production.may_lack_records.set(true);
    }
    copy.start().await;
    let producer = copy.keep_producing();
    copy.until("the report of the lease", &|| copy.has_lost_lease())
        .await;
    copy.read_available().await;
    if is_fork {
        copy.move_to(production.copy_bucket()).await;
        production.verify().await;
        production.stop().await;
    }
    take_over(&copy).await;
    copy.count(if is_fork { "forks" } else { "takeovers" });
    if copy.until_gaps_are_closed_or_reported().await {
        copy.delete_up_to_last_gap().await;
    }
    drop(producer);
    copy.verify().await;
}

/// A fork's objects and start markers appear in production's bucket, as they would if a copy knew no
/// lease. Production may stop uploading and serving, but must have all records once they are removed.
pub(super) async fn mix_objects(production: &Rc<Site>) {
    drop(production.begin(any_local_retention()).await);
    // Otherwise the fork would upload some of production's own records, which may replace them.
    production.upload_all().await;
    let (copy, bucket) = (production.copy(), production.copy_bucket());
    let producer = production.keep_producing();
    let shared = bucket.objects();
    pause(0..600).await;
    drop(producer);
    copy.move_to(bucket).await;
    let producer = copy.keep_producing();
    copy.until_next_upload().await;
    if once_in(2) {
        copy.delete_some_records().await;
    }
    pause(0..400).await;
    drop(producer);
    copy.stop().await;

    let (mut foreign, own) = (copy.bucket().objects(), production.bucket().objects());
    let log = production.log_prefix().unwrap();
    // A merge of shared records may have the same name in both buckets, so it is not foreign.
    let epoch_of = |key: &String| Some(log.parse_object(key, 0)?.1.name.leader_epoch);
    let last_epoch = shared.keys().chain(own.keys()).filter_map(epoch_of).max();
    foreign.retain(|key, _| epoch_of(key) > last_epoch || log.parse_start_marker(key).is_some());
    production.note(format_args!(
        "gets {:?} while {}",
        foreign.keys(),
        production.describe()
    ));
    production.count("foreign objects");
    production
        .bucket()
        .change_objects(|it| it.extend(foreign.clone()));
    let producer = production.keep_producing();
    if once_in(2) {
        production.restart().await;
    }
    pause(500..1_500).await;
    production.read_available().await;
    drop(producer);
    production.note(format_args!(
        "has them removed while {}",
        production.describe()
    ));
    production
        .bucket()
        .change_objects(|it| it.retain(|key, _| !foreign.contains_key(key)));
    production.verify().await;
}

/// Does what `/health` says. The other cluster must have stopped using the store.
async fn take_over(site: &Site) {
    site.until("the report of the lease", &|| site.has_lost_lease())
        .await;
    let mut client = site.client();
    let taken = async {
        while let Some(finding) = site.finding(TAKEOVER) {
            let (_, rest) = finding.split_once(&format!("{TAKEOVER}=")).unwrap();
            let (code, _) = rest.split_once('`').unwrap();
            site.note(format_args!("takes over with {code}"));
            unchecked::configure_cluster(&mut client, TAKEOVER, code).await;
            pause(200..400).await;
        }
    };
    site.within("the takeover", Box::pin(taken)).await;
}

/// Uses a cluster as somebody would who thinks that it is a mere test.
async fn do_anything(site: &Rc<Site>, has_lease: bool) {
    let count_deletion = |what| match has_lease {
        true => site.count("deletions of a copy with the lease"),
        false => site.count(what),
    };
    for _ in 0..draw(2..5) {
        if site.partitions().is_empty() {
            site.create_topic(1, DROPS_LOCAL).await;
        }
        let (mut client, id) = (site.client(), pick(&site.partitions()));
        if site.produce(&mut client, id).await && !has_lease {
            site.count("records produced without the lease");
        }
        match draw(0..8) {
            0 => {
                site.delete_some_records().await;
                count_deletion("records deleted without the lease");
            }
            1 => {
                for id in site.partitions() {
                    site.ledger(id).deletable_below = Offset::new(i64::MAX);
                }
                site.configure(&[DROPS_LOCAL, ("retention.ms", "1")]).await;
                count_deletion("retention lowered without the lease");
            }
            2 => {
                site.note("deletes the topic");
                let deleted = async {
                    while !site.partitions().is_empty() {
                        unchecked::delete_topic(&mut client, 1, TopicSelector::Name(TOPIC.into()))
                            .await;
                    }
                };
                site.within("the deletion of the topic", Box::pin(deleted))
                    .await;
                count_deletion("topics deleted without the lease");
            }
            3 => {
                let off = [
                    ("remote.storage.enable", "false"),
                    ("remote.log.delete.on.disable", "true"),
                ];
                site.configure(&off).await;
                count_deletion("tiering switched off without the lease");
            }
            4 => site.restart().await,
            _ => site.read_available().await,
        }
        pause(0..300).await;
    }
    // In some runs this outlasts the time for which a cluster watches the lease after its start.
    pause(100..pick(&[300, 1_000])).await;
}

/// Until the task is dropped, the run fails if one of `others` changes `holder`'s log or backups.
fn forbid_changes(holder: &Rc<Site>, others: &[Rc<Site>]) -> Task<()> {
    let machines = others.iter().flat_map(|it| it.addresses()).collect();
    let (holder, log) = (Rc::clone(holder), holder.log_prefix().unwrap());
    let cluster = holder.cluster_prefix();
    let prefixes = vec![
        log.as_str().to_owned(),
        cluster.snapshots(),
        cluster.groups(),
    ];
    spawn(async move {
        let key = calls::next_change(holder.bucket(), prefixes, machines).await;
        holder.check(Err(format!(
            "has {key} changed by a cluster without the lease"
        )));
    })
}

fn any_local_retention() -> (&'static str, &'static str) {
    pick(&[KEEPS_LOCAL, DROPS_LOCAL])
}
