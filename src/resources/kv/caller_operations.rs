//! Implements the operations on keys and leases that name their caller, so that the `kv` machine can check the caller's
//! rights. The commands in this file need at least version 3 of the machine. `state.added` is the part of the state
//! that version 3 added.
//!
//! "Users are enabled" means that authentication is on. A *door* is a proxy that serves etcd's API.
//! `record_door_activity` records that a door is running, which affects when leases expire.

use super::accounts::require;
use super::auth::{Access, As, Caller};
use super::bounds::{DIRECT_STEPS_MAX, PUTS_MAX, RENEWALS_MAX};
use super::commands::{
    Committed, Compact, Grant, Lease, PutAs, Refused, RenewAs, Revoke, Step, Transaction, Txn,
};
use super::keys::{Keys, Position};
use super::machine::{COMMITTED_BYTES_MAX, Kv, SMALL_OUTPUT_BYTES, session_of};
use super::queries::{Attached, ChangePage, Changes, Leases, Page, Range, Standing, Value};
use super::query_answers::{PAGE_VISITS_MAX, PreviousVersion};
use super::rights::Rights;
use super::transaction::Bounds;
use alloc::vec::Vec;
use margay_machine::{Answer, Apply, Commit, Context, Shortage, View};
use serde::{Deserialize, Serialize};

/// The number of keys of a `PutAs` that are prefetched into the CPU cache at once.
const PREFETCHED_KEYS: usize = 16;

/// Pins the history for this session (`true`), or removes the pin (`false`). Send it with [`As`]. Pinned history stays
/// readable with `At::Before` and `Changes`, even if it is compacted later. Pins are ignored when the store is nearly
/// full, and may be dropped when its nodes are short of disk space or memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Pin(pub bool);

/// The output of a [`Pin`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Pinned {
    /// The revision of the store.
    pub revision: u64,
    /// The position from which the pin keeps the changes readable. The state just before that position can be read too.
    pub from: Position,
}

/// Asks for one page of changes, for serving etcd watches. This query starts no subscription. It differs from
/// [`Changes`] in three ways:
///
/// * It runs with the rights of [`Caller::Owner`], which are unrestricted.
/// * The answer has [`Situation::rights_epoch`] in addition to the page of changes.
/// * As in etcd, a change's `previous` is the state that the key had before the transaction began, even if the
///   transaction changed the key several times. It is `None` if the transaction created the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Follow<'a>(#[serde(borrow)] pub Changes<'a>);

/// Asks for the extended status of the store, and is answered with a `Situation`. That holds the basic status (see
/// [`Status`](super::Status)), the state of users and roles, and whether the store is full.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Overview;

/// The extended status of a store, which is the answer to [`Overview`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Situation {
    /// The basic status, which is what the query [`Status`](super::Status) returns.
    pub standing: Standing,
    /// Whether operations may name their caller, which needs version 3 of the machine. Under older versions, commands
    /// with [`As`] are refused.
    pub takes_callers: bool,
    /// Whether authentication is on. While it is off, this is false even if the store has user accounts.
    pub has_users: bool,
    /// The number of changes of users and roles. As in etcd, switching authentication off counts too.
    pub account_changes: u64,
    /// A number that increases with each change of users or roles, and each time authentication is switched on or off.
    /// The expiry of a token does not change it.
    pub rights_epoch: u64,
    /// Whether a write was refused because the store was full, and would still not fit. A later put or new lease that
    /// fits clears this alarm, and so does `Manage::Disarm`.
    pub is_full: bool,
}

impl From<Standing> for Situation {
    /// Builds the extended status of a store that has only the basic status, because it predates version 3 of the
    /// machine.
    fn from(standing: Standing) -> Self {
        Self {
            standing,
            takes_callers: false,
            has_users: false,
            account_changes: 0,
            rights_epoch: 0,
            is_full: false,
        }
    }
}

impl Kv {
    pub(super) fn rights<'a>(&'a self, caller: Caller<'a>) -> Result<Rights<'a>, Refused> {
        Ok(Rights::of(&self.state.added.accounts, caller)?)
    }

