//! Simulated tasks. A task is cancelled when its handle is dropped, its thread exits, or its
//! machine crashes.

use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;

use super::super::super::sync::oneshot;
use super::{Core, Host};

pub(super) struct Spawned {
    future: LocalBoxFuture<'static, ()>,
    waker: Waker,
    host: Rc<Host>,
    /// The simulated thread that the task belongs to, if any.
    thread: Option<u64>,
}

impl Core {
    pub(crate) fn spawn<T: 'static>(
        self: &Rc<Self>,
        future: LocalBoxFuture<'static, T>,
    ) -> Task<T> {
        let (sender, output) = oneshot::channel();
        let future = Box::pin(future.map(|output| {
            // The handle may have been detached.
            let _ = sender.send(output);
        }));
        Task {
            core: Rc::clone(self),
            id: self.add_task(future),
            output,
            detached: false,
        }
    }

    fn add_task(&self, future: LocalBoxFuture<'static, ()>) -> u64 {
        let id = self.fresh_id();
        let (waker, host) = (self.ready.waker_of(id), self.host());
        let task = Spawned {
            future,
            waker,
            host,
            thread: self.thread.get(),
        };
        self.tasks.borrow_mut().insert(id, Some(task));
        self.ready.insert(id);
        id
    }

    /// Simulates a thread: when `root` finishes, all tasks descended from it are cancelled.
    pub(in crate::sim) fn spawn_thread(self: &Rc<Self>, root: impl Future<Output = ()> + 'static) {
        let (core, thread) = (Rc::clone(self), Some(self.fresh_id()));
        let before = self.thread.replace(thread);
        self.add_task(Box::pin(async move {
            root.await;
            while core.cancel_all(|task| task.thread == thread) {}
        }));
        self.thread.set(before);
    }

    /// Polls a task once. Its entry in the table is empty meanwhile, so that it may spawn and cancel
    /// others.
    pub(super) fn poll_task(&self, id: u64) {
        let task = self.tasks.borrow_mut().get_mut(&id).and_then(Option::take);
        let Some(mut task) = task else {
            return; // It finished or was cancelled after it was woken.
        };
        let (host, generation) = (Rc::clone(&task.host), task.host.generation.get());
        if let Some(held) = &mut *host.held.borrow_mut() {
            held.push(id);
            self.tasks.borrow_mut().insert(id, Some(task));
            return;
        }
        self.on(&host, || {
            self.thread.set(task.thread);
            let mut context = Context::from_waker(&task.waker);
            if task.future.as_mut().poll(&mut context).is_pending()
                && host.generation.get() == generation
            {
                self.tasks.borrow_mut().insert(id, Some(task));
            } else {
                self.tasks.borrow_mut().remove(&id);
                drop(task);
            }
        });
        if host.generation.get() != generation {
            // The task crashed its own machine, and may have spawned more tasks afterwards.
            self.end_tasks_of(&host);
        }
    }

    fn cancel(&self, id: u64) {
        let task = self.tasks.borrow_mut().remove(&id).flatten();
        self.ready.remove(id);
        if let Some(task) = task {
            self.on(&Rc::clone(&task.host), || {
                self.thread.set(task.thread);
                drop(task);
            });
        }
    }

    /// Lets the tasks of a paused machine run again.
    pub(in crate::sim) fn resume(&self, host: &Host) {
        for id in host.held.take().unwrap_or_default() {
            self.ready.insert(id);
        }
    }

    /// Drops the tasks and the sockets of one machine, and the tasks that their destructors spawn.
    pub(in crate::sim) fn end_tasks_of(&self, host: &Rc<Host>) {
        host.generation.set(host.generation.get() + 1);
        host.held.take();
        host.wall_clock.take();
        loop {
            self.on(host, || self.network.clear_host(host));
            if !self.cancel_all(|task| Rc::ptr_eq(&task.host, host)) {
                return;
            }
        }
    }

    /// Cancels the matching tasks, and returns whether there were any.
    fn cancel_all(&self, is_chosen: impl Fn(&Spawned) -> bool) -> bool {
        let tasks = self.tasks.borrow();
        let chosen = tasks
            .iter()
            .filter(|(_, task)| task.as_ref().is_some_and(&is_chosen));
        let ids: Vec<u64> = chosen.map(|(id, _)| *id).collect();
        drop(tasks);
        ids.iter().for_each(|id| self.cancel(*id));
        !ids.is_empty()
    }
}

/// A task of the simulation; see [`crate::Task`].
pub(crate) struct Task<T> {
    core: Rc<Core>,
    id: u64,
    output: oneshot::Receiver<T>,
    detached: bool,
}

impl<T> Task<T> {
    pub(crate) fn detach(mut self) {
        self.detached = true;
    }

    pub(crate) fn cancel(mut self) -> Option<T> {
        self.core.cancel(self.id);
        self.output.try_recv()
    }
}

impl<T> Future for Task<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        Pin::new(&mut self.output)
            .poll(context)
            .map(|output| output.expect("a task that is awaited was not cancelled"))
    }
}

impl<T> Drop for Task<T> {
    fn drop(&mut self) {
        if !self.detached {
            self.core.cancel(self.id);
        }
    }
}
