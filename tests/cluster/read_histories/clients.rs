//! Clients that write and read one key, and record what they get.

use super::judge::{Operation, Promise};
use crate::harness::{PATIENCE, eventually, pass};
use margay_client::clock::now_ns;
use margay_client::resources::map::{Get, Map, Put};
use margay_client::sync::{Client, Session};
use margay_client::{Options, QueryLevel, ReadAt, Token};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

const KEY: &[u8] = b"register";
/// Shorter than any fault, so that a replica which is left behind is beyond it.
const STALENESS_MAX: Duration = Duration::from_millis(50);
/// Between two steps of a client. It keeps the test cheap.
const PAUSE: Duration = Duration::from_millis(25);

/// What a client does, again and again.
#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    /// Writes, and gives a token away.
    Write,
    /// Reads in its session.
    Ask(QueryLevel),
    /// Reads without one.
    Read(QueryLevel),
    /// Reads in its session, with a bound on staleness.
    AskRecent,
    /// Takes the newest token of the writers.
    TakeToken,
}

/// What all clients share.
#[derive(Default)]
pub(super) struct History {
    operations: Mutex<Vec<Operation>>,
    /// The last token, and the version that its giver had written.
    token: Mutex<Option<(Token, u64)>>,
    clients: AtomicUsize,
    writes_begun: AtomicU64,
    /// Answered reads that were meant for followers.
    pub(super) follower_reads: AtomicU64,
    pub(super) is_over: AtomicBool,
}

impl History {
    pub(super) fn operations(&self) -> MutexGuard<'_, Vec<Operation>> {
        self.operations.lock().expect("no client has failed")
    }

    fn token(&self) -> MutexGuard<'_, Option<(Token, u64)>> {
        self.token.lock().expect("no client has failed")
    }

    /// Waits until so many writes that begin from now on have completed.
    pub(super) fn advance(&self, count: usize) {
        let since_ns = now_ns();
        eventually("more writes", || {
            let operations = self.operations();
            let new = operations.iter().rev().take_while(|it| it.end > since_ns);
            let done = new.filter(|it| it.kind == "write" && it.call > since_ns);
            (done.count() >= count).ok_or("too few")
        });
    }
}

/// A client. Its session outlives all faults, so the outcome of every write becomes known.
pub(super) struct User<'a> {
    history: &'a History,
    number: usize,
    read_at: ReadAt,
    client: Client,
    session: Session<Map>,
    token: u64,
}

impl<'a> User<'a> {
    /// It gives a node up that is silent for `silence`.
    pub(super) fn new(
        history: &'a History,
        endpoints: &str,
        read_at: ReadAt,
        silence: Duration,
    ) -> Self {
        let options = Options {
            session_timeout_ms: 300_000,
            silence_ns: silence.as_nanos().try_into().expect("it is short"),
            ..Options::default()
        };
        let client = Client::connect_with(endpoints, options, PATIENCE).expect("the cluster runs");
        let client = client.read_at(read_at);
        Self {
            history,
            number: history.clients.fetch_add(1, Relaxed),
            read_at,
            session: client.session("kv").expect("it was created"),
            client,
            token: 0,
        }
    }

    /// Repeats these steps until the history is over.
    pub(super) fn repeat(mut self, steps: &[Step]) {
        while !self.history.is_over.load(Relaxed) {
            steps.iter().for_each(|step| self.take(*step));
            pass(PAUSE);
        }
    }

    pub(super) fn take(&mut self, step: Step) {
        match step {
            Step::Write => self.write(),
            Step::Ask(level) => self.read(level, true, None),
            Step::Read(level) => self.read(level, false, None),
            Step::AskRecent => self.read(QueryLevel::Sequential, true, Some(STALENESS_MAX)),
            Step::TakeToken => {
                let newest = self.history.token().clone();
                if let Some((token, version)) = newest {
                    self.client.at_least(&token).expect("it is of this history");
                    self.token = self.token.max(version);
                }
            }
        }
    }

    fn write(&self) {
        let value = self.history.writes_begun.fetch_add(1, Relaxed) + 1;
        let put = Put {
            key: KEY,
            value: &value.to_le_bytes(),
        };
        let call = now_ns();
        let written = self.session.call(&put).expect("an output");
        let version = written.expect("there is room").version;
        self.note("write", call, (version, value), Promise::WRITE);
        let token = self.session.token().expect("a token");
        *self.history.token() = Some((token, version));
    }

    fn read(&self, level: QueryLevel, is_in_session: bool, age: Option<Duration>) {
        let session = age.map_or(self.session.clone(), |it| self.session.no_staler_than(it));
        let call = now_ns();
        let answer = match is_in_session {
            true => session.ask(&Get { key: KEY }, level),
            false => session.read(&Get { key: KEY }, level),
        };
        let answer = answer.expect("an answer");
        let found = answer.value().expect("it decodes").map_or((0, 0), |it| {
            let value = it.value.try_into().expect("writers put eight bytes");
            (it.version, u64::from_le_bytes(value))
        });
        let promise = Promise {
            level,
            is_in_session,
            token: self.token,
            staleness_ns_max: age.and_then(|it| it.as_nanos().try_into().ok()),
        };
        self.note("read", call, found, promise);
        if self.read_at == ReadAt::Follower {
            self.history.follower_reads.fetch_add(1, Relaxed);
        }
    }

    fn note(&self, kind: &'static str, call: u64, (version, value): (u64, u64), promise: Promise) {
        // The end is read under the lock, so that the history is ordered by it.
        let mut operations = self.history.operations();
        operations.push(Operation {
            client: self.number,
            kind,
            value,
            call,
            end: now_ns(),
            version,
            promise,
        });
    }
}
