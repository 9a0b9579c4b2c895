//! Runs the TLS handshakes of all shards (the node's event loop threads) on a separate thread.
//!
//! A signature can take milliseconds, and any unauthenticated client can make the node compute one. On a shard's
//! thread, a flood of handshakes would delay all other work. So a shard queues the received handshake bytes as a
//! *step*, and gets the result back through a callback.
//!
//! Steps of handshakes that are already in progress go first. Among new handshakes, the newest goes first. If the
//! oldest went first, then during a flood every handshake would time out before it was served.

use crate::runtime::clock::BootClock;
use crate::runtime::limits::HANDSHAKE_STEPS_MAX;
use crate::runtime::slots::Key;
use margay_engine::shard::Clock;
use margay_tls::{Certificate, Failure, Stream};
use std::collections::VecDeque;
use std::fmt;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, Weak};
use std::time::Duration;

/// The longest time for which the idle thread sleeps. It then checks whether the queue still has an owner.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);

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
    /// The deadline for starting this step. After the deadline, the step is skipped, because its connection has timed
    /// out by then.
    pub(crate) deadline_ns: u64,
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

#[derive(Default)]
struct Queues {
    /// The steps of incoming handshakes that are in progress, and all steps of outgoing handshakes.
    in_progress: VecDeque<HandshakeStep>,
    /// The steps for which `is_first_flight` is set.
    first_flights: VecDeque<HandshakeStep>,
}

/// The queue of TLS handshake steps that wait for the handshake thread. All shards of a node share it.
#[derive(Default)]
pub struct HandshakeQueue {
    queues: Mutex<Queues>,
    has_steps: Condvar,
}

impl fmt::Debug for HandshakeQueue {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Handshakes").finish_non_exhaustive()
    }
}

impl HandshakeQueue {
    fn queues(&self) -> MutexGuard<'_, Queues> {
        self.queues
            .lock()
            .expect("nobody panics while it moves a step")
    }

    /// Queues a step. If its queue is full, the oldest step in that queue is dropped. A dropped step gets no result, so
    /// its connection is closed when its handshake times out.
    pub(crate) fn push(&self, step: HandshakeStep) {
        let mut queues = self.queues();
        let queue = match step.is_first_flight {
            true => &mut queues.first_flights,
            false => &mut queues.in_progress,
        };
        if queue.len() >= HANDSHAKE_STEPS_MAX {
            queue.pop_front();
        }
        queue.push_back(step);
        self.has_steps.notify_one();
    }

    /// Takes the step with the highest priority. Returns `None` if no step arrives within `IDLE_TIMEOUT`.
    fn take(&self) -> Option<HandshakeStep> {
        let is_idle = |it: &mut Queues| it.in_progress.is_empty() && it.first_flights.is_empty();
        let waited = self
            .has_steps
            .wait_timeout_while(self.queues(), IDLE_TIMEOUT, is_idle);
        let (mut queues, _) = waited.ok()?;
        queues
            .in_progress
            .pop_front()
            .or_else(|| queues.first_flights.pop_back())
    }

    /// Processes handshake steps on the calling thread, until all other owners of the queue have dropped it.
    pub fn serve(handshakes: &Weak<Self>) {
        while let Some(handshakes) = handshakes.upgrade() {
            if let Some(step) = handshakes
                .take()
                .filter(|it| it.deadline_ns > BootClock.now_ns())
            {
                step.run();
            }
        }
    }
}

impl HandshakeStep {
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

    #[test]
    fn steps_in_progress_go_first_then_the_newest_and_overflow_drops_the_oldest() {
        let (_, issued) = Authority::create("any", valid_for(IDLE_TIMEOUT)).unwrap();
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, issued.certificate_pem + &issued.key_pem).unwrap();
        let files = Files::new(None, file.path().into(), file.path().into());
        let credentials = Arc::new(Credentials::read(&files, Usage::Client).unwrap());
        let (handshakes, last) = (HandshakeQueue::default(), HANDSHAKE_STEPS_MAX as u64 + 1);
        for number in 0..=last {
            handshakes.push(HandshakeStep {
                key: Key::from_number(0),
                remote: String::new(),
                stream: Stream::accept(Arc::clone(&credentials)).unwrap(),
                records: Vec::new(),
                is_first_flight: number > 0,
                deadline_ns: number,
                reply: Arc::new(drop),
            });
        }
        assert_eq!(handshakes.queues().first_flights.len(), HANDSHAKE_STEPS_MAX);
        let order = (0..last).map(|_| handshakes.take().unwrap().deadline_ns);
        assert!(order.eq([0].into_iter().chain((2..=last).rev())));
    }
}
