//! Sends gRPC calls to one cluster that serves etcd's API, and collects their outcomes.
//!
//! An *operation* is the unit whose latency is measured. It is usually a single call. A lease operation is four calls
//! in sequence: grant, put, renew and revoke. A `Job` describes one call.
//!
//! One thread drives all connections with `poll`. Each connection has at most `--in-flight` operations in flight.

use super::http2::CallEvent;
use super::jobs::{AnswerChecker, Call, Job, Outcome};
use super::keys::Keys;
use super::ledger::Ledger;
use super::link::Link;
use super::messages::{self, Compare, LeaseRequest, RequestOp, TxnRequest, WatchRequest};
use super::quota_guard::QuotaGuard;
use super::route::Route;
use crate::failure::{Exit, Failure};
use crate::load::worker::{DRAIN_TIMEOUT, TURN_NS_MAX, nanoseconds};
use crate::plan::etcd::Etcd;
use crate::stop::StopFlag;
use margay_client::clock::now_ns;
use rustix::event::{Timespec, poll};
use std::collections::VecDeque;

/// How long `drop` waits at most for operations that are still in flight. It waits only with `--remove-keys`, so that a
/// late write does not recreate a key after the generator has removed its keys.
const DROP_WAIT_NS: u64 = 3_000_000_000;
const READ_BUFFER_BYTES: usize = 256 << 10;
/// The TTL of the leases. It is long enough for an operation to revoke its lease in time. It is also short enough that
/// the lease of a failed operation soon expires.
const LEASE_SECONDS: i64 = 60;

/// Drives the connections to one cluster.
pub(super) struct CallDriver<'a> {
    pub(super) options: &'a Etcd,
    stop: &'a StopFlag,
    links: Vec<Link>,
    /// The free slots for operations: one entry for each further operation that may begin. An entry is the index in
    /// `links` of the connection to use.
    free_slots: VecDeque<usize>,
    keys: Keys,
    quota_guard: &'a mut QuotaGuard,
    answers: AnswerChecker<'a>,
    buffer: Vec<u8>,
    /// The time of the last outcome, or the time at which an operation began on an idle driver, whichever is later.
    /// `is_silent` measures from here.
    last_progress_ns: u64,
}

impl<'a> CallDriver<'a> {
    pub(super) fn connect(
        options: &'a Etcd,
        route: &Route,
        ledger: &'a mut Ledger,
        quota_guard: &'a mut QuotaGuard,
        stop: &'a StopFlag,
    ) -> Result<Self, Failure> {
        let count = usize::from(options.connections);
        let links = (0..count).map(|it| Link::connect(route, it)?.into_nonblocking());
        quota_guard.on_status(None, 0);
        Ok(Self {
            quota_guard,
            options,
            stop,
            links: links.collect::<Result<_, _>>()?,
            free_slots: (0..count)
                .cycle()
                .take(count * usize::from(options.in_flight))
                .collect(),
            keys: Keys::new(options),
            answers: AnswerChecker {
                ledger,
                watchers: Vec::new(),
                outcomes: Vec::new(),
                follow_ups: Vec::new(),
                violation: None,
                ended: None,
            },
            buffer: vec![0; READ_BUFFER_BYTES],
            last_progress_ns: now_ns(),
        })
    }

    pub(super) fn has_capacity(&self) -> bool {
        !self.free_slots.is_empty()
    }

    pub(super) fn is_idle(&self) -> bool {
        self.in_flight_count() == 0
    }

    fn in_flight_count(&self) -> usize {
        self.links.len() * usize::from(self.options.in_flight) - self.free_slots.len()
    }

