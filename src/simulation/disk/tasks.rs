//! A small single-threaded executor for the futures that use a virtual disk.
//!
//! A simulated run must be repeatable, but should not rely on one particular order of tasks. The executor therefore
//! polls its tasks in a random order that a seed determines.
//!
//! There is no run queue: a waker only sets the flag of its task. The simulator polls the flagged tasks until no flag
//! is set, then advances the virtual time and polls again.

use margay_types::Random;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

/// A future that the executor polls until it completes, or until the executor drops it.
pub type Task = Pin<Box<dyn Future<Output = ()>>>;

/// The waker of a task: a flag that is set when the task should be polled.
#[derive(Debug)]
pub(crate) struct WakeFlag(AtomicBool);

impl WakeFlag {
    /// Returns a flag that is already set, because a new task needs a first poll.
    pub(crate) fn new_set() -> Arc<Self> {
        Arc::new(Self(AtomicBool::new(true)))
    }

    /// Clears the flag, and returns whether it was set.
    pub(crate) fn take(&self) -> bool {
        self.0.swap(false, Ordering::Relaxed)
    }
}

impl Wake for WakeFlag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// A task, and the flag that its waker sets.
struct TaskSlot {
    task: Task,
    flag: Arc<WakeFlag>,
}

/// The tasks that one simulated process runs on a virtual disk.
pub struct Tasks {
    slots: Vec<TaskSlot>,
    random: Random,
}

impl Tasks {
    /// Creates an executor without tasks. `seed` determines the order of the polls.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self {
            slots: Vec::new(),
            random: Random::new(seed),
        }
    }

    /// Adds a task. The next call of `turn` polls it.
    pub fn push(&mut self, task: Task) {
        self.slots.push(TaskSlot {
            task,
            flag: WakeFlag::new_set(),
        });
    }

    /// Drops all tasks, for example because their process has ended.
    pub fn clear(&mut self) {
        self.slots.clear();
    }

    /// Returns the number of tasks that have not completed.
    #[must_use]
    pub fn count(&self) -> usize {
        self.slots.len()
    }

    /// Polls each new or woken task once, in random order. Returns whether any task was polled.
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

    fn poll_order(seed: u64) -> Vec<u32> {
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
    fn all_tasks_are_polled_in_an_order_set_by_the_seed() {
        assert_eq!(poll_order(1), poll_order(1));
        assert!((2..10).any(|seed| poll_order(seed) != poll_order(1)));
        let mut all = poll_order(5);
        all.sort_unstable();
        assert_eq!(all, vec![0, 1, 2, 3, 4, 5]);
    }

    #[test]
    fn a_task_that_was_not_woken_is_not_polled_again() {
        let mut tasks = Tasks::new(1);
        tasks.push(Box::pin(std::future::pending()));
        assert!(tasks.turn());
        assert!(!tasks.turn());
        assert_eq!(tasks.count(), 1);
    }
}
