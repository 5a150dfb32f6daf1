//! The deterministic scheduler, with its virtual clock and timers.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::Future;
use std::net::IpAddr;
use std::pin::{Pin, pin};
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures_util::FutureExt;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::super::backend::{self, Backend};
use super::super::time::Instant;
use super::super::turn::TurnHooks;
use super::super::wall_clock::WallClock;
use super::host::{Host, NOMINAL_RATE};
use super::network::Network;
use super::ready::Ready;

mod tasks;

use tasks::Spawned;
pub(crate) use tasks::Task;

/// Virtual time that one poll of a task takes, so that a task that spins still meets its deadlines.
const STEP: Duration = Duration::from_micros(1);

type Action = Box<dyn FnOnce()>;

/// When a run stops although its root has not finished.
#[derive(Clone, Copy)]
pub(super) enum Limit {
    Never,
    At(Instant),
    Steps(u64),
}

/// What a simulation does next.
enum Next {
    Task(u64),
    Deadline,
    /// Nothing is ready and no timer is set.
    Stuck,
}

enum Event {
    Wake(Waker),
    Run(Action),
}

type MachineAndThread = (usize, Option<u64>);

/// The state that tasks reach through the thread's back end.
pub(crate) struct Core {
    seed: u64,
    random: RefCell<StdRng>,
    now: Cell<u64>,
    /// The machine of the running task.
    host: RefCell<Rc<Host>>,
    /// The simulated thread of the running task.
    thread: Cell<Option<u64>>,
    /// `None` while the task is polled.
    tasks: RefCell<BTreeMap<u64, Option<Spawned>>>,
    ready: Arc<Ready>,
    turn_hooks: RefCell<BTreeMap<MachineAndThread, Weak<TurnHooks>>>,
    events: RefCell<BTreeMap<(u64, u64), Event>>,
    next_id: Cell<u64>,
    steps: Cell<u64>,
    trace: Cell<u64>,
    network: Network,
}

impl Core {
    /// Starts with one machine. Without an `address`, that machine owns every address.
    pub(super) fn new(seed: u64, address: Option<IpAddr>) -> Self {
        let host = Rc::new(Host::new(0, address, NOMINAL_RATE));
        Self {
            seed,
            random: RefCell::new(StdRng::seed_from_u64(seed)),
            now: Cell::new(0),
            thread: Cell::new(None),
            tasks: RefCell::default(),
            ready: Arc::default(),
            turn_hooks: RefCell::default(),
            events: RefCell::default(),
            next_id: Cell::new(1),
            steps: Cell::new(0),
            trace: Cell::new(0),
            network: Network::new(Rc::clone(&host)),
            host: RefCell::new(host),
        }
    }

    pub(super) fn network(&self) -> &Network {
        &self.network
    }

    pub(super) fn seed(&self) -> u64 {
        self.seed
    }

    pub(super) fn steps(&self) -> u64 {
        self.steps.get()
    }

    pub(super) fn trace(&self) -> u64 {
        self.trace.get()
    }

    /// Hashes disk or network bytes into the trace. Skipped for a `Simulator`, which moves far more
    /// data than a `World`.
    pub(super) fn note_bytes(&self, place: u64, bytes: &[u8]) {
        if self.host.borrow().address.is_some() {
            self.note(place);
            self.note(u64::from(crc32c::crc32c(bytes)));
        }
    }

    fn note(&self, value: u64) {
        let mixed = (self.trace.get().rotate_left(5) ^ value).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        self.trace.set(mixed);
    }

    /// The machine of the running task.
    pub(super) fn host(&self) -> Rc<Host> {
        Rc::clone(&self.host.borrow())
    }

    /// Runs `act` with `host` as the current machine.
    pub(super) fn on<T>(&self, host: &Rc<Host>, act: impl FnOnce() -> T) -> T {
        let before = self.host.replace(Rc::clone(host));
        let thread = self.thread.take();
        let output = super::heap::metered(host.number, act);
        self.host.replace(before);
        self.thread.set(thread);
        output
    }

    /// The hooks of the running task's thread.
    pub(crate) fn turn_hooks(&self) -> Rc<TurnHooks> {
        let thread = (self.host.borrow().number, self.thread.get());
        TurnHooks::of_task(self.turn_hooks.borrow_mut().entry(thread).or_default())
    }

    /// The global time, free of any machine's drift.
    pub(super) fn now(&self) -> Instant {
        Instant::from_nanos(self.now.get())
    }

    /// The current machine's monotonic clock.
    pub(crate) fn local_now(&self) -> Instant {
        self.host.borrow().to_local_time(self.now())
    }

    /// Passes `read` the current machine's clock and system time.
    pub(crate) fn with_wall_clock<T>(&self, read: impl FnOnce(&WallClock, i64) -> T) -> T {
        let host = self.host.borrow();
        read(&host.wall_clock.borrow(), host.unix_millis_at(self.now()))
    }

    pub(crate) fn random_u64(&self) -> u64 {
        self.random.borrow_mut().next_u64()
    }

    /// A number below `bound`, which is not zero.
    pub(super) fn random_below(&self, bound: u64) -> u64 {
        self.random_u64() % bound
    }

