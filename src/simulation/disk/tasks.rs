//! A small deterministic executor: a set of tasks, polled in an order that a seed decides.
//!
//! It has no threads, and no queues between tasks. A waker only raises a flag. The driver of the world polls the tasks
//! whose flags are up until none is left, then advances the time and polls again.

use margay_types::Random;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

/// A task that ends by itself, or is dropped with its owner.
pub type Task = Pin<Box<dyn Future<Output = ()>>>;

/// Raised when a task can go on.
#[derive(Debug)]
pub(crate) struct WakeFlag(AtomicBool);

impl WakeFlag {
    /// A flag that is already up, because a new task needs its first poll.
    pub(crate) fn raised() -> Arc<Self> {
        Arc::new(Self(AtomicBool::new(true)))
    }

    /// Lowers the flag. Returns whether it was up.
    pub(crate) fn take(&self) -> bool {
        self.0.swap(false, Ordering::Relaxed)
    }
}

impl Wake for WakeFlag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// A task, and the flag that its waker raises.
struct TaskSlot {
    task: Task,
    flag: Arc<WakeFlag>,
}

/// The tasks of one life of a disk.
pub struct Tasks {
    slots: Vec<TaskSlot>,
    random: Random,
}

impl Tasks {
    /// An empty set. `seed` decides the order of the polls.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self {
            slots: Vec::new(),
            random: Random::new(seed),
        }
    }

    /// Adds a task. It is polled in the next turn.
    pub fn push(&mut self, task: Task) {
        self.slots.push(TaskSlot {
            task,
            flag: WakeFlag::raised(),
        });
    }

    /// Drops all tasks, because their owner is gone.
    pub fn clear(&mut self) {
        self.slots.clear();
    }

    /// How many tasks have not ended.
    #[must_use]
    pub fn count(&self) -> usize {
        self.slots.len()
    }

    /// Polls once every task that can go on. Returns whether there was one.
    pub fn turn(&mut self) -> bool {
        let mut order: Vec<usize> = (0..self.slots.len()).collect();
        self.random.shuffle(&mut order);
        let mut ended = Vec::new();
        let mut polled = false;
        for at in order {
            let Some(slot) = self.slots.get_mut(at) else {
                continue;
            };
            if !slot.flag.take() {
                continue;
            }
            polled = true;
            let waker = Waker::from(Arc::clone(&slot.flag));
            match slot.task.as_mut().poll(&mut Context::from_waker(&waker)) {
                Poll::Ready(()) => ended.push(at),
                Poll::Pending => {}
            }
        }
        ended.sort_unstable();
        for at in ended.into_iter().rev() {
            drop(self.slots.remove(at));
        }
        polled
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::RefCell;
    use std::rc::Rc;

    fn order_of(seed: u64) -> Vec<u32> {
        let seen = Rc::new(RefCell::new(Vec::new()));
        let mut tasks = Tasks::new(seed);
        for number in 0..6 {
            let seen = Rc::clone(&seen);
            tasks.push(Box::pin(async move { seen.borrow_mut().push(number) }));
        }
        while tasks.turn() {}
        assert_eq!(tasks.count(), 0);
        seen.take()
    }

    #[test]
    fn the_seed_decides_the_order_and_everyone_is_polled() {
        assert_eq!(order_of(1), order_of(1));
        assert!((2..10).any(|seed| order_of(seed) != order_of(1)));
        let mut all = order_of(5);
        all.sort_unstable();
        assert_eq!(all, vec![0, 1, 2, 3, 4, 5]);
    }

    #[test]
    fn a_task_without_news_is_left_alone() {
        let mut tasks = Tasks::new(1);
        tasks.push(Box::pin(std::future::pending()));
        assert!(tasks.turn());
        assert!(!tasks.turn());
        assert_eq!(tasks.count(), 1);
    }
}
