//! Scripted scenarios that reproduce failures of other systems, which random faults would rarely
//! hit.
//!
//! A scenario only drives the cluster: the [model](super::model) does the checking, and the seed
//! still decides the timing. Each must pass as is, and fail with each of its canaries planted.

mod disks;
mod epochs;
mod in_sync;
mod leaders;
mod lying_disks;
mod quorum;
mod stage;
mod standstills;
mod topics;

use std::rc::Rc;

use corelog_replica::partition;
use corelog_runtime::testing::seeds;

pub(super) use self::stage::within;
use super::cluster::Cluster;
use super::plan::Plan;
use super::{catch, story};

/// A scenario must catch its canary within this many seeds.
const SEEDS_OF_A_CANARY: u64 = 20;

/// Declares one test per scenario, from its plan, its canaries, and a fragment of each expected
/// failure message.
macro_rules! scenes {
    ($($file:ident::$scene:ident, $plan:ident: $($module:ident::$canary:ident => $words:literal),+;)+) => {$(
        #[test]
        fn $scene() {
            let scene = async |cluster: &Rc<Cluster>| $file::$scene(cluster).await;
            let play = |seed| story::play(seed, Plan::$plan, scene);
            for seed in seeds(1) {
                play(seed).unwrap_or_else(|fault| panic!("seed {seed}: {fault}"));
            }
            $(catch(
                ($module::canary::plant, $module::canary::Canary::$canary),
                $words,
                SEEDS_OF_A_CANARY,
                play,
            );)+
        }
    )+};
}

scenes! {
    standstills::many_partitions_get_a_record_each, least_memory:
        corelog_log::IdleChunkKept => "stands still";
    standstills::large_batches_come_from_several_leaders, least_memory:
        corelog_log::MemoryTakenInParts => "not in sync";
    standstills::many_producers_send_at_once, least_memory:
        shard::RequestsNotCharged => "memory budget";
    standstills::the_disk_of_a_leader_is_full, progress:
        corelog_controller::DegradedBrokerLeads => "stands still";
    standstills::all_disks_are_full, progress:
        corelog_controller::DegradedSuccessor => "circles";
    standstills::the_controller_cannot_dial_a_broker, progress:
        corelog_controller::StalledMetadataIgnored => "stands still";
    standstills::a_leader_is_cut_off_under_a_patient_producer, progress:
        partition::LeaderNeverDoubts => "stands still";
    standstills::nobody_can_dial_the_controller, progress:
        corelog_controller::UnreachableControllerStays => "stands still";
    in_sync::the_last_replica_loses_power, apart:
        corelog_controller::LostTailStaysInSets => "lacks committed records";
    in_sync::a_lonely_leader_dies, apart:
        partition::MinimumIgnored => "lacks committed records";
    in_sync::a_shrink_is_awaited, apart:
        partition::ShrinkNotAwaited => "lacks committed records";
    in_sync::joining_below_the_minimum, apart:
        partition::JoinBelowHighWatermark => "lacks committed records";
    in_sync::an_offset_is_told_after_its_commit, together:
        partition::AcknowledgedAtOnce => "told before its commit";
    epochs::two_restarts_in_a_row, apart:
        partition::TruncationByHighWatermark => "lacks committed records";
    epochs::three_leaders_in_three_epochs, apart:
        partition::EpochsNotCompared => "in vain for an acknowledgement",
        corelog_log::EpochNotNoted => "has not noted its epoch";
    epochs::a_diverged_follower_acknowledges_nothing, apart:
        partition::DivergedFollowerCounts => "lacks committed records";
    epochs::retries_across_a_failover, apart:
        corelog_log::CopiedProducersNotNoted => "twice",
        corelog_log::ProducersNotCut => "is lost",
        partition::RetryNotAwaited => "told before its commit";
    leaders::a_demoted_coordinator_confirms_nothing, apart:
        partition::WaitersNotRefused => "is lost";
    leaders::a_new_coordinator_knows_the_last_commit, apart:
        corelog_shard::GroupsLoadedShort => "a commit is lost";
    leaders::a_paused_leader_wakes_up, apart:
        partition::LeaderNeverDoubts => "a deposed leader answers";
    leaders::a_leader_hears_late_of_the_next, apart:
        partition::EndNotConfirmed => "an old end is listed";
    leaders::a_coordinator_hears_late_of_the_next, apart:
        partition::NewLeaderNotQuiet => "a commit is lost";
    leaders::a_new_leader_lists_no_old_end, apart:
        partition::EndListedEarly => "an old end is listed";
    leaders::a_slow_start_leads_nothing, apart:
        corelog_shard::LeadsBeforeRegistration => "two leaders of epoch";
    leaders::a_hand_over_loses_nothing, apart:
        partition::SuccessorNotAwaited => "a hand-over loses a record";
    quorum::the_controller_alone, together:
        corelog_controller::OneVoterVouches => "a deposed leader answers";
    quorum::votes_survive_power, together:
        corelog_controller::EntryNotFlushed => "is lost",
        corelog_controller::ImageBeforeFlush => "ahead of its disk";
    quorum::members_change_while_links_break, apart:
        corelog_controller::VoterBeforeCatchUp => "the next leader";
    quorum::an_empty_voter_elects_nobody, apart:
        corelog_controller::NumberUsedAgain => "lacks a committed entry";
    disks::an_empty_disk_under_an_old_name, apart:
        corelog_controller::EmptyDiskStaysInSets => "lacks committed records";
    disks::one_power_cut_and_two_pauses, together:
        partition::CountBeforeDurable => "lacks committed records";
    disks::a_flipped_bit_stays_alone, apart:
        corelog_log::ChecksumNotChecked => "damaged";
    disks::a_disk_that_never_answers, apart:
        corelog_controller::ShardsNotVouchedFor => "the next leader";
    lying_disks::a_bit_flips_in_the_last_write, apart:
        corelog_controller::LogsNotCompared => "lacks committed records";
    lying_disks::all_die_and_one_folder_goes_back, together:
        corelog_controller::LogsNotCompared => "lacks committed records";
    lying_disks::segments_are_lost, apart:
        corelog_log::ManifestNotChecked => "an incomplete replica is in sync";
    lying_disks::a_bit_flips_on_the_leader, apart:
        corelog_log::ReadsNotChecked => "a damaged batch is served";
    lying_disks::a_foreign_batch_lands_on_the_leader, apart:
        corelog_log::FirstCrcNotChecked => "nobody";
    lying_disks::a_sector_of_the_leader_is_unreadable, apart:
        corelog_log::MediaErrorIgnored => "in vain for all records";
    lying_disks::the_metadata_goes_back, apart:
        corelog_controller::OldMetadataTrusted => "lacks committed records";
}

