//! Defines the kinds of calls to etcd's API (`Job`), and turns their responses into outcomes.
//!
//! An *operation* is the unit whose latency is measured. It is usually a single call, but a lease operation is four
//! calls in sequence. Responses are checked against the `Ledger`, which records the revisions that the store has
//! reported.

use super::http2::CallEvent;
use super::keys::decode_value_header;
use super::ledger::{CheckResult, Ledger};
use super::messages::{
    self, LeaseResponse, PutResponse, RangeResponse, TxnResponse, WatchResponse,
};
use prost::Message;

/// The kind of one call. Keys are identified by number, and the `u32` in each variant is such a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Job {
    Put(u32),
    Get(u32),
    Txn(u32),
    /// The first call of a lease operation. `PutLeased`, `Renew` and `Revoke` follow in this order. Their `i64` is the
    /// lease id.
    Grant(u32),
    PutLeased(u32, i64),
    Renew(u32, i64),
    Revoke(u32, i64),
    /// The final read of a key, after all writes have ended.
    ReadBack(u32),
    /// The streaming call of the watcher with this number.
    Watch(u16),
}

/// A call that is in flight.
#[derive(Clone, Copy, Debug)]
pub(super) struct Call {
    pub(super) job: Job,
    pub(super) began_ns: u64,
    /// Two lower bounds for checking the response. Both are taken from the ledger when the call is sent:
    ///
    /// * The highest revision of any acknowledged put. A new put must get a higher revision.
    /// * The newest known revision of the key, or 0 if the call does not read the key. A read must not return a lower
    ///   revision.
    pub(super) floors: (u64, u64),
}

/// The outcome of an operation, or the arrival of a watch event.
#[derive(Debug)]
pub(super) enum Outcome {
    /// The operation succeeded. Holds the time at which it began, in nanoseconds.
    Done(u64),
    /// The operation failed. Holds the reason, if it is known.
    Failed(Option<String>),
    /// A watcher received an event. Holds the time at which the put that caused the event began.
    WatchEvent(u64),
}

/// Checks responses, and turns them into outcomes and into the follow-up calls of lease operations.
pub(super) struct AnswerChecker<'a> {
    pub(super) ledger: &'a mut Ledger,
    /// For each watcher, the revision of its last event, or 0 before the first event. `None` until the server has
    /// answered the request to create the watcher.
    pub(super) watchers: Vec<Option<u64>>,
    pub(super) outcomes: Vec<Outcome>,
    pub(super) follow_ups: Vec<Call>,
    /// A description of the first response that broke a rule of the check.
    pub(super) violation: Option<String>,
    /// The reason why a watcher's stream has ended, if one has.
    pub(super) ended: Option<String>,
}

impl AnswerChecker<'_> {
    /// Handles the response or the failure of a call. Returns whether the call's operation has ended. Returns `false`
    /// for a watcher, which is not an operation.
    pub(super) fn on_event(&mut self, call: Call, event: CallEvent<'_>) -> bool {
        let before = self.follow_ups.len();
        let verdict = match event {
            CallEvent::Message(bytes) => self
                .validate(call, bytes)
                .map_err(|it| Some(it.to_string())),
            CallEvent::Failure(reason) => Err(reason),
        };
        let is_over = self.follow_ups.len() == before && !matches!(call.job, Job::Watch(_));
        match verdict {
            Ok(verdict) => {
                self.violation = self.violation.take().or(verdict.err());
                self.outcomes
                    .extend(is_over.then_some(Outcome::Done(call.began_ns)));
            }
            Err(reason) => match call.job {
                Job::Watch(_) => self.ended = Some(reason.unwrap_or_default()),
                Job::Put(key)
                | Job::Txn(key)
                | Job::PutLeased(key, _)
                | Job::Renew(key, _)
                | Job::Revoke(key, _) => {
                    self.ledger.on_failed_write(key);
                    self.outcomes.push(Outcome::Failed(reason));
                }
                Job::Get(_) | Job::Grant(_) | Job::ReadBack(_) => {
                    self.outcomes.push(Outcome::Failed(reason))
                }
            },
        }
        is_over
    }

    /// Decodes a response, checks it, and queues the next call if the response belongs to a lease operation. The outer
    /// error means that the response is malformed. The inner error is a broken rule.
    fn validate(&mut self, call: Call, bytes: &[u8]) -> Result<CheckResult, prost::DecodeError> {
        let (ledger, (store_floor, key_floor)) = (&mut *self.ledger, call.floors);
        let mut follow_up = |job| self.follow_ups.push(Call { job, ..call });
        let revision = |header: Option<messages::Header>| header.map_or(0, |it| it.revision);
        Ok(match call.job {
            Job::Put(key) => ledger.on_write(
                (key, call.began_ns),
                store_floor,
                revision(PutResponse::decode(bytes)?.header),
            ),
            Job::Get(key) => {
                ledger.on_read(key, key_floor, RangeResponse::decode(bytes)?.kvs.first())
            }
            Job::ReadBack(key) => {
                ledger.on_read_back(key, RangeResponse::decode(bytes)?.kvs.first())
            }
            Job::Txn(key) => match TxnResponse::decode(bytes)? {
                TxnResponse {
                    succeeded: true,
                    header,
                    ..
                } => {
                    let written =
                        ledger.on_write((key, call.began_ns), store_floor, revision(header));
                    written.and(ledger.on_replaced(key_floor))
                }
                // The transaction expected the key at revision `key_floor`. The comparison failed, so the key's
                // revision must be higher.
                TxnResponse { response, .. } => ledger.on_read(
                    key,
                    key_floor + 1,
                    response.and_then(|it| it.range?.kvs.pop()).as_ref(),
                ),
            },
            Job::Grant(key) => {
                follow_up(Job::PutLeased(key, LeaseResponse::decode(bytes)?.id));
                Ok(())
            }
            Job::PutLeased(key, lease) => {
                let revision = revision(PutResponse::decode(bytes)?.header);
                follow_up(Job::Renew(key, lease));
                ledger.on_write((key, call.began_ns), store_floor, revision)
            }
            Job::Renew(key, lease) => {
                let is_alive = LeaseResponse::decode(bytes)?.ttl > 0;
                follow_up(Job::Revoke(key, lease));
                is_alive.ok_or_else(|| format!("lease {lease} has ended early"))
            }
            Job::Revoke(..) => Ok(()),
            Job::Watch(watcher) => self.on_watch_response(watcher, &WatchResponse::decode(bytes)?),
        })
    }

    /// Checks that the revisions of a watcher's events rise, and records an outcome for each event.
    fn on_watch_response(&mut self, watcher: u16, response: &WatchResponse) -> CheckResult {
        if response.canceled {
            self.ended = Some("it was cancelled".to_owned());
        }
        let (last_revision, mut verdict) =
            (self.watchers[usize::from(watcher)].get_or_insert(0), Ok(()));
        for pair in response.events.iter().flat_map(|it| &it.kv) {
            if std::mem::replace(last_revision, pair.mod_revision) >= pair.mod_revision {
                verdict = Err(format!(
                    "a watcher got revision {} twice, or out of order",
                    pair.mod_revision
                ));
            }
            self.outcomes.extend(
                decode_value_header(&pair.value).map(|(_, began_ns)| Outcome::WatchEvent(began_ns)),
            );
        }
        verdict
    }
}
