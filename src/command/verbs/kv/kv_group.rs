//! Implements the reads and writes of the `margay kv` subcommands, for a keyspace that runs the state machine `kv`.
//!
//! That machine numbers its transactions with *revisions*, as etcd does. The *version* of a key is the revision of its
//! last put. A `Position` identifies one change: it consists of a revision, and the number of the change within that
//! revision.

use crate::cluster::keyspaces;
use crate::terminal::refused;
use margay_client::sync::{Client, Events, Session};
use margay_client::{Answered, ClientError, QueryLevel, Refusal};
use margay_engine::codes::{Code, Failure};
use margay_engine::limits::COMMAND_BYTES_MAX;
use margay_machine::{COMMAND_HEADER_BYTES, Command, Decode, Encode, Query};
use margay_resources::kv::{
    As, At, Caller, Committed, Compact, Compare, Field, Grant, Keys, Kv, Listen, Moved, Overview,
    Pair, Position, Put, Range, Refused, Relation, Revoke, Stage, Staged, Standing, Status, Step,
    Transaction, Txn, Upload, Uploaded, Value,
};
use std::cell::OnceCell;
use std::time::Duration;

/// A client for the only Raft group of a `kv` keyspace. Each call gets the full timeout.
#[derive(Clone)]
pub(super) struct KvGroup {
    pub(super) client: Client,
    pub(super) session: Session<Kv>,
    pub(super) endpoints: Vec<String>,
    /// The name of the keyspace.
    pub(super) name: String,
    /// Caches whether the group runs at least version 3 of the machine, which has users and permissions. If so, the
    /// requests that permissions apply to are wrapped in `As(Caller::Owner, ..)`, which exempts them.
    pub(super) supports_callers: OnceCell<bool>,
}

/// A key with its version and value, as read from its group.
pub(super) struct KeyEntry {
    pub(super) key: Vec<u8>,
    pub(super) version: u64,
    /// The length of the complete value.
    pub(super) value_bytes: u64,
    /// The value. It is truncated or empty if the request limited its length.
    pub(super) value: Vec<u8>,
}

/// The keys of a range, all read from the same state of the store.
pub(super) struct Listing {
    pub(super) entries: Vec<KeyEntry>,
    /// Whether more keys match than the request's limit allowed.
    pub(super) has_more: bool,
    /// The state that was read: it includes all changes before this position, and no others.
    pub(super) before: Position,
}

/// The outcome of a put or a deletion.
pub(super) struct ChangeResult {
    /// The revision that the operation created; `None` if it changed nothing.
    pub(super) revision: Option<u64>,
    /// The version that the key had before the operation; `None` if the key did not exist.
    pub(super) old_version: Option<u64>,
}