    /// Begins an operation. The caller must check `has_capacity` first, or the job is dropped. Fails if the operation
    /// is a write that might bring the store too close to its quota.
    pub(super) fn begin(&mut self, job: Job, began_ns: u64) -> Result<(), Failure> {
        if !matches!(job, Job::Get(_) | Job::ReadBack(_)) {
            self.quota_guard
                .admit_write()
                .map_err(|it| it.with("endpoint", self.links[0].address()))?;
        }
        if self.is_idle() {
            self.last_progress_ns = now_ns();
        }
        if let Some(link) = self.free_slots.pop_front() {
            self.send(link, job, began_ns);
        }
        Ok(())
    }

    /// Queues the call for `job` on the connection with the index `link`. The call remembers the revisions known now,
    /// as lower bounds for the revisions in its response.
    fn send(&mut self, link: usize, job: Job, began_ns: u64) {
        let (connection, keys, ledger) = (
            &mut self.links[link].connection,
            &mut self.keys,
            &self.answers.ledger,
        );
        let floors = |key_floor| (ledger.newest(), key_floor);
        let call = |key_floor| {
            Some(Call {
                job,
                began_ns,
                floors: floors(key_floor),
            })
        };
        match job {
            Job::Put(key) => connection.call(
                messages::PUT,
                &keys.put_request(key, began_ns, 0),
                call(0),
                false,
            ),
            Job::Get(key) | Job::ReadBack(key) => connection.call(
                messages::RANGE,
                &keys.get_request(key),
                call(ledger.revision_of(key)),
                false,
            ),
            Job::Txn(key) => {
                let (get, known) = (keys.get_request(key), ledger.revision_of(key));
                let txn = TxnRequest {
                    compare: Some(Compare {
                        target: messages::MOD_REVISION,
                        key: get.key.clone(),
                        mod_revision: Some(known),
                    }),
                    success: Some(RequestOp {
                        range: None,
                        put: Some(keys.put_request(key, began_ns, 0)),
                    }),
                    failure: Some(RequestOp {
                        range: Some(get),
                        put: None,
                    }),
                };
                connection.call(messages::TXN, &txn, call(known), false);
            }
            Job::Grant(_) => {
                let number = LEASE_SECONDS;
                connection.call(messages::GRANT, &LeaseRequest { number }, call(0), false);
            }
            Job::PutLeased(key, lease) => connection.call(
                messages::PUT,
                &keys.put_request(key, began_ns, lease),
                call(0),
                false,
            ),
            Job::Renew(_, number) => {
                connection.call(messages::RENEW, &LeaseRequest { number }, call(0), false)
            }
            Job::Revoke(_, number) => {
                connection.call(messages::REVOKE, &LeaseRequest { number }, call(0), false)
            }
            Job::Watch(_) => {
                let create = Some(Keys::full_range());
                connection.call(messages::WATCH, &WatchRequest { create }, call(0), true);
            }
        }
    }

    /// Creates the watchers that the options ask for, and waits until the server has answered the request for each
    /// watcher.
    pub(super) fn create_watchers(&mut self) -> Result<(), Failure> {
        for watcher in 0..self.options.watchers() {
            self.answers.watchers.push(None);
            self.send(
                usize::from(watcher) % self.links.len(),
                Job::Watch(watcher),
                0,
            );
        }
        while self.answers.watchers.contains(&None) {
            self.turn(u64::MAX)?;
            self.require_progress()?;
        }
        Ok(())
    }

    /// Runs all `jobs` to completion. Fails as soon as one of them fails.
    pub(super) fn run_all(mut self, jobs: impl Iterator<Item = Job>) -> Result<(), Failure> {
        let mut jobs = jobs.peekable();
        while jobs.peek().is_some() || !self.is_idle() {
            while let Some(job) = jobs.next_if(|_| self.has_capacity()) {
                self.begin(job, now_ns())?;
            }
            for outcome in self.turn(u64::MAX)? {
                if let Outcome::Failed(reason) = outcome {
                    let failure = Failure::new(Exit::Refused, "a call has failed")
                        .with("endpoint", self.links[0].address());
                    return Err(failure.with("reason", reason.unwrap_or_default()));
                }
            }
        }
        Ok(())
    }

