//! The group's assignment, and what follows from it for standbys. Every instance draws the same
//! conclusions from the same description, so they need no leader.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use corelog_client::{GroupMember, TopicPartition};
use corelog_collections::InsertAll;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};

use super::Instance;
use crate::{StreamPartitioner, TaskId};

/// While tasks move.
const MIN_INTERVAL: Duration = Duration::from_millis(100);
const MAX_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct AssignmentWatch {
    pub(crate) latest: watch::Sender<Option<Arc<Assignment>>>,
    /// Asks for the next description of the group before it is due.
    pub(crate) outdated: Notify,
}

pub(crate) struct Assignment {
    pub(crate) asked_at: Instant,
    /// Empty if the group could not be described.
    members: Vec<Member>,
}

struct Member {
    id: String,
    /// It has closed, and its session has not timed out.
    is_away: bool,
    /// Includes the tasks that it has yet to give up.
    assigned: BTreeSet<TaskId>,
    target: BTreeSet<TaskId>,
    /// Those of its instance that have caught up. `None` in a release without standbys.
    standbys: Option<BTreeSet<TaskId>>,
}

/// Runs until the instance has to end.
pub(super) async fn observe(instance: &Instance) -> ! {
    let AssignmentWatch { latest, outdated } = &instance.assignment;
    loop {
        let asked_at = Instant::now();
        let members = describe(instance).await;
        let process = instance.process();
        let local = Vec::from_iter(members.iter().filter(|it| it.process() == process));
        let is_settled = local.len() == instance.settings.threads
            && local.iter().all(|it| it.assigned == it.target);
        latest.send_replace(Some(Arc::new(Assignment { asked_at, members })));
        sleep(MIN_INTERVAL).await;
        if is_settled {
            timeout(MAX_INTERVAL, outdated.notified()).await.ok();
        }
    }
}

async fn describe(instance: &Instance) -> Vec<Member> {
    let application = instance.settings.application_id();
    let Ok(described) = instance.admin.group_standbys(application).await else {
        return Vec::new();
    };
    let members = described.group.members.iter();
    let members =
        members.map(|it| Member::new(instance, it, described.standbys.get(&it.member_id)));
    members.collect()
}

impl Assignment {
    /// Whether an instance that does not run a task should have a standby of it.
    pub(crate) fn wants_standby(&self, task: TaskId, process: &str, replicas: usize) -> bool {
        self.target_of(task).is_some_and(|owner| {
            owner.process() == process || self.replicas(task, owner, replicas).contains(&process)
        })
    }

    pub(crate) fn is_assigned_to(&self, task: TaskId, process: &str) -> bool {
        let mut members = self.members.iter();
        members.any(|it| it.assigned.contains(&task) && it.process() == process)
    }

    /// Whether the task runs where it should, and its standbys have caught up. Until then any other
    /// standby may be its best copy.
    pub(crate) fn is_settled(&self, task: TaskId, replicas: usize) -> bool {
        let owner = self.target_of(task);
        let has_standby = |process: &str| {
            let mut members = self.members.iter();
            members.any(|it| it.process() == process && it.has_standby(task))
        };
        owner.is_some_and(|owner| {
            owner.assigned.contains(&task)
                && !owner.is_away
                && (self.replicas(task, owner, replicas).into_iter()).all(has_standby)
        })
    }

    /// Whether a worker should go on with the tasks with stores that are `leaving` it, since one of
    /// them is warming up elsewhere. `can_start` is true of a task that it lacks and could run now.
    pub(crate) fn awaits_warm_up(
        &self,
        member_id: &str,
        leaving: &[TaskId],
        can_start: impl Fn(&TaskId) -> bool,
    ) -> bool {
        let Some(member) = self.members.iter().find(|it| it.id == member_id) else {
            return false;
        };
        let is_warming_up = |task: &TaskId| {
            self.target_of(*task).is_some_and(|next| {
                next.process() != member.process()
                    && next.standbys.is_some()
                    && !next.has_standby(*task)
            })
        };
        // A worker gets new tasks only after it has given up the old ones. Its wait would stall those
        // that have no other owner.
        !member.target.iter().any(can_start) && leaving.iter().any(is_warming_up)
    }

    fn target_of(&self, task: TaskId) -> Option<&Member> {
        self.members.iter().find(|it| it.target.contains(&task))
    }