impl KvGroup {
    /// Runs a query, and passes its decoded answer to `read`.
    ///
    /// The query is sent within a client session because of *forced recoveries*, in which an operator makes a group
    /// continue without its quorum. The machine learns of a recovery when a session is opened, so a query in a session
    /// is answered by a machine that knows of it.
    pub(super) fn ask<Q: Query<Kv> + Copy, T>(
        &self,
        query: &Q,
        level: QueryLevel,
        read: impl FnOnce(Q::Output<'_>) -> Result<T, Failure>,
    ) -> Result<T, Failure>
    where
        As<'static, Q>: Query<Kv>,
    {
        // The answer has the same type with and without the wrapper `As`, so both replies are decoded as `Q::Output`.
        let reply = match self.supports_callers()? {
            true => self
                .session
                .ask(&As(Caller::Owner, *query), level)
                .map(Answered::into_reply),
            false => self.session.ask(query, level).map(Answered::into_reply),
        };
        let reply = reply.map_err(|error| self.failure(error))?;
        read(
            Decode::decode(&reply.bytes)
                .map_err(|error| self.failure(ClientError::BadAnswer(error.to_string())))?,
        )
    }

    /// Returns the status of the store, which includes its newest revision.
    pub(super) fn status(&self, level: QueryLevel) -> Result<Standing, Failure> {
        let answer = self.session.ask(&Status, level);
        answer
            .and_then(|it| it.value())
            .map_err(|error| self.failure(error))
    }

    fn supports_callers(&self) -> Result<bool, Failure> {
        if let Some(known) = self.supports_callers.get() {
            return Ok(*known);
        }
        let is_supported = match self
            .session
            .ask(&Overview, QueryLevel::Sequential)
            .and_then(|it| it.value())
        {
            Err(ClientError::Refused(Refusal::BadOperation)) => false,
            answer => answer.map_err(|error| self.failure(error))?.takes_callers,
        };
        Ok(*self.supports_callers.get_or_init(|| is_supported))
    }

    /// Reads the keys of a range page by page, up to `range.pairs_max` keys. All pages are read from the same state of
    /// the store. Truncates values to `value_bytes_max`.
    pub(super) fn list(
        &self,
        range: Range<'_>,
        level: QueryLevel,
        value_bytes_max: u32,
    ) -> Result<Listing, Failure> {
        let (mut entries, mut at, mut from) = (Vec::new(), range.at, range.from.to_vec());
        loop {
            let mut ask = range;
            (ask.at, ask.from) = (at, &from);
            ask.pairs_max -= entries.len() as u64;
            let (before, has_more, next) = self.ask(&ask, level, |page| {
                let page = page.map_err(|why| self.refused(why))?;
                for pair in &page.pairs {
                    entries.push(self.fetch_entry(pair, level, value_bytes_max)?);
                }
                let has_more = page.count > page.pairs.len() as u64;
                Ok((page.before, has_more, page.next.map(<[u8]>::to_vec)))
            })?;
            let Some(next) = next.filter(|_| !has_more) else {
                return Ok(Listing {
                    entries,
                    has_more,
                    before,
                });
            };
            (at, from) = (At::Before(before), next);
        }
    }

    /// Copies a key and its value from a page. If the page has only the beginning of a long value, fetches the rest, up
    /// to `value_bytes_max`.
    pub(super) fn fetch_entry(
        &self,
        pair: &Pair<'_>,
        level: QueryLevel,
        value_bytes_max: u32,
    ) -> Result<KeyEntry, Failure> {
        let wanted_bytes = u32::try_from(pair.value_bytes).unwrap_or(u32::MAX);
        let wanted_bytes = wanted_bytes.min(value_bytes_max) as usize;
        let mut value = pair.value[..wanted_bytes.min(pair.value.len())].to_vec();
        while value.len() < wanted_bytes {
            self.ask(&Value::of(pair, value.len() as u64), level, |piece| {
                value.extend(piece.map_err(|why| self.refused(why))?);
                Ok(())
            })?;
        }
        value.truncate(wanted_bytes);
        Ok(KeyEntry {
            key: pair.key.to_vec(),
            version: pair.position.revision,
            value_bytes: pair.value_bytes,
            value,
        })
    }

    /// Sets a key. If `expected` is given, the key must have that version, where 0 means that the key must not exist.
    /// With a `ttl`, the key is attached to a new lease, and is deleted when the lease expires.
    pub(super) fn put(
        &self,
        mut put: Put<'_>,
        expected: Option<u64>,
        ttl: Option<Duration>,
    ) -> Result<ChangeResult, Failure> {
        let mut lease = None;
        if let Some(ttl) = ttl {
            let seconds = ttl
                .as_secs()
                .saturating_add((ttl.subsec_nanos() > 0).into());
            let granted = self.call_as_owner(Grant::new(seconds))?;
            lease = Some(granted.map_err(|why| self.refused(why))?.id);
            put.lease = lease;
        }
        let changed = self.change(put.key, Step::Put(put).into(), expected)?;
        if let Some(id) = lease.filter(|_| changed.revision.is_none()) {
            // The put did not happen, so the lease is unused. If revoking it fails, it expires anyway.
            let _ = self.call_as_owner(Revoke(id));
        }
        Ok(changed)
    }

    /// Commits `txn`, which changes `key`. If `expected` is given, the change happens only if the key has that version.
    pub(super) fn change<'a>(
        &self,
        key: &'a [u8],
        mut txn: Txn<'a>,
        expected: Option<u64>,
    ) -> Result<ChangeResult, Failure> {
        if let Some(version) = expected {
            let field = Field::Modified(i64::try_from(version).unwrap_or(i64::MAX));
            let compare = Compare::new(Keys::One(key), field, Relation::Equal);
            txn = Txn::when(vec![compare], txn, Txn::default());
        }
        let committed = self.commit(&txn)?.map_err(|why| self.refused(why))?;
        let revision = (committed.changes > 0).then_some(committed.revision);
        let old_version = match (revision, expected) {
            (Some(_), Some(version)) => Some(version).filter(|it| *it > 0),
            (None, None) => None,
            (None, Some(_)) => self.version(key, Position::after(committed.revision))?,
            // The change was applied, but the message of a failed read may claim that nothing was changed. So replace
            // that failure.
            (Some(revision), None) => {
                let old_version = self.version(key, Position::new(revision, 0));
                old_version.map_err(|failure| {
                    Failure::new(Code::OutcomeUnknown)
                        .with("reason", failure.summary())
                        .with("changed", format!("the key, in revision {revision}"))
                        .remedy("do not repeat it: only the version before is unknown")
                })?
            }
        };
        Ok(ChangeResult {
            revision,
            old_version,
        })
    }

    /// Returns the version that `key` had just before the position `before`, or `None` if the key did not exist then.
    fn version(&self, key: &[u8], before: Position) -> Result<Option<u64>, Failure> {
        let mut range = Range::new(Keys::One(key));
        (range.at, range.has_values) = (At::Before(before), false);
        let listing = self.list(range, QueryLevel::Linearizable, 0)?;
        Ok(listing.entries.first().map(|it| it.version))
    }