    /// Checks that an operation may run without naming a caller. Fails while users are enabled.
    pub(super) fn check_anonymous_allowed(&self) -> Result<(), Refused> {
        self.rights(Caller::Anonymous).map(|_| ())
    }

    /// Checks that the caller has the rights for a transaction. As in etcd, an anonymous caller may run an empty
    /// transaction: one that has no `reads`, and no steps other than `If`s without comparisons.
    fn check_transaction_rights(
        &self,
        caller: Caller<'_>,
        transaction: &Transaction<'_>,
    ) -> Result<(), Refused> {
        let names_no_key =
            |it: &Step<'_>| matches!(it, Step::If { compares, .. } if compares.is_empty());
        if caller == Caller::Anonymous
            && transaction.reads.is_empty()
            && transaction.txn.steps.iter().all(names_no_key)
        {
            return Ok(());
        }
        Ok(self
            .rights(caller)?
            .require_transaction(transaction, &self.state.leases)?)
    }

    /// Checks the caller's rights, and runs a transaction.
    ///
    /// A long transaction can pause, and this function is then called again to resume it. The rights are checked only
    /// in the first call.
    pub(super) fn commit_as(
        &mut self,
        caller: Caller<'_>,
        transaction: &Transaction<'_>,
        context: &mut Context<Self>,
    ) -> Result<Committed, Refused> {
        if !self.paused.has_work() {
            self.check_transaction_rights(caller, transaction)?;
        }
        self.commit(&transaction.txn, Bounds::EXTENDED, context)
    }
}

impl Apply<As<'_, Transaction<'_>>> for Kv {
    type Output = Result<Committed, Refused>;
    const OUTPUT_BYTES_MAX: usize = COMMITTED_BYTES_MAX;
    const SINCE: u32 = 3;

    fn needs_room(&self, As(_, it): &As<'_, Transaction<'_>>, shortage: Shortage) -> bool {
        self.needs_room(&it.txn, shortage)
    }

    fn growth_bytes(&self, As(_, it): &As<'_, Transaction<'_>>) -> usize {
        self.deletion_bytes(&it.txn)
    }

    fn changed_items(&self, As(_, it): &As<'_, Transaction<'_>>) -> usize {
        self.changed_items(&it.txn)
    }

    fn apply(
        &mut self,
        commit: Commit<As<'_, Transaction<'_>>>,
        context: &mut Context<Self>,
    ) -> Self::Output {
        self.run_callback(context, |kv, context| {
            let As(caller, transaction) = &commit.command;
            require(
                transaction.txn.steps.len() <= DIRECT_STEPS_MAX,
                Refused::TooLarge,
            )?;
            kv.commit_as(*caller, transaction, context)
        })
    }
}

impl Apply<PutAs<'_>> for Kv {
    type Output = Result<Vec<Result<u64, Refused>>, Refused>;
    const OUTPUT_BYTES_MAX: usize = COMMITTED_BYTES_MAX;
    const SINCE: u32 = 4;

    fn changed_items(&self, PutAs(puts): &PutAs<'_>) -> usize {
        puts.len()
    }

    fn apply(&mut self, commit: Commit<PutAs<'_>>, context: &mut Context<Self>) -> Self::Output {
        self.run_callback(context, |kv, context| {
            let PutAs(puts) = &commit.command;
            require(puts.len() <= PUTS_MAX, Refused::TooLarge)?;
            let mut transaction = Transaction::from(Txn::default());
            let mut revisions = Vec::with_capacity(puts.len());
            for puts in puts.chunks(PREFETCHED_KEYS) {
                kv.state
                    .versions
                    .prefetch(puts.iter().map(|(_, put)| put.key));
                for &(caller, put) in puts {
                    transaction.txn.steps.clear();
                    transaction.txn.steps.push(Step::Put(put));
                    let committed = kv.commit_as(caller, &transaction, context);
                    // A transaction can pause only between two *slices* of its work, and one put needs only one slice.
                    assert!(!kv.paused.has_work(), "one put fits into a slice");
                    revisions.push(committed.map(|it| it.revision));
                }
            }
            Ok(revisions)
        })
    }
}