    /// Returns whether the cluster has made no progress (see `last_progress_ns`) for longer than `DRAIN_TIMEOUT`.
    pub(super) fn is_silent(&self) -> bool {
        now_ns().saturating_sub(self.last_progress_ns) > nanoseconds(DRAIN_TIMEOUT)
    }

    fn require_progress(&self) -> Result<(), Failure> {
        match self.is_silent() {
            true => Err(self.links[0].timeout_failure()),
            false => Ok(()),
        }
    }

    /// Runs one iteration of the event loop: flushes the connections, waits for input until `until_ns` at the latest,
    /// and returns the new outcomes. Also requests the store's size when the quota guard needs it.
    pub(super) fn turn(&mut self, until_ns: u64) -> Result<Vec<Outcome>, Failure> {
        self.stop.check()?;
        if self
            .quota_guard
            .try_begin_poll(now_ns(), self.in_flight_count() as u64)
        {
            self.links[0]
                .connection
                .call(messages::STATUS, &(), None, false);
        }
        self.poll_links(until_ns)?;
        if let Some(violation) = self.answers.violation.take().filter(|_| self.options.check) {
            return Err(self.check_failure(violation));
        }
        if let Some(reason) = self.answers.ended.take() {
            return Err(Failure::new(Exit::Refused, "a watcher has ended").with("reason", reason));
        }
        if !self.answers.outcomes.is_empty() {
            self.last_progress_ns = now_ns();
        } else if !self.is_idle() {
            self.require_progress()?;
        }
        Ok(std::mem::take(&mut self.answers.outcomes))
    }

    /// Builds the failure that reports a violation of `--check`. `found` describes the violation.
    pub(super) fn check_failure(&self, found: String) -> Failure {
        let failure = Failure::new(Exit::ConditionFalse, "the check failed");
        failure
            .with("endpoint", self.links[0].address())
            .with("found", found)
    }

    /// Flushes all connections, waits for a socket until `until_ns` at the latest, and reads from those that are ready.
    fn poll_links(&mut self, until_ns: u64) -> Result<(), Failure> {
        self.links.iter_mut().try_for_each(Link::flush)?;
        let mut polled = Vec::from_iter(self.links.iter().map(Link::poll_fd));
        let wait_ns = until_ns.saturating_sub(now_ns()).min(TURN_NS_MAX);
        // The error is ignored: if a signal interrupts the wait, no socket is marked as ready.
        let _ = poll(
            &mut polled,
            Some(&Timespec {
                tv_sec: 0,
                tv_nsec: wait_ns.cast_signed(),
            }),
        );
        let ready: Vec<usize> = (0..polled.len())
            .filter(|at| !polled[*at].revents().is_empty())
            .collect();
        ready.into_iter().try_for_each(|link| self.receive(link))
    }

    /// Reads from the connection with the index `at`. Frees the slots of completed operations, and sends the next calls
    /// of lease operations. A response without a `Call` answers the quota guard's status request.
    fn receive(&mut self, at: usize) -> Result<(), Failure> {
        let deliver = |call, event: CallEvent<'_>| match call {
            Some(call) => self
                .free_slots
                .extend(self.answers.on_event(call, event).then_some(at)),
            None => self
                .quota_guard
                .on_status(event.decoded().ok().as_ref(), now_ns()),
        };
        self.links[at].receive(&mut self.buffer, deliver)?;
        for call in std::mem::take(&mut self.answers.follow_ups) {
            self.send(at, call.job, call.began_ns);
        }
        Ok(())
    }
}

impl Drop for CallDriver<'_> {
    fn drop(&mut self) {
        let end_ns = now_ns() + DROP_WAIT_NS;
        while self.options.remove_keys && !self.is_idle() && now_ns() < end_ns {
            if self.poll_links(end_ns).is_err() {
                break;
            }
        }
    }
}
