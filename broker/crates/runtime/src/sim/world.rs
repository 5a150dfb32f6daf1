//! A multi-machine simulation with one seed, one global clock and one network.
//!
//! Each machine has an address, tasks, a disk, a wall clock, and a monotonic clock that drifts by
//! up to 5 %, so an [`Instant`] is meaningful only on the machine that read it. A task runs on the
//! machine that spawned it. The test injects faults from its own machine, whose clocks are exact.

use std::cell::RefCell;
use std::future::Future;
use std::net::{IpAddr, Ipv4Addr};
use std::rc::Rc;
use std::time::Duration;

use super::super::backend::{self, Backend};
use super::super::sync::oneshot;
use super::super::time::Instant;
use super::bandwidth::Bandwidth;
use super::disk::SimulatedDisk;
use super::executor::{Core, Limit};
use super::host::{Host, NOMINAL_RATE};
use super::network::{NetworkFaults, SimulatedNetwork};

const TEST_HOST_ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 0, 1, 1);
/// The maximum initial wall clock skew.
const SKEW_MS_MAX: u64 = 2_000;

/// A clone is the same world.
///
/// ```text
/// World::run(seed, async |world| {
///     let [one, other] = [world.add_machine(), world.add_machine()];
///     one.spawn(serve(one.address(), Storage::simulated(one.disk())));
///     world.cut(&one, &other);
///     assert!(other.run(ask(one.address())).await.unwrap().is_err());
///     one.cut_power();
///     world.trace()
/// })
/// ```
#[derive(Clone)]
pub struct World {
    core: Rc<Core>,
}

impl World {
    /// Runs a scenario to completion, then drops all tasks.
    ///
    /// # Panics
    /// On deadlock, when no task is ready and no timer is set. The message includes the seed.
    pub fn run<T>(seed: u64, scenario: impl AsyncFnOnce(World) -> T) -> T {
        let ending = ClearOnDrop(Rc::new(Core::new(seed, Some(TEST_HOST_ADDRESS.into()))));
        let core = Rc::clone(&ending.0);
        let output = ending
            .0
            .run(Limit::Never, async { scenario(Self { core }).await });
        output.expect("a run without a limit ends with its root")
    }

    /// A machine with an empty disk. The first is at 10.0.0.1, the next at 10.0.0.2.
    pub fn add_machine(&self) -> Machine {
        let core = &self.core;
        let mut hosts = core.network().routes.hosts.borrow_mut();
        let last = u8::try_from(hosts.len()).expect("a world has 255 machines at most");
        let drift = NOMINAL_RATE / 20;
        let rate = NOMINAL_RATE - drift + core.random_below(2 * drift + 1);
        let address = Ipv4Addr::new(10, 0, 0, last).into();
        let host = Rc::new(Host::new(hosts.len(), Some(address), rate));
        let skew = core.random_below(2 * SKEW_MS_MAX + 1) as i64 - SKEW_MS_MAX as i64;
        host.skew.set(skew);
        hosts.push(Rc::clone(&host));
        Machine {
            core: Rc::clone(core),
            host,
            disk: Rc::new(RefCell::new(SimulatedDisk::new(core.random_u64()))),
        }
    }

    pub fn seed(&self) -> u64 {
        self.core.seed()
    }

    /// The global time, which is the same on every machine.
    pub fn now(&self) -> Instant {
        self.core.now()
    }

    /// Global time since the simulation began.
    pub fn age(&self) -> Duration {
        Duration::from_nanos(self.now().as_nanos())
    }

    /// The simulation's age and the current machine's address; `None` outside a `World`.
    pub fn here() -> Option<(Duration, IpAddr)> {
        let Backend::Simulated(core) = backend::current()? else {
            return None;
        };
        let address = core.host().address?;
        Some((Self { core }.age(), address))
    }

    /// A digest of every step taken, and of every byte that went over the network or to a disk.
    pub fn trace(&self) -> u64 {
        self.core.trace()
    }

    /// Polls of tasks so far.
    pub fn steps(&self) -> u64 {
        self.core.steps()
    }

    /// The writes that were cut short by the window that their connection drew.
    #[doc(hidden)]
    pub fn tiny_window_writes(&self) -> u64 {
        self.core.network().tiny_window_writes.get()
    }

    /// Sets the faults for connections made from now on.
    pub fn set_weather(&self, faults: NetworkFaults) {
        SimulatedNetwork(Rc::clone(&self.core)).set_weather(faults);
    }

    /// Partitions two machines in both directions. Data and connection attempts time out after ten
    /// seconds.
    pub fn cut(&self, one: &Machine, other: &Machine) {
        self.cut_one_way(one, other);
        self.cut_one_way(other, one);
    }

    pub fn cut_one_way(&self, from: &Machine, to: &Machine) {
        let routes = &self.core.network().routes;
        routes.change(&from.host, &to.host, |route| route.is_cut = true);
    }

    /// Acts as a firewall that drops existing and new connections opened by `from` to `to`. Those
    /// opened by `to` are unaffected.
    pub fn close_port(&self, from: &Machine, to: &Machine) {
        let routes = &self.core.network().routes;
        routes.change(&from.host, &to.host, |route| route.is_port_closed = true);
    }

    /// Sets an additional one-way latency.
    pub fn delay(&self, from: &Machine, to: &Machine, delay: Duration) {
        let routes = &self.core.network().routes;
        routes.change(&from.host, &to.host, |route| route.delay = delay);
    }

