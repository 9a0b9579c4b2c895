//! Records which sockets of a Tokio client are ready, so that the client's task polls only those.
//!
//! A client has a socket for each shard (server core) that it uses, which can be hundreds. If all sockets shared the
//! task's waker, the task would not know which of them had woken it, and would have to poll them all for each answer.
//! So each socket is polled with a waker of its own, which adds the socket to a list and then wakes the task.

use crate::protocol::ConnectionId;
use core::task::Waker;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Wake;

/// The state that the task shares with the wakers of its sockets.
#[derive(Default)]
struct Woken {
    connections: Vec<ConnectionId>,
    /// The task's waker, or `None` if the task has been woken since it last called `ReadySockets::take`.
    task: Option<Waker>,
}

/// The connections whose sockets have been woken since the task last polled them.
#[derive(Clone, Default)]
pub(super) struct ReadySockets(Arc<Mutex<Woken>>);

impl ReadySockets {
    fn lock(&self) -> MutexGuard<'_, Woken> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the waker with which the socket of `connection` must be polled.
    pub(super) fn waker_for(&self, connection: ConnectionId) -> Waker {
        Waker::from(Arc::new(SocketWaker {
            connection,
            ready: self.clone(),
        }))
    }

    /// Appends the woken connections to `connections`. The next socket that becomes ready wakes `task`.
    pub(super) fn take(&self, connections: &mut Vec<ConnectionId>, task: &Waker) {
        let mut woken = self.lock();
        connections.append(&mut woken.connections);
        if !woken.task.as_ref().is_some_and(|it| it.will_wake(task)) {
            woken.task = Some(task.clone());
        }
    }
}

/// The waker of one socket.
struct SocketWaker {
    connection: ConnectionId,
    ready: ReadySockets,
}

impl Wake for SocketWaker {
    fn wake(self: Arc<Self>) {
        let task = {
            let mut woken = self.ready.lock();
            woken.connections.push(self.connection);
            woken.task.take()
        };
        if let Some(task) = task {
            task.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

    struct Task(AtomicU32);

    impl Wake for Task {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Relaxed);
        }
    }

    #[test]
    fn only_woken_sockets_are_returned_and_the_task_is_woken_once_for_them() {
        let (ready, task, mut taken) = (
            ReadySockets::default(),
            Arc::new(Task(0.into())),
            Vec::new(),
        );
        let connections = [0, 1, 2].map(|link| ConnectionId {
            link,
            generation: 1,
        });
        let wakers = connections.map(|it| ready.waker_for(it));
        for round in 1..=2 {
            ready.take(&mut taken, &Waker::from(Arc::clone(&task)));
            wakers[2].wake_by_ref();
            wakers[0].wake_by_ref();
            assert_eq!(task.0.load(Relaxed), round);
        }
        assert_eq!(taken, [connections[2], connections[0]]);
    }
}
