//! Does the steps of handshakes for all cores. A signature takes up to milliseconds, and any stranger can ask for one.
//!
//! Handshakes that have begun go first. Of the others, the newest goes first: under a flood, a queue would make all
//! wait until their time is over.

use crate::runtime::clock::BootClock;
use crate::runtime::limits::HANDSHAKE_STEPS_MAX;
use crate::runtime::slots::Key;
use margay_engine::shard::Clock;
use margay_tls::{Certificate, Failure, Stream};
use std::collections::VecDeque;
use std::fmt;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, Weak};
use std::time::Duration;

/// How soon the thread notices that the node has ended.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);

/// Gives a result back to the core that has asked.
pub(crate) type ReplyFn = Arc<dyn Fn(Box<StepResult>) + Send + Sync>;

/// Received bytes of a handshake.
pub(crate) struct HandshakeStep {
    pub(crate) key: Key,
    /// The other side, for the log: its connection may be gone when the result comes.
    pub(crate) remote: String,
    pub(crate) stream: Stream,
    pub(crate) records: Vec<u8>,
    /// Whether it is the first step of a connection that the other side has made.
    pub(crate) is_first_flight: bool,
    /// After this time its connection is closed anyway.
    pub(crate) until_ns: u64,
    pub(crate) reply: ReplyFn,
}

/// The result of a step.
pub(crate) struct StepResult {
    pub(crate) key: Key,
    pub(crate) remote: String,
    pub(crate) stream: Stream,
    /// The certificate of the other side, once the handshake is done.
    pub(crate) outcome: Result<Option<Certificate>, Failure>,
    /// What to send.
    pub(crate) records: Vec<u8>,
    /// What came behind the handshake.
    pub(crate) plaintext: Vec<u8>,
}

#[derive(Default)]
struct Queues {
    begun: VecDeque<HandshakeStep>,
    fresh: VecDeque<HandshakeStep>,
}

/// The steps that wait for the thread.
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

    /// A step that is dropped gets no result, and its connection ends by its deadline.
    pub(crate) fn push(&self, step: HandshakeStep) {
        let mut queues = self.queues();
        let queue = match step.is_first_flight {
            true => &mut queues.fresh,
            false => &mut queues.begun,
        };
        if queue.len() >= HANDSHAKE_STEPS_MAX {
            queue.pop_front();
        }
        queue.push_back(step);
        self.has_steps.notify_one();
    }

    fn take(&self) -> Option<HandshakeStep> {
        let is_idle = |it: &mut Queues| it.begun.is_empty() && it.fresh.is_empty();
        let waited = self
            .has_steps
            .wait_timeout_while(self.queues(), IDLE_TIMEOUT, is_idle);
        let (mut queues, _) = waited.ok()?;
        queues.begun.pop_front().or_else(|| queues.fresh.pop_back())
    }

    /// Works on this thread, as long as the node exists.
    pub fn serve(handshakes: &Weak<Self>) {
        while let Some(handshakes) = handshakes.upgrade() {
            if let Some(step) = handshakes
                .take()
                .filter(|it| it.until_ns > BootClock.now_ns())
            {
                step.run();
            }
        }
    }
}

impl HandshakeStep {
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
    fn begun_handshakes_go_first_then_the_newest_and_the_oldest_are_dropped() {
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
                until_ns: number,
                reply: Arc::new(drop),
            });
        }
        assert_eq!(handshakes.queues().fresh.len(), HANDSHAKE_STEPS_MAX);
        let order = (0..last).map(|_| handshakes.take().unwrap().until_ns);
        assert!(order.eq([0].into_iter().chain((2..=last).rev())));
    }
}