impl Apply<As<'_, Grant>> for Kv {
    type Output = Result<Lease, Refused>;
    const OUTPUT_BYTES_MAX: usize = SMALL_OUTPUT_BYTES;
    const SINCE: u32 = 3;

    fn apply(
        &mut self,
        commit: Commit<As<'_, Grant>>,
        context: &mut Context<Self>,
    ) -> Self::Output {
        let As(caller, grant) = commit.command;
        self.run_callback(context, |kv, context| {
            kv.record_door_activity(caller, context);
            kv.grant(caller, grant, context)
        })
    }
}

impl Apply<As<'_, Revoke>> for Kv {
    type Output = Result<u64, Refused>;
    const OUTPUT_BYTES_MAX: usize = SMALL_OUTPUT_BYTES;
    const SINCE: u32 = 3;
    const GROWS_STATE: bool = false;

    fn needs_room(&self, As(_, revoke): &As<'_, Revoke>, shortage: Shortage) -> bool {
        self.needs_room(revoke, shortage)
    }

    fn growth_bytes(&self, As(_, revoke): &As<'_, Revoke>) -> usize {
        self.growth_bytes(revoke)
    }

    fn changed_items(&self, As(_, revoke): &As<'_, Revoke>) -> usize {
        self.changed_items(revoke)
    }

    fn apply(
        &mut self,
        commit: Commit<As<'_, Revoke>>,
        context: &mut Context<Self>,
    ) -> Self::Output {
        let As(caller, Revoke(id)) = commit.command;
        self.run_callback(context, |kv, context| kv.revoke(caller, id, context))
    }
}

impl Apply<RenewAs<'_>> for Kv {
    type Output = Result<(u64, Vec<Result<u64, Refused>>), Refused>;
    const SINCE: u32 = 3;
    const GROWS_STATE: bool = false;

    fn changed_items(&self, RenewAs(leases): &RenewAs<'_>) -> usize {
        leases.len()
    }

    fn apply(&mut self, commit: Commit<RenewAs<'_>>, context: &mut Context<Self>) -> Self::Output {
        self.run_callback(context, |kv, context| {
            let RenewAs(leases) = &commit.command;
            require(leases.len() <= RENEWALS_MAX, Refused::TooLarge)?;
            kv.record_door_activity(leases.first().map_or(Caller::Owner, |it| it.0), context);
            let revision = kv.state.history.revision();
            let renew = |&(caller, id): &(Caller<'_>, i64)| {
                kv.rights(caller)?
                    .require_lease(Access::Write, &kv.state.leases, id)?;
                Ok(kv.renew(id, context))
            };
            Ok((revision, leases.iter().map(renew).collect()))
        })
    }
}

impl Apply<As<'_, Compact>> for Kv {
    type Output = Result<u64, Refused>;
    const OUTPUT_BYTES_MAX: usize = SMALL_OUTPUT_BYTES;
    const SINCE: u32 = 3;
    const GROWS_STATE: bool = false;

    fn apply(
        &mut self,
        commit: Commit<As<'_, Compact>>,
        context: &mut Context<Self>,
    ) -> Self::Output {
        let As(caller, Compact(revision)) = commit.command;
        self.run_callback(context, |kv, _| kv.compact(caller, revision))
    }
}

impl Apply<As<'_, Pin>> for Kv {
    type Output = Result<Pinned, Refused>;
    const OUTPUT_BYTES_MAX: usize = SMALL_OUTPUT_BYTES;
    const SINCE: u32 = 3;
    const GROWS_STATE: bool = false;

    fn apply(&mut self, commit: Commit<As<'_, Pin>>, context: &mut Context<Self>) -> Self::Output {
        self.run_callback(context, |kv, _| {
            let As(caller, Pin(is_pinned)) = commit.command;
            kv.rights(caller)?.require_root()?;
            kv.state.added.pins.remove(&session_of(&commit));
            if is_pinned {
                kv.state.added.pins.insert(session_of(&commit), ());
            }
            let history = &kv.state.history;
            let from = Position::new(history.compacted().max(history.floor()), 0);
            Ok(Pinned {
                revision: history.revision(),
                from,
            })
        })
    }
}

