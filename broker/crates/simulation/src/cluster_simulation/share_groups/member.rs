//! A member of the share group. It sends heartbeats, and has a session with each broker that leads
//! a partition of its assignment. It keeps fetching from a deposed leader until that one refuses.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::ErrorCode;
use corelog_runtime::{Task, sleep, spawn};
use futures_util::future::select;

use super::super::clients::client::{Client, Target};
use super::super::clients::share::GROUP;
use super::super::model::PartitionId;
use super::super::plan::{Node, id_of};
use super::super::random::{once_in, pause, pick};
use super::connection::{
    AcknowledgeType, Acknowledgements, FINAL_EPOCH, Fetch, RecordId, Request, ShareConnection,
};
use super::queue::Queue;
use super::session::Session;
use super::settings::HEARTBEAT_INTERVAL;

const NAMES: [&str; 4] = ["first", "second", "third", "fourth"];
/// Longer than the queue may take to empty, so that a lost wake-up fails the run.
const LONG_WAIT: Duration = Duration::from_secs(60);

struct Member {
    queue: Rc<Queue>,
    name: &'static str,
    assignment: RefCell<BTreeSet<PartitionId>>,
}

/// The members run until they are dropped.
pub(super) fn start_all(queue: &Rc<Queue>) -> Vec<Task<()>> {
    let mut tasks = Vec::new();
    for name in &NAMES[..queue.settings.members] {
        let member = Rc::new(Member {
            queue: Rc::clone(queue),
            name,
            assignment: RefCell::default(),
        });
        let nodes = 0..queue.cluster.plan.nodes;
        tasks.extend(nodes.map(|node| spawn(Rc::clone(&member).consume_from(node))));
        tasks.push(spawn(member.stay_in_group()));
    }
    tasks
}

/// Tries once for each member. The others' sessions expire.
pub(super) async fn leave_all(queue: &Queue, client: &mut Client) {
    for name in &NAMES[..queue.settings.members] {
        if let Some(mut connection) = dial_coordinator(queue, client, name).await {
            connection.heartbeat(FINAL_EPOCH, &[]).await;
        }
    }
}

async fn dial_coordinator(
    queue: &Queue,
    client: &mut Client,
    name: &'static str,
) -> Option<ShareConnection> {
    let node = client.find_anew(Target::Group(GROUP)).await?;
    let mut connection = ShareConnection::dial(&queue.cluster, node, name).await?;
    connection.timeout = 2 * HEARTBEAT_INTERVAL;
    Some(connection)
}

impl Member {
    async fn stay_in_group(self: Rc<Self>) {
        let (mut client, mut epoch) = (Client::new(&self.queue.cluster), 0);
        loop {
            self.send_heartbeats(&mut client, &mut epoch).await;
            pause(50..300).await;
        }
    }

    async fn send_heartbeats(&self, client: &mut Client, epoch: &mut i32) -> Option<()> {
        let mut connection = dial_coordinator(&self.queue, client, self.name).await?;
        loop {
            match connection.heartbeat(*epoch, &self.queue.topics).await? {
                Ok((next_epoch, assignment)) => {
                    *epoch = next_epoch;
                    if let Some(assignment) = assignment {
                        self.assignment.replace(assignment);
                    }
                    sleep(HEARTBEAT_INTERVAL).await;
                }
                Err(ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch) => {
                    self.queue.cluster.model().count("members that join again");
                    *epoch = 0;
                }
                Err(error) => {
                    self.queue
                        .expect("a heartbeat", error, &[ErrorCode::NotCoordinator]);
                    if error == ErrorCode::GroupIdNotFound {
                        // The group's state is lost. A real worker would fail, and be restarted.
                        *epoch = 0;
                    }
                    return None;
                }
            }
        }
    }