    fn fresh_id(&self) -> u64 {
        let id = self.next_id.get();
        self.next_id.set(id + 1);
        id
    }

    /// Schedules an action. Like submitted I/O, it runs even if the requesting task is dropped.
    pub(super) fn run_at(&self, at: Instant, action: impl FnOnce() + 'static) {
        let key = (at.as_nanos(), self.fresh_id());
        self.events
            .borrow_mut()
            .insert(key, Event::Run(Box::new(action)));
    }

    /// Sleeps by the current machine's clock.
    pub(crate) fn sleep(self: &Rc<Self>, duration: Duration) -> Timer {
        self.sleep_until(self.host().to_global_time(self.local_now() + duration))
    }

    pub(super) fn sleep_until(self: &Rc<Self>, deadline: Instant) -> Timer {
        Timer {
            core: Rc::clone(self),
            deadline,
            key: None,
        }
    }

    /// Runs `root` on the first machine, along with all other tasks. Returns `None` if the limit is
    /// reached first.
    pub(super) fn run<T>(
        self: &Rc<Self>,
        limit: Limit,
        root: impl Future<Output = T>,
    ) -> Option<T> {
        let _entered = backend::enter(Backend::Simulated(Rc::clone(self)));
        let mut output = None;
        self.run_root(limit, pin!(root.map(|it| output = Some(it))));
        output
    }

    fn run_root(&self, limit: Limit, mut root: Pin<&mut dyn Future<Output = ()>>) {
        let root_id = self.fresh_id();
        let waker = self.ready.waker_of(root_id);
        let mut context = Context::from_waker(&waker);
        waker.wake_by_ref();
        let (deadline, last_step) = match limit {
            Limit::Never => (None, u64::MAX),
            Limit::At(deadline) => (Some(deadline), u64::MAX),
            Limit::Steps(steps) => (None, self.steps() + steps),
        };
        while self.steps() < last_step {
            match self.next(deadline) {
                Next::Task(id) if id == root_id => {
                    if root.as_mut().poll(&mut context).is_ready() {
                        return;
                    }
                }
                Next::Task(id) => self.poll_task(id),
                Next::Deadline => return,
                Next::Stuck => panic!(
                    "simulation with seed {} is stuck at {:?}: nothing is ready and no timer is set; \
                     {} tasks wait besides the root",
                    self.seed,
                    self.now(),
                    self.tasks.borrow().len(),
                ),
            }
        }
    }

    /// Fires the timers that are due and takes a ready task, chosen by the seed; when nothing is ready,
    /// jumps to the next timer, but not beyond the deadline.
    fn next(&self, deadline: Option<Instant>) -> Next {
        loop {
            if deadline.is_some_and(|deadline| self.now() >= deadline) {
                return Next::Deadline;
            }
            self.fire_due_events();
            let choose = |count| self.random_below(count as u64) as usize;
            if let Some(id) = self.ready.take(choose) {
                self.note_step(id);
                return Next::Task(id);
            }
            let event = self.events.borrow().keys().next().map(|&(at, _)| at);
            let deadline = deadline.map(Instant::as_nanos);
            match (event, deadline) {
                (None, None) => return Next::Stuck,
                (event, deadline) => {
                    let at = event.into_iter().chain(deadline).min().unwrap_or(u64::MAX);
                    self.now.set(self.now.get().max(at));
                }
            }
        }
    }

    fn fire_due_events(&self) {
        loop {
            let event = {
                let mut events = self.events.borrow_mut();
                match events.first_entry() {
                    Some(first) if first.key().0 <= self.now.get() => first.remove(),
                    _ => return,
                }
            };
            match event {
                Event::Wake(waker) => waker.wake(),
                Event::Run(action) => action(),
            }
        }
    }

    fn note_step(&self, id: u64) {
        self.steps.set(self.steps.get() + 1);
        let now = (self.now() + STEP).as_nanos();
        self.now.set(now);
        self.note(id);
        self.note(now);
    }

    /// Drops all tasks and pending events, including tasks spawned by their destructors.
    pub(super) fn clear(self: &Rc<Self>) {
        let _entered = backend::enter(Backend::Simulated(Rc::clone(self)));
        loop {
            self.network.clear();
            let tasks = std::mem::take(&mut *self.tasks.borrow_mut());
            let events = std::mem::take(&mut *self.events.borrow_mut());
            if tasks.is_empty() && events.is_empty() {
                break;
            }
            drop(tasks);
            drop(events);
        }
        self.ready.clear();
    }
}

#[must_use = "futures do nothing unless awaited"]
pub(crate) struct Timer {
    core: Rc<Core>,
    deadline: Instant,
    key: Option<(u64, u64)>,
}

impl Future for Timer {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let Self {
            core,
            deadline,
            key,
        } = self.get_mut();
        if core.now() >= *deadline {
            return Poll::Ready(());
        }
        let key = *key.get_or_insert_with(|| (deadline.as_nanos(), core.fresh_id()));
        let event = Event::Wake(context.waker().clone());
        let replaced = core.events.borrow_mut().insert(key, event);
        drop(replaced);
        Poll::Pending
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        if let Some(key) = self.key {
            let event = self.core.events.borrow_mut().remove(&key);
            drop(event);
        }
    }
}