impl Answer<As<'_, Range<'_>>> for Kv {
    type Output<'a> = Result<Page<'a>, Refused>;

    fn answer<'a>(&'a self, As(caller, range): As<'_, Range<'_>>, _: &View) -> Self::Output<'a> {
        self.rights(caller)?.require(Access::Read, range.keys)?;
        self.range(&range, usize::MAX)
    }
}

impl Answer<As<'_, Changes<'_>>> for Kv {
    type Output<'a> = Result<ChangePage<'a>, Refused>;

    fn answer<'a>(&'a self, As(caller, query): As<'_, Changes<'_>>, _: &View) -> Self::Output<'a> {
        self.rights(caller)?.require(Access::Read, query.keys)?;
        self.changes(&query, PreviousVersion::OfChange)
    }
}

impl Answer<Follow<'_>> for Kv {
    type Output<'a> = (u64, Result<ChangePage<'a>, Refused>);

    fn answer<'a>(&'a self, Follow(query): Follow<'_>, _: &View) -> Self::Output<'a> {
        (
            self.state.added.accounts.rights_epoch(),
            self.changes(&query, PreviousVersion::OfRevision),
        )
    }
}

impl Answer<As<'_, Value<'_>>> for Kv {
    type Output<'a> = Result<&'a [u8], Refused>;

    fn answer<'a>(&'a self, As(caller, query): As<'_, Value<'_>>, _: &View) -> Self::Output<'a> {
        self.rights(caller)?
            .require(Access::Read, Keys::One(query.key))?;
        self.value(&query)
    }
}

impl Answer<As<'_, Transaction<'_>>> for Kv {
    type Output<'a> = Result<Committed, Refused>;

    fn answer<'a>(
        &'a self,
        As(caller, transaction): As<'_, Transaction<'_>>,
        _: &View,
    ) -> Self::Output<'a> {
        self.check_transaction_rights(caller, &transaction)?;
        self.dry_run(&transaction.txn)
    }
}

/// Lists leases with their times to live. The caller must be allowed to read the keys of all leases in the page.
impl Answer<As<'_, Leases>> for Kv {
    type Output<'a> = Result<Vec<(i64, u64)>, Refused>;

    fn answer<'a>(
        &'a self,
        As(caller, Leases(from)): As<'_, Leases>,
        _: &View,
    ) -> Self::Output<'a> {
        let (rights, leases) = (self.rights(caller)?, &self.state.leases);
        let check = |(id, ttl_seconds): (i64, u64)| {
            rights.require_lease(Access::Read, leases, id)?;
            Ok((id, ttl_seconds))
        };
        leases.from(from).take(PAGE_VISITS_MAX).map(check).collect()
    }
}

impl Answer<As<'_, Attached<'_>>> for Kv {
    type Output<'a> = Result<Vec<&'a [u8]>, Refused>;

    fn answer<'a>(&'a self, As(caller, query): As<'_, Attached<'_>>, _: &View) -> Self::Output<'a> {
        self.rights(caller)?
            .require_lease(Access::Read, &self.state.leases, query.0)?;
        Ok(self.attached(query))
    }
}

impl Answer<Overview> for Kv {
    type Output<'a> = Situation;

    fn answer(&self, _: Overview, _: &View) -> Situation {
        let added = &self.state.added;
        Situation {
            standing: self.status(),
            takes_callers: added.is_in_force,
            has_users: added.accounts.is_enabled,
            account_changes: added.accounts.changes,
            rights_epoch: added.accounts.rights_epoch(),
            is_full: self.check_capacity(added.refused_bytes).is_err(),
        }
    }
}
