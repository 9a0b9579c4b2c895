//! Runs the TLS handshakes of all shards (the node's event loop threads) on separate threads.
//!
//! Any unauthenticated client can make the node compute a signature, which is expensive. On a shard's thread, a flood
//! of handshakes would delay all other work. So a shard queues the received handshake bytes as a *step*, and gets the
//! result back through a callback.
//!
//! After a restart, thousands of clients may connect at once, and none of them can be served until the nodes have
//! connected to each other. So the steps are taken in this order:
//!
//! 1. Steps of handshakes in progress, those with other nodes (*peers*) first. Finishing these handshakes first ensures
//!    that the work which they have already cost is not wasted.
//! 2. New handshakes of peers.
//! 3. New handshakes of clients.
//!
//! Among new handshakes, the newest goes first. If the oldest went first, then during a flood every handshake would
//! time out before it was served.

use crate::runtime::limits::HANDSHAKE_STEPS_MAX;
use crate::runtime::slots::Key;
use margay_tls::{Certificate, Failure, Stream};
use std::collections::VecDeque;
use std::fmt;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, Weak};

/// Why the mutex of the queues cannot be poisoned.
const NOT_POISONED: &str = "no thread panics while it moves a step";

/// A callback that delivers the result of a step to the shard that queued the step.
pub(crate) type ReplyFn = Arc<dyn Fn(Box<StepResult>) + Send + Sync>;

/// One step of a handshake: received TLS records, and the TLS state that is needed to process them.
pub(crate) struct HandshakeStep {
    /// The key of the connection within its shard.
    pub(crate) key: Key,
    /// The remote address, for log messages. The connection may already be closed when the result arrives.
    pub(crate) remote: String,
    /// The TLS session of the connection. The result gives it back.
    pub(crate) stream: Stream,
    pub(crate) records: Vec<u8>,
    /// Whether this step starts a new handshake. That is the case if the connection is incoming, and this node has not
    /// answered its first TLS messages (its first *flight*) yet.
    pub(crate) is_first_flight: bool,
    /// Whether this node has dialed the connection, or the other side claims to be a node.
    pub(crate) is_peer: bool,
    /// A reference to a value that the connection owns. It shows whether the connection still exists.
    pub(crate) connection: Weak<()>,
    pub(crate) reply: ReplyFn,
}

/// The result of a step.
pub(crate) struct StepResult {
    pub(crate) key: Key,
    pub(crate) remote: String,
    pub(crate) stream: Stream,
    /// The state of the handshake: `Ok(Some(_))` with the other side's certificate if it is complete, `Ok(None)` if it
    /// needs more steps, or `Err` if it has failed.
    pub(crate) outcome: Result<Option<Certificate>, Failure>,
    /// The TLS records to send to the other side.
    pub(crate) records: Vec<u8>,
    /// Decrypted application data that followed the handshake messages.
    pub(crate) plaintext: Vec<u8>,
}

/// The steps that wait for a thread. The fields are in the order in which they are served.
#[derive(Default)]
struct Queues {
    peers_in_progress: VecDeque<HandshakeStep>,
    clients_in_progress: VecDeque<HandshakeStep>,
    new_peers: VecDeque<HandshakeStep>,
    new_clients: VecDeque<HandshakeStep>,
    /// Whether the `HandshakeQueue` has been dropped, which ends the threads.
    is_closed: bool,
}

impl Queues {
    fn push(&mut self, step: HandshakeStep) {
        let queue = match (step.is_first_flight, step.is_peer) {
            (false, true) => &mut self.peers_in_progress,
            (false, false) => &mut self.clients_in_progress,
            (true, true) => &mut self.new_peers,
            (true, false) => &mut self.new_clients,
        };
        if queue.len() >= HANDSHAKE_STEPS_MAX {
            queue.pop_front();
        }
        queue.push_back(step);
    }

    fn pop(&mut self) -> Option<HandshakeStep> {
        self.peers_in_progress
            .pop_front()
            .or_else(|| self.clients_in_progress.pop_front())
            .or_else(|| self.new_peers.pop_back())
            .or_else(|| self.new_clients.pop_back())
    }
}

/// The state that the shards share with the handshake threads.
#[derive(Default)]
struct SharedQueues {
    queues: Mutex<Queues>,
    has_changed: Condvar,
}

impl SharedQueues {
    fn lock(&self) -> MutexGuard<'_, Queues> {
        self.queues.lock().expect(NOT_POISONED)
    }

    /// Waits for a step, and takes the one with the highest priority. Returns `None` once the queues are closed.
    fn take(&self) -> Option<HandshakeStep> {
        let mut queues = self.lock();
        while !queues.is_closed {
            if let Some(step) = queues.pop() {
                return Some(step);
            }
            queues = self.has_changed.wait(queues).expect(NOT_POISONED);
        }
        None
    }
}

/// The queue of TLS handshake steps that wait for a handshake thread. All shards of a node share it.
#[derive(Default)]
pub struct HandshakeQueue(Arc<SharedQueues>);

impl fmt::Debug for HandshakeQueue {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("HandshakeQueue")
            .finish_non_exhaustive()
    }
}