    /// Deletes all keys with a prefix, and adds their number to `count`. This normally takes one revision. An older
    /// version of the machine refuses to delete too many keys at once. The keys are then deleted page by page, until
    /// the rest can be deleted in one revision.
    pub(super) fn delete_prefix(&self, prefix: &[u8], count: &mut u64) -> Result<(), Failure> {
        let mut range = Range::new(Keys::Prefix(prefix));
        range.pairs_max = 0;
        loop {
            match self.commit(&Txn::delete(range.keys))? {
                Ok(committed) => {
                    *count += u64::from(committed.changes);
                    return Ok(());
                }
                Err(Refused::TooLarge) => {}
                Err(why) => return Err(self.refused(why)),
            }
            let next = self.ask(&range, QueryLevel::Linearizable, |page| {
                let page = page.map_err(|why| self.refused(why))?;
                Ok(page.next.map(<[u8]>::to_vec))
            })?;
            if let Some(next) = next {
                let committed = self.commit(&Txn::delete(Keys::Between(prefix, &next)))?;
                *count += u64::from(committed.map_err(|why| self.refused(why))?.changes);
            }
        }
    }

    /// Discards the history before `revision`, which defaults to the newest revision. Returns the oldest revision that
    /// is left.
    pub(super) fn compact(&self, revision: Option<u64>) -> Result<u64, Failure> {
        let newest = || self.status(QueryLevel::Linearizable).map(|it| it.revision);
        let revision = revision.map_or_else(newest, Ok)?;
        match self.call_as_owner(Compact(revision))? {
            Ok(_) => Ok(revision),
            Err(Refused::Compacted(oldest)) => Ok(oldest),
            Err(why) => Err(self.refused(why)),
        }
    }

    /// Subscribes to the events that signal new changes. Returns `None` if that fails. The failure is not reported,
    /// because a watch also works without the events, only more slowly.
    pub(super) fn listen(&self) -> Option<Events<Moved>> {
        let events = self.session.events().ok()?;
        self.call(&Listen(true)).ok().map(|_| events)
    }

    /// Commits a transaction. If it is too large for one command, it is split over several.
    ///
    /// Even a single put can be too large. `margay kv put` accepts any value that fits into a command of the other
    /// key-value machine, `map`, and a transaction has more overhead than such a command.
    fn commit(&self, txn: &Txn<'_>) -> Result<Result<Committed, Refused>, Failure> {
        if self.supports_callers()? {
            return self.commit_as_owner(txn.clone().into());
        }
        let mut bytes = Vec::new();
        txn.encode(&mut bytes);
        if bytes.len() <= COMMAND_BYTES_MAX - COMMAND_HEADER_BYTES {
            return self.call(txn);
        }
        let (first, rest) = bytes.split_at(bytes.len() / 2);
        match self.call(&Stage(first))? {
            Ok(id) => self.call(&Staged(id, rest)),
            Err(why) => Ok(Err(why)),
        }
    }

    /// Implements `commit` for a machine that has permissions. A large transaction is first uploaded in pieces. The
    /// ticket identifies the upload, and the ticket 0 starts a new one.
    fn commit_as_owner(
        &self,
        transaction: Transaction<'_>,
    ) -> Result<Result<Committed, Refused>, Failure> {
        let (mut bytes, mut ticket) = (Vec::new(), 0);
        transaction.encode(&mut bytes);
        if bytes.len() < COMMAND_BYTES_MAX - COMMAND_HEADER_BYTES {
            return self.call(&As(Caller::Owner, transaction));
        }
        for piece in bytes.chunks(COMMAND_BYTES_MAX / 2) {
            ticket = self
                .call(&Upload(ticket, piece))?
                .map_err(|why| self.refused(why))?;
        }
        self.call(&As(Caller::Owner, Uploaded(ticket, false)))
    }

    fn call_as_owner<C: Command<Kv>>(&self, command: C) -> Result<C::Output, Failure>
    where
        As<'static, C>: Command<Kv, Output = C::Output>,
    {
        match self.supports_callers()? {
            true => self.call(&As(Caller::Owner, command)),
            false => self.call(&command),
        }
    }

    fn call<C: Command<Kv>>(&self, command: &C) -> Result<C::Output, Failure> {
        self.session
            .call(command)
            .map_err(|error| self.failure(error))
    }

    fn failure(&self, error: ClientError) -> Failure {
        keyspaces::machine_call_failure(&self.client, &self.endpoints, &self.name, error)
    }

    /// Converts a refusal by the machine into the failure for the user.
    pub(super) fn refused(&self, why: Refused) -> Failure {
        let failure = refused::keyspace(&self.name).because(why);
        if let Refused::Compacted(oldest) = why {
            failure
                .remedy(format!("the oldest that is left: --revision {oldest}"))
                .remedy("a watch can also begin again with all present values: --after 0")
        } else if why == Refused::Full {
            failure
                .remedy(format!(
                    "delete keys, then: margay kv compact {}",
                    self.name
                ))
                .remedy(format!(
                    "or: margay keyspace alter {} --options bytes_max=..",
                    self.name
                ))
        } else {
            failure
        }
    }
}
