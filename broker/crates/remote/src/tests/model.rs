//! The rule of which objects count, against a model. Leaders put, record, sweep and are deposed in
//! any order; puts and deletes take effect late. Elections are unclean: each leader has other
//! records beyond the recorded end. Every recorded offset must be served from the epoch that
//! recorded it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use corelog_protocol::{LeaderEpoch, Offset};
use corelog_runtime::testing::seeds;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::{object, offsets};
use crate::canary::Canary;
use crate::{ObjectList, ObjectName, RemoteObject};

#[test]
fn recorded_offsets_are_served_from_their_epoch_and_all_else_is_swept() {
    for seed in seeds(200) {
        assert_eq!(run(seed), Ok(()));
    }
}

/// The listing misses the object that voids the upload.
#[test]
fn an_overtaken_upload_does_not_pass_for_a_merged_object() {
    let listed = [(5..8, 0), (8..11, 0), (7..12, 0), (12..16, 1)];
    let listed = listed.map(|(offsets, epoch)| object(offsets, epoch, 0));
    let list = ObjectList::recorded(listed.to_vec(), offsets(7..16));
    let deleted = list.deletable(&listed, offsets(7..16), LeaderEpoch::new(1));
    assert_eq!(deleted, []);
}

#[test]
#[cfg(debug_assertions)]
fn the_canary_is_caught() {
    Canary::LowerEpochWins.assert_is_caught(20, run, |it| it.contains("is served from"));
}

struct Model {
    random: StdRng,
    bucket: BTreeSet<RemoteObject>,
    puts: Vec<RemoteObject>,
    deletes: Vec<ObjectName>,
    recorded: Range<i64>,
    /// The epoch that recorded each offset.
    truth: BTreeMap<i64, i32>,
    /// By epoch. The last is in office, and the others do not know.
    leaders: Vec<Leader>,
}

struct Leader {
    /// As it last saw them.
    recorded: Range<i64>,
    next_base: i64,
    /// Its puts that have succeeded.
    stored: Vec<RemoteObject>,
    /// Listed at the election, and kept up with its own puts alone.
    list: ObjectList,
}

fn run(seed: u64) -> Result<(), String> {
    let mut model = Model {
        random: StdRng::seed_from_u64(seed),
        bucket: BTreeSet::new(),
        puts: Vec::new(),
        deletes: Vec::new(),
        recorded: 0..0,
        truth: BTreeMap::new(),
        leaders: Vec::new(),
    };
    model.elect();
    for _ in 0..150 {
        model.step();
        model.check()?;
    }
    model.settle()
}

impl Model {
    fn step(&mut self) {
        let current = self.leaders.len() - 1;
        let any = self.random.random_range(0..=current);
        let epoch = if self.random.random_bool(0.7) {
            current
        } else {
            any
        };
        match self.random.random_range(0..20) {
            0 => self.elect(),
            1..=5 => self.begin_put(epoch),
            6..=11 if !self.puts.is_empty() => self.finish_put(),
            12..=14 => self.record(),
            15 => self.move_start(),
            16 => self.sweep(epoch),
            _ if !self.deletes.is_empty() => {
                let index = self.random.random_range(0..self.deletes.len());
                let name = self.deletes.swap_remove(index);
                self.bucket.retain(|it| it.name != name);
            }
            _ => {}
        }
    }

    fn listing(&self) -> Vec<RemoteObject> {
        self.bucket.iter().copied().collect()
    }

    fn list(&self) -> ObjectList {
        ObjectList::recorded(self.listing(), offsets(self.recorded.clone()))
    }

    fn deletable(&self, listed: &[RemoteObject], epoch: usize) -> Vec<ObjectName> {
        let recorded = offsets(self.leaders[epoch].recorded.clone());
        // As a leader does, it compares each epoch's last recorded object with its log's epochs.
        let disagrees = |RemoteObject { name, .. }: &&RemoteObject| {
            let last = Offset::new(name.end_offset.get() - 1);
            recorded.contains(&last) && self.truth[&last.get()] != name.leader_epoch.get()
        };
        let mut accepted = listed.to_vec();
        let list = loop {
            let list = ObjectList::recorded(accepted.clone(), recorded.clone());
            let objects = &list.objects()[..list.ended_at(recorded.end)];
            let epochs = objects.chunk_by(|a, b| a.name.leader_epoch == b.name.leader_epoch);
            match epochs.filter_map(<[_]>::last).find(disagrees) {
                Some(rejected) => accepted.retain(|it| it != rejected),
                None => break list,
            }
        };
        list.deletable(listed, recorded, LeaderEpoch::new(epoch as i32))
    }