#[test]
fn a_killed_controller_is_replaced_before_its_lease_ends() {
    for seed in seeds(2) {
        story::play(seed, Plan::together, quorum::the_controller_is_killed)
            .unwrap_or_else(|fault| panic!("seed {seed}: {fault}"));
    }
}

#[test]
fn added_partitions_are_confirmed_when_a_slow_broker_has_them() {
    for seed in seeds(2) {
        story::play(
            seed,
            Plan::apart,
            topics::partitions_are_added_beside_a_slow_disk,
        )
        .unwrap_or_else(|fault| panic!("seed {seed}: {fault}"));
    }
}

#[test]
fn a_broker_that_is_behind_does_not_deny_a_new_topic() {
    for seed in seeds(2) {
        story::play(
            seed,
            Plan::apart,
            topics::a_topic_is_created_beside_a_stalled_disk,
        )
        .unwrap_or_else(|fault| panic!("seed {seed}: {fault}"));
    }
}

#[test]
fn a_new_disk_outlives_the_removal_of_the_old_one() {
    for seed in seeds(2) {
        story::play(seed, Plan::apart, disks::a_new_disk_is_down_at_the_removal)
            .unwrap_or_else(|fault| panic!("seed {seed}: {fault}"));
    }
}

#[test]
fn a_voter_notices_at_its_next_write_that_its_metadata_has_disappeared() {
    for seed in seeds(1) {
        story::play(
            seed,
            Plan::one_bad_disk,
            lying_disks::the_metadata_disappears,
        )
        .unwrap_or_else(|fault| panic!("seed {seed}: {fault}"));
    }
}

#[test]
fn a_damaged_format_number_commits_nothing() {
    for seed in seeds(1) {
        story::play(
            seed,
            Plan::apart,
            lying_disks::a_bit_flips_in_the_format_of_a_checkpoint,
        )
        .unwrap_or_else(|fault| panic!("seed {seed}: {fault}"));
    }
}

#[test]
fn a_silent_follower_leaves_the_isr_of_idle_partitions_too() {
    for seed in seeds(1) {
        story::play(
            seed,
            Plan::progress,
            standstills::two_brokers_lose_each_other,
        )
        .unwrap_or_else(|fault| panic!("seed {seed}: {fault}"));
    }
}
