//! The cluster at one moment, with the rates since the previous sample.
//!
//! What no broker has reported is `None`, never zero. Only the topics are required: every other
//! part fails alone, as it does when the user lacks a right.

pub mod groups;
pub mod reassignments;
pub mod shards;
pub mod stall;
pub mod topics;
pub mod transactions;
pub mod trend;

use std::time::{Duration, Instant};

use corelog_client::{Admin, AdminError, BrokerId, ErrorCode, Replicas, RequestError};
use futures_util::future::LocalBoxFuture;

use super::error::ApiError;
use super::history::{Figure, Point, Subject};
use crate::args::Global;
use crate::cluster::describe::{Broker, Overview, State, views};
use crate::mirror::STATE_TOPIC;
use crate::mirror::watch::Snapshot;
use crate::replicas::balance;
use groups::Groups;
use reassignments::Reassignments;
use shards::Shards;
use topics::Topics;
use transactions::Transactions;

pub struct Sample {
    /// Milliseconds since 1970.
    pub at: i64,
    instant: Instant,
    /// How long the live brokers took to respond.
    pub duration: Duration,
    pub replicas: Replicas,
    pub topics: Topics,
    pub reassignments: Reassignments,
    pub groups: Groups,
    pub cluster: Result<Overview, ApiError>,
    pub shards: Result<Shards, ApiError>,
    pub transactions: Transactions,
    /// `None` unless the user may see the state of a `corelog mirror run`.
    pub mirrors: Option<Snapshot>,
    mirrors_error: Option<ApiError>,
}

pub fn now() -> i64 {
    jiff::Timestamp::now().as_millisecond()
}

