//! The cluster size and fault schedule of a verification.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde::Serialize;

use super::tiered;
use crate::{Options, VerifyPlan};

/// A kind of injected fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Disturbance {
    Kill,
    Pause,
    Cut,
    Stall,
    Fill,
    Restart,
    Drain,
    Damage,
    RollBack,
    PauseStore,
}

impl Disturbance {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill",
            Self::Pause => "pause",
            Self::Cut => "cut",
            Self::Stall => "stall",
            Self::Fill => "fill",
            Self::Restart => "restart",
            Self::Drain => "drain",
            Self::Damage => "damage",
            Self::RollBack => "roll-back",
            Self::PauseStore => "pause-store",
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct ClusterPlan {
    pub(crate) brokers: usize,
    /// Each fault kind with its interval.
    pub(super) disturbances: Vec<(Disturbance, Duration)>,
    /// The cores to divide among the brokers.
    pub(super) cores: Vec<usize>,
    /// The S3 server's program, if the topic is tiered.
    pub(super) weed: Option<PathBuf>,
}

impl ClusterPlan {
    pub(crate) fn new(options: &Options, available_cores: &[usize]) -> Result<Option<Self>> {
        let of_cluster = &options.of_cluster;
        let Some(brokers) = of_cluster.cluster else {
            return Ok(None);
        };
        let asked = [
            (Disturbance::Kill, options.kill_every),
            (Disturbance::Pause, of_cluster.pause_every),
            (Disturbance::Cut, of_cluster.cut_every),
            (Disturbance::Stall, of_cluster.stall_every),
            (Disturbance::Fill, of_cluster.fill_every),
            (Disturbance::Restart, of_cluster.restart_every),
            (Disturbance::Drain, of_cluster.drain_every),
            (Disturbance::Damage, of_cluster.damage_every),
            (Disturbance::RollBack, of_cluster.roll_back_every),
            (Disturbance::PauseStore, of_cluster.pause_store_every),
        ];
        let mut disturbances = Vec::new();
        for (disturbance, every) in asked {
            let Some(every) = every else { continue };
            ensure!(
                every <= options.duration_s,
                "--{}-every {every} is more than --duration {}: the fault would never be injected",
                disturbance.name(),
                options.duration_s
            );
            disturbances.push((disturbance, Duration::from_secs(every)));
        }
        let weed = || tiered::find_weed(of_cluster.weed.as_deref());
        Ok(Some(Self {
            brokers: brokers.into(),
            disturbances,
            cores: available_cores.to_vec(),
            weed: of_cluster.tiered.then(weed).transpose()?,
        }))
    }

    /// The broker of a run without `--cluster`.
    pub(crate) fn of_one(plan: &VerifyPlan) -> Self {
        Self {
            brokers: 1,
            disturbances: Vec::from_iter(plan.kill_every.map(|it| (Disturbance::Kill, it))),
            cores: plan.cores.broker.clone(),
            weed: None,
        }
    }

    pub(crate) fn is_tiered(&self) -> bool {
        self.weed.is_some()
    }

    /// Whether there are only restarts and drains, which must cause no client errors.
    pub(crate) fn is_gentle(&self) -> bool {
        let mut kinds = self.disturbances.iter();
        kinds.all(|(it, _)| matches!(it, Disturbance::Restart | Disturbance::Drain))
    }

    pub(super) fn needs_disks(&self) -> bool {
        let mut kinds = self.disturbances.iter();
        kinds.any(|(it, _)| matches!(it, Disturbance::Stall | Disturbance::Fill))
    }
}