    fn elect(&mut self) {
        self.leaders.push(Leader {
            recorded: self.recorded.clone(),
            next_base: self.recorded.end,
            stored: Vec::new(),
            list: self.list(),
        });
    }

    fn begin_put(&mut self, epoch: usize) {
        let leader = &mut self.leaders[epoch];
        let base = leader.next_base;
        leader.next_base += self.random.random_range(1..6);
        self.puts
            .push(object(base..leader.next_base, epoch as i32, 0));
    }

    fn finish_put(&mut self) {
        let index = self.random.random_range(0..self.puts.len());
        let object = self.puts[index];
        self.bucket.insert(object);
        // Otherwise an earlier try of the same put is still on its way.
        if self.random.random_bool(0.8) {
            self.puts.swap_remove(index);
        }
        let leader = &mut self.leaders[object.name.leader_epoch.get() as usize];
        leader.stored.push(object);
    }

    /// The controller refuses every leader but the last.
    fn record(&mut self) {
        let (epoch, end) = (self.leaders.len() - 1, self.recorded.end);
        let leader = &mut self.leaders[epoch];
        if let Some(next) = leader
            .stored
            .iter()
            .find(|it| it.name.base_offset.get() == end)
        {
            leader.list.push(*next);
            self.recorded.end = next.name.end_offset.get();
            self.truth
                .extend((end..self.recorded.end).map(|offset| (offset, epoch as i32)));
            leader.recorded = self.recorded.clone();
        }
    }

    fn move_start(&mut self) {
        let leader = self.leaders.last_mut().unwrap();
        let start = self.recorded.start + self.random.random_range(0..5);
        if start > self.recorded.end {
            leader.next_base = start;
        }
        self.recorded = start..self.recorded.end.max(start);
        leader.recorded = self.recorded.clone();
        leader.list.remove_before(Offset::new(start));
    }

    /// From a listing that misses some objects.
    fn sweep(&mut self, epoch: usize) {
        let mut listed = self.listing();
        listed.retain(|_| self.random.random_bool(0.9));
        self.deletes.extend(self.deletable(&listed, epoch));
    }

    fn check(&self) -> Result<(), String> {
        let fresh = self.list();
        for list in [&fresh, &self.leaders.last().unwrap().list] {
            for (&offset, &epoch) in self.truth.range(self.recorded.clone()) {
                // A leader lists again when an object is not found, as after a merge.
                let found = match list.containing(Offset::new(offset)) {
                    Some(it) if !self.bucket.contains(it) => fresh.containing(Offset::new(offset)),
                    found => found,
                };
                let is_right = |it: &RemoteObject| {
                    it.name.leader_epoch.get() == epoch && self.bucket.contains(it)
                };
                if !found.is_some_and(is_right) {
                    return Err(format!(
                        "{offset} of epoch {epoch} is served from {found:?}"
                    ));
                }
            }
            let gaps = list.gaps(offsets(self.recorded.clone()));
            if !gaps.is_empty() {
                return Err(format!("{gaps:?} are taken for gaps"));
            }
        }
        Ok(())
    }

    /// A new leader records one object and sweeps. No orphan may be left.
    fn settle(&mut self) -> Result<(), String> {
        self.elect();
        self.begin_put(self.leaders.len() - 1);
        while !self.puts.is_empty() {
            self.finish_put();
        }
        self.record();
        let swept = self.deletable(&self.listing(), self.leaders.len() - 1);
        self.bucket.retain(|it| !swept.contains(&it.name));
        self.check()?;
        let is_needed = |RemoteObject { name, .. }: &RemoteObject| {
            let last = name.end_offset.get() - 1;
            let has = |offset| {
                self.recorded.contains(&offset) && self.truth[&offset] == name.leader_epoch.get()
            };
            // An upload that DeleteRecords overtook stays while it has recorded records.
            has(last) || has(name.base_offset.get().max(self.recorded.start))
        };
        let orphan = self.bucket.iter().find(|it| !is_needed(it));
        orphan.map_or(Ok(()), |it| Err(format!("{} is never deleted", it.name)))
    }
}