impl HandshakeQueue {
    /// Queues a step. If its queue is full, the oldest step in that queue is dropped. A dropped step gets no result, so
    /// its connection is closed when its handshake times out.
    pub(crate) fn push(&self, step: HandshakeStep) {
        self.0.lock().push(step);
        self.0.has_changed.notify_one();
    }

    /// Returns the function that a handshake thread runs. It processes steps until this queue is dropped. Any number of
    /// threads can serve one queue.
    pub fn worker(&self) -> impl FnOnce() + Send + use<> {
        let shared = Arc::clone(&self.0);
        move || {
            while let Some(step) = shared.take() {
                if step.is_wanted() {
                    step.run();
                }
            }
        }
    }
}

impl Drop for HandshakeQueue {
    fn drop(&mut self) {
        self.0.lock().is_closed = true;
        self.0.has_changed.notify_all();
    }
}

impl HandshakeStep {
    /// Returns whether the step is still worth running. A new handshake is not, if its connection has closed. A later
    /// step is run even then, because it may contain an alert with the reason why the other side has closed.
    fn is_wanted(&self) -> bool {
        !self.is_first_flight || self.connection.strong_count() > 0
    }

    /// Feeds the received records to the TLS session, and passes the result to the callback `reply`.
    fn run(self) {
        let (mut stream, mut records, mut plaintext) = (self.stream, Vec::new(), Vec::new());
        let received = stream.receive(&self.records, &mut plaintext);
        let remote = || (!stream.is_handshaking()).then(|| stream.remote());
        let outcome = received.and_then(|()| remote().transpose());
        stream.send(&[], &mut records);
        (self.reply)(Box::new(StepResult {
            key: self.key,
            remote: self.remote,
            stream,
            outcome,
            records,
            plaintext,
        }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use margay_tls::issue::{Authority, valid_for};
    use margay_tls::{Credentials, Files, Usage};
    use std::sync::Barrier;
    use std::sync::mpsc::channel;
    use std::time::Duration;

    /// Returns a function that makes the step with the given number, for a connection that has closed.
    fn steps() -> impl Fn(u64, bool, bool) -> HandshakeStep {
        let (_, issued) = Authority::create("any", valid_for(Duration::from_hours(1))).unwrap();
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, issued.certificate_pem + &issued.key_pem).unwrap();
        let files = Files::new(None, file.path().into(), file.path().into());
        let credentials = Arc::new(Credentials::read(&files, Usage::Client).unwrap());
        move |number, is_first_flight, is_peer| HandshakeStep {
            key: Key::from_number(number),
            remote: String::new(),
            stream: Stream::accept(Arc::clone(&credentials)).unwrap(),
            records: Vec::new(),
            is_first_flight,
            is_peer,
            connection: Weak::new(),
            reply: Arc::new(drop),
        }
    }

    fn order(mut queues: Queues) -> Vec<u64> {
        std::iter::from_fn(|| queues.pop())
            .map(|it| it.key.number())
            .collect()
    }

    #[test]
    fn steps_in_progress_go_first_and_peers_go_before_clients() {
        let (step, mut queues) = (steps(), Queues::default());
        for (number, is_first_flight, is_peer) in [
            (3, true, true),
            (4, true, false),
            (2, false, false),
            (1, false, true),
        ] {
            queues.push(step(number, is_first_flight, is_peer));
        }
        assert_eq!(order(queues), [1, 2, 3, 4]);
    }

    #[test]
    fn the_newest_handshake_goes_first_and_overflow_drops_the_oldest_of_its_own_queue() {
        let (step, mut queues, last) = (steps(), Queues::default(), HANDSHAKE_STEPS_MAX as u64 + 1);
        for number in 0..=last {
            queues.push(step(number, true, number == 0));
        }
        assert!(
            order(queues)
                .into_iter()
                .eq([0].into_iter().chain((2..=last).rev()))
        );
    }

    #[test]
    fn threads_work_at_the_same_time_skip_closed_connections_and_end_with_the_queue() {
        let (step, queue, open) = (steps(), HandshakeQueue::default(), Arc::new(()));
        let (together, (sender, results)) = (Arc::new(Barrier::new(2)), channel());
        let reply: ReplyFn = Arc::new(move |result| {
            together.wait();
            sender.send(result.key.number()).unwrap();
        });
        // The newest step is taken first, and its connection has closed.
        for (number, connection) in [
            (1, Arc::downgrade(&open)),
            (2, Arc::downgrade(&open)),
            (3, Weak::new()),
        ] {
            let reply = Arc::clone(&reply);
            queue.push(HandshakeStep {
                connection,
                reply,
                ..step(number, true, false)
            });
        }
        let threads = [(); 2].map(|()| std::thread::spawn(queue.worker()));
        let mut numbers = [(); 2].map(|()| results.recv_timeout(Duration::from_mins(1)).unwrap());
        numbers.sort_unstable();
        assert_eq!(numbers, [1, 2]);
        drop(queue);
        threads.into_iter().for_each(|it| it.join().unwrap());
    }
}
