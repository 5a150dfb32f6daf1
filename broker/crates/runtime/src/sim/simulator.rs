//! A single-machine simulation with crash injection.

use std::future::Future;
use std::rc::Rc;
use std::time::Duration;

use super::super::time::Instant;
use super::disk::SimulatedDisk;
use super::executor::{Core, Limit};
use super::network::SimulatedNetwork;

/// One simulated machine: an executor that follows a seed, and a disk that survives its crashes.
///
/// ```text
/// let mut simulator = Simulator::new(seed);
/// let storage = Storage::simulated(simulator.disk());
/// simulator.run_until(Duration::from_millis(3), write_records(storage.clone()));
/// simulator.crash();
/// simulator.run(check_that_acknowledged_records_are_there(storage));
/// ```
pub struct Simulator {
    core: Rc<Core>,
    disk: SimulatedDisk,
}

impl Simulator {
    pub fn new(seed: u64) -> Self {
        Self {
            core: Rc::new(Core::new(seed, None)),
            disk: SimulatedDisk::new(seed),
        }
    }

    pub fn seed(&self) -> u64 {
        self.core.seed()
    }

    /// The machine's disk, which persists across crashes.
    pub fn disk(&self) -> SimulatedDisk {
        self.disk.clone()
    }

    /// The machine's network. A crash closes its connections but keeps the fault settings.
    pub fn network(&self) -> SimulatedNetwork {
        SimulatedNetwork(Rc::clone(&self.core))
    }

    pub fn now(&self) -> Instant {
        self.core.now()
    }

    /// A digest of all scheduling steps, for checking determinism.
    pub fn trace(&self) -> u64 {
        self.core.trace()
    }

    /// The number of task polls so far.
    pub fn steps(&self) -> u64 {
        self.core.steps()
    }

    /// Runs until `root` finishes. Detached tasks carry over to the next run.
    ///
    /// # Panics
    /// On deadlock, when no task is ready and no timer is set. The message includes the seed.
    pub fn run<T>(&mut self, root: impl Future<Output = T>) -> T {
        self.core
            .run(Limit::Never, root)
            .expect("a run without a limit ends with its root")
    }

    /// Runs for at most `duration` of virtual time. `None`: the time ran out and the root was dropped,
    /// while its tasks and its I/O are still under way; cut the power with [`Simulator::crash`].
    pub fn run_until<T>(&mut self, duration: Duration, root: impl Future<Output = T>) -> Option<T> {
        self.core.run(Limit::At(self.core.now() + duration), root)
    }

    /// Runs for at most `steps` polls.
    pub fn run_steps<T>(&mut self, steps: u64, root: impl Future<Output = T>) -> Option<T> {
        self.core.run(Limit::Steps(steps), root)
    }

    /// Simulates a power loss: drops all tasks, and applies the fault model of [`SimulatedDisk`].
    /// The next `run` is the machine after its reboot.
    pub fn crash(&mut self) {
        self.drop_tasks();
        self.disk.power_cut();
    }

    /// The process dies (kill -9): every task is dropped, completed writes stay, and each write in
    /// flight is kept, dropped or torn.
    pub fn kill(&mut self) {
        self.drop_tasks();
        self.disk.process_death();
    }

    fn drop_tasks(&mut self) {
        // From here on the disk ignores what destructors do to it.
        self.disk.detach_handles();
        self.core.clear();
    }
}

impl Drop for Simulator {
    fn drop(&mut self) {
        // Break the reference cycle between the core and its tasks.
        self.core.clear();
    }
}