    async fn consume_from(self: Rc<Self>, node: Node) {
        loop {
            pause(20..150).await;
            let partition_ids = self.led_by(node);
            if partition_ids.is_empty() {
                continue;
            }
            if self.queue.cluster.has_client_faults.get() {
                self.run_session(node, &|| Duration::from_millis(pick(&[0, 100, 100, 500])))
                    .await;
                continue;
            }
            let grown = async {
                while self.led_by(node).is_subset(&partition_ids) {
                    pause(50..150).await;
                }
            };
            select(pin!(self.run_session(node, &|| LONG_WAIT)), pin!(grown)).await;
        }
    }

    async fn run_session(&self, node: Node, max_wait: &dyn Fn() -> Duration) -> Option<()> {
        let cluster = &self.queue.cluster;
        let mut session = Session::dial(&self.queue, node, self.name).await?;
        session.connection.timeout = Duration::from_millis(pick(&[500, 1_500]));
        let (mut partition_ids, is_record_limit) = (BTreeSet::new(), once_in(2));
        loop {
            partition_ids.retain(|id| self.assignment.borrow().contains(id));
            partition_ids.extend(self.led_by(node));
            self.process(&mut session).await?;
            let mut decisions = self.decide(&session.held());
            if partition_ids.is_empty() || cluster.should_inject_fault(30) {
                return session.send(Request::Close, decisions).await.map(drop);
            }
            if !decisions.is_empty() && once_in(2) {
                session
                    .send(Request::Acknowledge, std::mem::take(&mut decisions))
                    .await?;
            }
            let fetch = Fetch {
                partition_ids: partition_ids.clone(),
                max_wait: max_wait(),
                max_bytes: pick(&[1, 1 << 20, 1 << 20]),
                max_records: pick(&[1, 4, 500, 500]),
                is_record_limit,
            };
            let response = session.send(Request::Fetch(fetch), decisions).await?;
            if !response.fetch_errors.is_empty() {
                partition_ids.retain(|id| !response.fetch_errors.contains_key(id));
                pause(30..150).await;
            }
        }
    }

    /// Takes time over the records. Returns `None` if the session is lost, or abandoned.
    async fn process(&self, session: &mut Session) -> Option<()> {
        let cluster = &self.queue.cluster;
        if session.held().is_empty() || !cluster.has_client_faults.get() {
            return Some(());
        }
        pause(0..pick(&[2, 20, 100])).await;
        if once_in(25) {
            cluster.model().count("sessions that vanish with locks");
            return None;
        }
        if once_in(12) {
            let most_of_a_lock = self.queue.settings.lock_duration * 6 / 10;
            sleep(most_of_a_lock).await;
            if once_in(2) {
                let renewals = (session.held().into_iter()).map(|it| (it, AcknowledgeType::Renew));
                session
                    .send(Request::Acknowledge, renewals.collect())
                    .await?;
            }
            sleep(most_of_a_lock).await;
        }
        Some(())
    }

    /// Some records are left for a later request.
    fn decide(&self, held: &[RecordId]) -> Acknowledgements {
        let (cluster, settings) = (&self.queue.cluster, &self.queue.settings);
        let decision = |record: &RecordId| match record.value {
            None => AcknowledgeType::Gap,
            Some(value) if value % 19 == 7 => AcknowledgeType::Reject,
            Some(value) if value % 29 == 11 && settings.has_dead_letters => {
                AcknowledgeType::Release
            }
            Some(_) if cluster.should_inject_fault(10) => AcknowledgeType::Release,
            Some(_) => AcknowledgeType::Accept,
        };
        let decided = held.iter().filter(|_| !cluster.should_inject_fault(12));
        decided.map(|it| (*it, decision(it))).collect()
    }

    fn led_by(&self, node: Node) -> BTreeSet<PartitionId> {
        let leader = |id| self.queue.cluster.state(id)?.leader;
        let assignment = self.assignment.borrow();
        let led = assignment
            .iter()
            .filter(|id| leader(**id) == Some(id_of(node)));
        led.copied().collect()
    }
}
