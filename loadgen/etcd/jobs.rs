//! What calls are for, and what their answers mean.

use super::http2::Arrival;
use super::keys::origin;
use super::ledger::{Judged, Ledger};
use super::messages::{self, Done, Found, Lease, TxnDone, Watched};
use prost::Message;

/// What a call is for. Most name a key by its number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Job {
    Put(u32),
    Get(u32),
    Txn(u32),
    /// It goes on with the next three, which have the id of the lease.
    Grant(u32),
    PutLeased(u32, i64),
    Renew(u32, i64),
    Revoke(u32, i64),
    ReadBack(u32),
    /// The stream of the watcher with this number.
    Watch(u16),
}

/// A call under way.
#[derive(Clone, Copy, Debug)]
pub(super) struct Call {
    pub(super) job: Job,
    pub(super) began_ns: u64,
    /// The newest revision that was known when it was sent: of the store, and of its key.
    pub(super) floors: (u64, u64),
}

/// What has happened to an operation that began at this time.
#[derive(Debug)]
pub(super) enum Outcome {
    Done(u64),
    /// With its reason, if that is known.
    Failed(Option<String>),
    /// A watcher has got its event.
    Seen(u64),
}

/// Turns answers into outcomes, and into the next calls of their jobs.
pub(super) struct Answers<'a> {
    pub(super) ledger: &'a mut Ledger,
    /// The last revision of each watcher that is created.
    pub(super) watchers: Vec<Option<u64>>,
    pub(super) outcomes: Vec<Outcome>,
    pub(super) following: Vec<Call>,
    /// The first answer that cannot be right.
    pub(super) wrong: Option<String>,
    /// Why a watcher has ended.
    pub(super) ended: Option<String>,
}

impl Answers<'_> {
    /// Returns whether the operation of this call is over.
    pub(super) fn take(&mut self, call: Call, arrival: Arrival<'_>) -> bool {
        let before = self.following.len();
        let judged = match arrival {
            Arrival::Message(bytes) => self.judge(call, bytes).map_err(|it| Some(it.to_string())),
            Arrival::Failure(reason) => Err(reason),
        };
        let is_over = self.following.len() == before && !matches!(call.job, Job::Watch(_));
        match judged {
            Ok(judged) => {
                self.wrong = self.wrong.take().or(judged.err());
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

    fn judge(&mut self, call: Call, bytes: &[u8]) -> Result<Judged, prost::DecodeError> {
        let (ledger, (of_store, of_key)) = (&mut *self.ledger, call.floors);
        let mut go_on = |job| self.following.push(Call { job, ..call });
        let revision = |header: Option<messages::Header>| header.map_or(0, |it| it.revision);
        Ok(match call.job {
            Job::Put(key) => ledger.on_write(
                (key, call.began_ns),
                of_store,
                revision(Done::decode(bytes)?.header),
            ),
            Job::Get(key) => ledger.on_read(key, of_key, Found::decode(bytes)?.kvs.first()),
            Job::ReadBack(key) => ledger.on_read_back(key, Found::decode(bytes)?.kvs.first()),
            Job::Txn(key) => match TxnDone::decode(bytes)? {
                TxnDone {
                    succeeded: true,
                    header,
                    ..
                } => {
                    let written = ledger.on_write((key, call.began_ns), of_store, revision(header));
                    written.and(ledger.on_replaced(of_key))
                }
                // The comparison has failed, so the key must be newer.
                TxnDone { step, .. } => ledger.on_read(
                    key,
                    of_key + 1,
                    step.and_then(|it| it.range?.kvs.pop()).as_ref(),
                ),
            },
            Job::Grant(key) => {
                go_on(Job::PutLeased(key, Lease::decode(bytes)?.id));
                Ok(())
            }
            Job::PutLeased(key, lease) => {
                let revision = revision(Done::decode(bytes)?.header);
                go_on(Job::Renew(key, lease));
                ledger.on_write((key, call.began_ns), of_store, revision)
            }
            Job::Renew(key, lease) => {
                let is_alive = Lease::decode(bytes)?.ttl > 0;
                go_on(Job::Revoke(key, lease));
                is_alive
                    .then_some(())
                    .ok_or_else(|| format!("lease {lease} has ended early"))
            }
            Job::Revoke(..) => Ok(()),
            Job::Watch(watcher) => self.on_watched(watcher, &Watched::decode(bytes)?),
        })
    }

    fn on_watched(&mut self, watcher: u16, watched: &Watched) -> Judged {
        if watched.canceled {
            self.ended = Some("it was cancelled".to_owned());
        }
        let (last, mut judged) = (self.watchers[usize::from(watcher)].get_or_insert(0), Ok(()));
        for pair in watched.events.iter().flat_map(|it| &it.kv) {
            if std::mem::replace(last, pair.mod_revision) >= pair.mod_revision {
                judged = Err(format!(
                    "a watcher got revision {} twice, or out of order",
                    pair.mod_revision
                ));
            }
            self.outcomes
                .extend(origin(&pair.value).map(|(_, began_ns)| Outcome::Seen(began_ns)));
        }
        judged
    }
}