    /// Drops the packets of more than `bytes` in one direction, as a wrong MTU does. Later data of
    /// the same connection waits behind them.
    #[doc(hidden)]
    pub fn drop_packets_above(&self, from: &Machine, to: &Machine, bytes: usize) {
        let routes = &self.core.network().routes;
        routes.change(&from.host, &to.host, |route| {
            route.packet_bytes_max = Some(bytes)
        });
    }

    /// Ends the cuts and delays between the two.
    pub fn heal(&self, one: &Machine, other: &Machine) {
        let routes = &self.core.network().routes;
        for (from, to) in [(one, other), (other, one)] {
            routes.change(&from.host, &to.host, |route| *route = Default::default());
        }
    }

    /// Ends all cuts and delays.
    pub fn heal_all(&self) {
        self.core.network().routes.heal();
    }
}

/// Breaks the reference cycle between the core and its tasks, even after a panic.
struct ClearOnDrop(Rc<Core>);

impl Drop for ClearOnDrop {
    fn drop(&mut self) {
        self.0.clear();
    }
}

/// One machine of a [`World`]. Clones share it.
#[derive(Clone)]
pub struct Machine {
    core: Rc<Core>,
    host: Rc<Host>,
    disk: Rc<RefCell<SimulatedDisk>>,
}

impl Machine {
    pub fn address(&self) -> IpAddr {
        self.host.address.expect("a world's machine has an address")
    }

    /// The current disk, on which tests inject faults such as [`SimulatedDisk::stall`].
    pub fn disk(&self) -> SimulatedDisk {
        self.disk.borrow().clone()
    }

    /// Calls `act` on this machine, so that it reads this machine's clocks.
    pub fn enter<T>(&self, act: impl FnOnce() -> T) -> T {
        self.core.on(&self.host, act)
    }

    /// Spawns a task on the machine, powering it on if needed.
    pub fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        self.power_on();
        self.core
            .on(&self.host, || self.core.spawn(Box::pin(task)).detach());
    }

    /// Like [`Machine::spawn`], but simulates `launch_shard`: when `root` finishes, all tasks
    /// descended from it are cancelled.
    pub fn spawn_thread(&self, root: impl Future<Output = ()> + 'static) {
        self.power_on();
        self.core.on(&self.host, || self.core.spawn_thread(root));
    }

    /// Like [`Machine::spawn`], but yields the task's output, or `None` if the machine crashes
    /// first.
    pub fn run<T: 'static, F: Future<Output = T> + 'static>(
        &self,
        task: F,
    ) -> impl Future<Output = Option<T>> + use<T, F> {
        let (sender, output) = oneshot::channel();
        // The caller may have dropped the future.
        self.spawn(async move { drop(sender.send(task.await)) });
        async { output.await.ok() }
    }

    /// Simulates a power loss: tasks are dropped, unsynced writes may be lost, and peers are not
    /// notified. Once powered on again, the machine resets old connections when they carry traffic.
    pub fn cut_power(&self) {
        self.host.has_power.set(false);
        self.end_tasks();
        self.disk().power_cut();
    }

    /// Makes the machine reachable again, without starting any task.
    pub fn power_on(&self) {
        self.host.has_power.set(true);
    }

    /// The process dies (kill -9): its tasks are dropped, its connections closed or reset, dials refused.
    /// Completed writes stay, and each write in flight is kept, dropped or torn.
    pub fn kill(&self) {
        self.end_tasks();
        self.disk().process_death();
    }

    /// Cuts the power and installs an empty disk.
    pub fn replace_disk(&self) {
        self.cut_power();
        self.disk
            .replace(SimulatedDisk::new(self.core.random_u64()));
    }

    /// Suspends all tasks, like SIGSTOP. Clocks and disk keep running, and connections and data are
    /// still accepted.
    pub fn pause(&self) {
        self.host.held.borrow_mut().get_or_insert_default();
    }

    /// Resumes the tasks. A crash also ends a pause.
    pub fn resume(&self) {
        self.core.resume(&self.host);
    }

    /// While false, `accept` fails with EMFILE, and new connections wait in the backlog.
    #[doc(hidden)]
    pub fn set_can_accept(&self, can_accept: bool) {
        self.host.can_accept.set(can_accept);
    }

    /// Limits its link to all other machines, also for open connections. Healing does not lift that.
    #[doc(hidden)]
    pub fn limit_bandwidth(&self, limit: Option<Bandwidth>) {
        self.host.outgoing.limit.set(limit);
        self.host.incoming.limit.set(limit);
    }

    /// Sets its wall clock forwards, or backwards.
    pub fn step_wall_clock(&self, millis: i64) {
        self.host.skew.set(self.host.skew.get() + millis);
    }

    /// The most heap memory that its tasks have held since the last reset. Zero unless the global
    /// allocator is a `MeteredAllocator`.
    #[doc(hidden)]
    pub fn peak_heap_bytes(&self) -> usize {
        super::heap::peak(self.host.number)
    }

    /// Measures the heap from zero, for a new process.
    #[doc(hidden)]
    pub fn reset_heap_meter(&self) {
        super::heap::reset(self.host.number);
    }

    fn end_tasks(&self) {
        // From here on the disk ignores what destructors do to it.
        self.disk().detach_handles();
        self.core.end_tasks_of(&self.host);
    }
}

#[cfg(test)]
mod tests;