    /// The instances for a task's standbys, by rendezvous hashing over the workers: an instance gets
    /// a share by its threads, and one that comes or goes moves few standbys of the others.
    fn replicas(&self, task: TaskId, owner: &Member, count: usize) -> Vec<&str> {
        let mut processes = Vec::new();
        if count == 0 {
            return processes;
        }
        let members = self.members.iter();
        let mut candidates = Vec::from_iter(
            members.filter(|it| it.standbys.is_some() && it.process() != owner.process()),
        );
        candidates.sort_by_cached_key(|it| {
            let key = format!("{task} {}", it.id);
            Reverse(StreamPartitioner::Murmur2.partition(key.as_bytes(), i32::MAX as usize))
        });
        for process in candidates.into_iter().map(Member::process) {
            if processes.len() < count && !processes.contains(&process) {
                processes.push(process);
            }
        }
        processes
    }
}

impl Member {
    fn new(
        instance: &Instance,
        member: &GroupMember,
        standbys: Option<&BTreeSet<TopicPartition>>,
    ) -> Self {
        let task_of = |partition: &TopicPartition| instance.task_of(partition);
        Self {
            id: member.member_id.clone(),
            is_away: member.epoch < 0,
            assigned: member.assigned.iter().filter_map(task_of).insert_all(),
            target: member.target.iter().filter_map(task_of).insert_all(),
            standbys: standbys.map(|it| it.iter().filter_map(task_of).insert_all()),
        }
    }

    /// See [`Instance::process`].
    fn process(&self) -> &str {
        self.id.rsplit_once('-').map_or(&self.id, |it| it.0)
    }

    fn has_standby(&self, task: TaskId) -> bool {
        !self.is_away && self.standbys.as_ref().is_some_and(|it| it.contains(&task))
    }
}

#[cfg(test)]
mod tests {
    use corelog_client::PartitionIndex;

    use super::*;

    fn task(partition: i32) -> TaskId {
        TaskId {
            subtopology: 0,
            partition: PartitionIndex::new(partition),
        }
    }

    fn tasks(partitions: impl IntoIterator<Item = i32>) -> BTreeSet<TaskId> {
        partitions.into_iter().map(task).collect()
    }

    fn group(members: &[(&str, &[i32])]) -> Assignment {
        let members = members.iter().map(|(id, partitions)| Member {
            id: (*id).to_owned(),
            is_away: false,
            assigned: tasks(partitions.iter().copied()),
            target: tasks(partitions.iter().copied()),
            standbys: Some(BTreeSet::new()),
        });
        Assignment {
            asked_at: Instant::now(),
            members: members.collect(),
        }
    }

    #[test]
    fn standbys_lie_in_so_many_other_instances_as_are_asked_for_and_exist() {
        let all = Vec::from_iter(0..90);
        let idle: &[i32] = &[];
        let ids = ["a-1", "b-0", "b-1", "c-0"].map(|it| (it, idle));
        let group = group(&[&[("a-0", &all[..])], &ids[..]].concat());
        let holders = |partition, replicas| {
            ["b", "c"].map(|it| usize::from(group.wants_standby(task(partition), it, replicas)))
        };
        for (replicas, expected) in [(0, 0), (1, 1), (2, 2), (3, 2)] {
            let count = |it: &i32| holders(*it, replicas).iter().sum::<usize>();
            assert!(all.iter().all(|it| count(it) == expected), "{replicas}");
        }
        let of_c: usize = all.iter().map(|it| holders(*it, 1)[1]).sum();
        assert!(
            (15..45).contains(&of_c),
            "a third of the workers has {of_c}"
        );
    }

    #[test]
    fn a_task_is_settled_once_it_has_moved_and_its_standbys_have_caught_up() {
        let mut group = group(&[("a-0", &[0]), ("b-0", &[])]);
        assert!(group.is_settled(task(0), 0) && !group.is_settled(task(0), 1));
        group.members[1].standbys = Some(tasks([0]));
        assert!(group.is_settled(task(0), 1));
        group.members[0].assigned.clear();
        assert!(!group.is_settled(task(0), 1));
    }

    #[test]
    fn a_worker_waits_only_for_another_instance_that_will_report_its_warm_up() {
        let waits = |change: fn(&mut [Member])| {
            let mut group = group(&[("a-0", &[0]), ("b-0", &[1])]);
            change(&mut group.members);
            group.awaits_warm_up("a-0", &[task(1)], |it| *it == task(2))
        };
        assert!(waits(|_| {}));
        assert!(!waits(|it| it[1].standbys = Some(tasks([1]))));
        assert!(waits(|it| {
            (it[1].standbys, it[1].is_away) = (Some(tasks([1])), true);
        }));
        assert!(!waits(|it| it[1].standbys = None));
        assert!(!waits(|it| it[1].id = "a-1".to_owned()));
        assert!(!waits(|it| it[0].id = "c-0".to_owned()));
        assert!(!waits(|it| it[0].target = tasks([0, 2])));
        assert!(waits(|it| it[0].target = tasks([0, 3])));
    }
}