impl Sample {
    /// Replaces `admin` if its broker has no controller and another broker has one.
    pub fn take<'a>(
        admin: &'a mut Admin,
        global: &'a Global,
        previous: Option<&'a Self>,
        interval: Duration,
    ) -> LocalBoxFuture<'a, Result<Self, AdminError>> {
        Box::pin(async move {
            let sample = Self::take_through(admin, global, previous, interval).await?;
            if sample
                .cluster
                .as_ref()
                .is_ok_and(|it| it.controller.is_none())
                && let Ok(status) = admin.cluster_status().await
                && let Some(informed) = views::connect_to_informed(global, &status).await
            {
                *admin = super::with_call_timeout(&informed, global);
                return Self::take_through(admin, global, previous, interval).await;
            }
            Ok(sample)
        })
    }

    async fn take_through(
        admin: &Admin,
        global: &Global,
        previous: Option<&Self>,
        interval: Duration,
    ) -> Result<Self, AdminError> {
        // Taken first: healthy brokers respond at once, however long a silent one delays the round.
        let (at, instant) = (now(), Instant::now());
        let seconds = previous.map_or(0.0, |it| (instant - it.instant).as_secs_f64());
        let (replicas, remote, cluster, shards, groups, transactions) = tokio::join!(
            admin.describe_replica_logs(None),
            admin.describe_remote_logs(&[]),
            async {
                tokio::try_join!(
                    admin.cluster_status(),
                    admin.answering_brokers(),
                    balance(admin)
                )
            },
            admin.describe_shards(),
            groups::fetch(admin, previous.map(|it| &it.groups), interval),
            transactions::fetch(admin, previous.map(|it| &it.transactions)),
        );
        let replicas = replicas?;
        let duration = instant.elapsed();
        let disconnected = match &cluster {
            Ok((status, ..)) => views::disconnected(global, status).await,
            Err(_) => Vec::new(),
        };
        let mut topics = topics::of(&replicas, previous.map(|it| &it.topics), seconds);
        let names = Vec::from_iter(replicas.topics.iter().map(|it| it.name.as_str()));
        let remote = match remote {
            // Without Describe on the cluster, a user must name the topics.
            Err(AdminError::Request(RequestError::Broker {
                code: ErrorCode::ClusterAuthorizationFailed,
                ..
            })) if !names.is_empty() => admin.describe_remote_logs(&names).await,
            remote => remote,
        };
        // An older broker has no tiered topics.
        topics::add_tiers(&mut topics, remote.iter().flat_map(|it| &it.topics));
        let mut cluster = cluster.map(|(status, answering, balance)| {
            let mut overview = Overview::of_replicas(status, &answering, disconnected, &replicas);
            overview.add_balance(balance);
            overview
        });
        if let Ok(overview) = &mut cluster {
            overview.ask_nodes(admin).await;
        }
        let previous_mirrors = previous.and_then(|it| it.mirrors.as_ref());
        let mirrors = match names.contains(&STATE_TOPIC) {
            true => Snapshot::take(admin, previous_mirrors).await.map(Some),
            false => Ok(None),
        };
        let (mirrors, mirrors_error) = match mirrors {
            Ok(mirrors) => (mirrors, None),
            Err(error) => (None, Some(error.into())),
        };
        let previous_shards = previous.and_then(|it| it.shards.as_ref().ok());
        Ok(Self {
            at,
            instant,
            duration,
            reassignments: reassignments::of(&replicas, previous.map(|it| &it.reassignments), at),
            groups: groups.with_lag(&topics, at),
            cluster: cluster.map_err(ApiError::from),
            shards: shards
                .map_err(ApiError::from)
                .and_then(|it| shards::of(it, previous_shards, seconds)),
            transactions,
            mirrors,
            mirrors_error,
            topics,
            replicas,
        })
    }

    /// Whether the topic is a read-only mirror.
    pub fn is_mirror(&self, topic: &str) -> bool {
        let mut mirrors = self.mirrors.iter().flat_map(|it| &it.mirrors);
        mirrors.any(|it| it.promoted_epoch.is_none() && it.name == topic)
    }

    /// False while any broker is silent, because the listings ask all of them.
    pub(super) fn has_all_coordinators(&self) -> bool {
        self.groups.error.is_none() && self.transactions.error.is_none()
    }

    /// The parts that have failed.
    pub fn unavailable(&self) -> impl Iterator<Item = (&'static str, &ApiError)> {
        let errors = [
            ("brokers", self.cluster.as_ref().err()),
            ("groups", self.groups.error.as_ref()),
            ("transactions", self.transactions.error.as_ref()),
            ("shards", self.shards.as_ref().err()),
            ("mirrors", self.mirrors_error.as_ref()),
        ];
        errors
            .into_iter()
            .filter_map(|(part, error)| Some((part, error?)))
    }

    pub fn brokers(&self) -> impl Iterator<Item = &Broker> {
        self.cluster.iter().flat_map(|it| &it.brokers)
    }

    /// Records per second into all topics except the internal ones.
    pub fn rate(&self) -> Option<f64> {
        topics::total_rate(self.external_partitions())
    }

    /// The part of [`rate`](Self::rate) that a broker leads.
    pub fn rate_of(&self, broker: &Broker) -> Option<f64> {
        let leader = Some(BrokerId::new(broker.id));
        let led = self.external_partitions().filter(|it| it.leader == leader);
        topics::total_rate(led).filter(|_| broker.state == State::Live)
    }

    fn external_partitions(&self) -> impl Iterator<Item = &topics::Partition> {
        let external = self.topics.values().filter(|it| !it.internal);
        external.flat_map(|it| &it.partitions)
    }

    /// What the history keeps of this sample.
    pub(super) fn points(&self) -> Vec<Point> {
        let float = |value: Option<u64>| value.map(|it| it as f64);
        let mut points = vec![(Subject::Cluster, vec![(Figure::Rate, self.rate())])];
        for broker in self.brokers() {
            let figures = vec![
                (Figure::Rate, self.rate_of(broker)),
                (Figure::DiskUsedBytes, disk_of(broker).map(|it| it.used)),
                (Figure::LagRecords, float(broker.copies.lag_records)),
            ];
            points.push((Subject::Broker(BrokerId::new(broker.id)), figures));
        }
        for (&(broker, id), shard) in self.shards.iter().flatten() {
            if let Ok(shard) = shard {
                points.push((Subject::Shard(broker, id), shard.figures()));
            }
        }
        for (name, topic) in &self.topics {
            let figures = vec![
                (Figure::Rate, topic.rate),
                (Figure::SizeBytes, float(topic.size_bytes)),
            ];
            points.push((Subject::Topic(name.clone()), figures));
        }
        for (name, group) in &self.groups.by_name {
            let figures = vec![(Figure::Lag, float(group.lag))];
            points.push((Subject::Group(name.clone()), figures));
        }
        points
    }
}

/// In bytes.
#[derive(Clone, Copy)]
pub struct DiskUsage {
    pub used: f64,
    /// Without the reserved blocks, so that the used share is that of `df`.
    pub total: f64,
}

impl DiskUsage {
    /// Rounded up, as by `df`.
    pub fn percent(self) -> f64 {
        (self.used * 100.0 / self.total).ceil()
    }
}

pub fn disk_of(broker: &Broker) -> Option<DiskUsage> {
    let used = broker.copies.disk_used_bytes? as f64;
    let total = used + broker.copies.disk_free_bytes? as f64;
    (total > 0.0).then_some(DiskUsage { used, total })
}
