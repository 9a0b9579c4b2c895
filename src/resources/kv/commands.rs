//! Defines the basic commands of the `kv` machine, their outputs, and the machine's event.

use super::auth::{Caller, Denial};
use super::keys::Keys;
use crate::shared_bytes::{whole, whole_or_none};
use alloc::vec;
use alloc::vec::Vec;
use core::error::Error;
use core::fmt;
use serde::{Deserialize, Serialize};

/// The reason why a command or a query was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub enum Refused {
    /// The requested revision was compacted. The field is the revision at which the history begins.
    Compacted(u64),
    /// The store has not reached the revision.
    FutureRevision,
    /// A put tried to keep the value or the lease of a key that does not exist, or that an earlier step deletes.
    NoKey,
    /// The lease has ended, or never existed.
    NoLease,
    /// There is a lease with this id already.
    LeaseExists,
    /// The time to live is above [`TTL_SECONDS_MAX`](super::TTL_SECONDS_MAX).
    TtlTooLong,
    /// The write would take the store above its size limit. Delete keys, and compact.
    Full,
    /// The operation exceeds a limit. For example, a key or a name is too long, or there are too many steps, keys or
    /// leases for one command.
    TooLarge,
    /// A transaction that is sent in several pieces is incomplete: a piece is missing or could not be stored, or the
    /// joined pieces cannot be decoded. Send all pieces again.
    NotStaged,
    /// The checks of users and roles rejected the operation.
    Denied(Denial),
}

impl fmt::Display for Refused {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Compacted(revision) => {
                return write!(
                    formatter,
                    "the history before revision {revision} was compacted"
                );
            }
            Self::FutureRevision => "the store has not reached that revision",
            Self::NoKey => "there is no such key",
            Self::NoLease => "there is no such lease",
            Self::LeaseExists => "there is a lease with this id already",
            Self::TtlTooLong => "the time to live is too long",
            Self::Full => "the store is full",
            Self::TooLarge => "a key is too long, or there are too many for one command",
            Self::NotStaged => "the first piece of the transaction is missing",
            Self::Denied(denial) => return denial.fmt(formatter),
        })
    }
}

impl Error for Refused {}

impl From<Denial> for Refused {
    fn from(denial: Denial) -> Self {
        Self::Denied(denial)
    }
}

/// An atomic transaction: either all its changes get one revision, or the whole transaction is refused. Its comparisons
/// see the state before the transaction.
///
/// The steps are a flat list: a [`Step::If`] is followed by the steps of its first branch, and then by those of its
/// second. A nested structure would let a malicious input make the decoder recurse.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Txn<'a> {
    /// The steps of the transaction, in order.
    #[serde(borrow)]
    pub steps: Vec<Step<'a>>,
}

impl<'a> Txn<'a> {
    /// Creates a transaction that sets a key's value, without a lease.
    #[must_use]
    pub fn put(key: &'a [u8], value: &'a [u8]) -> Self {
        Step::Put(Put::new(key, value)).into()
    }

    /// Creates a transaction that deletes keys.
    #[must_use]
    pub fn delete(keys: Keys<'a>) -> Self {
        Step::Delete(keys).into()
    }

    /// Creates a transaction that runs `then` if all comparisons hold, and `otherwise` if not.
    #[must_use]
    pub fn when(compares: Vec<Compare<'a>>, then: Self, otherwise: Self) -> Self {
        let count = |branch: &Self| u32::try_from(branch.steps.len()).unwrap_or(u32::MAX);
        let head = Step::If {
            compares,
            then_steps: count(&then),
            else_steps: count(&otherwise),
        };
        Self::from(head).and(then).and(otherwise)
    }

    /// Appends the steps of `next` to this transaction.
    #[must_use]
    pub fn and(mut self, mut next: Self) -> Self {
        self.steps.append(&mut next.steps);
        self
    }
}

impl<'a> From<Step<'a>> for Txn<'a> {
    fn from(step: Step<'a>) -> Self {
        Self { steps: vec![step] }
    }
}

/// A [`Txn`] with higher limits: it may compare and delete any number of keys, and attach any number of keys to a
/// lease. Send it with [`As`](super::As).
///
/// It can also be sent as a query. It is then a dry run like [`Check`](super::Check), and has the lower limits of a
/// `Txn`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Transaction<'a> {
    /// The steps of the transaction. With more than [`DIRECT_STEPS_MAX`](super::DIRECT_STEPS_MAX) steps, the
    /// transaction must be [uploaded](super::Upload).
    #[serde(borrow)]
    pub txn: Txn<'a>,
    /// Key ranges that the transaction does not read itself, but that the sender (such as the etcd proxy) will read
    /// afterwards for the caller. List those of both branches. The transaction is refused unless the caller may read
    /// them.
    #[serde(borrow)]
    #[cfg_attr(feature = "json", serde(default))]
    pub reads: Vec<Keys<'a>>,
}

impl<'a> From<Txn<'a>> for Transaction<'a> {
    fn from(txn: Txn<'a>) -> Self {
        Self {
            txn,
            reads: Vec::new(),
        }
    }
}

/// A part of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub enum Step<'a> {
    /// Sets a key.
    Put(#[serde(borrow)] Put<'a>),
    /// Removes keys.
    Delete(#[serde(borrow)] Keys<'a>),
    /// Changes nothing, but refuses the transaction if this revision is compacted or in the future. The revision 0
    /// always passes.
    Read(u64),
    /// Chooses one of the two branches that follow it: see [`Txn::when`].
    If {
        /// The comparisons. The first branch is taken if all of them hold.
        #[serde(borrow)]
        compares: Vec<Compare<'a>>,
        /// The number of steps in the first branch.
        then_steps: u32,
        /// The number of steps in the second branch.
        else_steps: u32,
    },
}

/// The new value and lease of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
// No default for `lease` is safe in JSON: 0 would make a key permanent, and `None` lets the old lease delete its value.
#[cfg_attr(feature = "json", schemars(extend("required" = ["key", "lease"])))]
#[non_exhaustive]
pub struct Put<'a> {
    /// The key.
    #[serde(serialize_with = "whole")]
    pub key: &'a [u8],
    /// The new value. `None` keeps the key's current value.
    #[serde(borrow, serialize_with = "whole_or_none")]
    pub value: Option<&'a [u8]>,
    /// The id of the lease whose end deletes the key, or 0 for no lease. `None` keeps the key's current lease.
    pub lease: Option<i64>,
}

impl<'a> Put<'a> {
    /// Creates a put that sets a key's value, without a lease.
    #[must_use]
    pub const fn new(key: &'a [u8], value: &'a [u8]) -> Self {
        Self {
            key,
            value: Some(value),
            lease: Some(0),
        }
    }
}

/// A condition that must hold for each existing key in a set. If no key of the set exists, numeric fields are taken to
/// be 0, and a comparison of the value fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Compare<'a> {
    /// The keys to test.
    #[serde(borrow)]
    pub keys: Keys<'a>,
    /// The field to compare, and the operand to compare it with.
    #[serde(borrow)]
    pub field: Field<'a>,
    /// The required relation between the key's field and the operand.
    pub relation: Relation,
}

impl<'a> Compare<'a> {
    /// Creates the condition that the field of each key has this relation to the operand in `field`.
    #[must_use]
    pub const fn new(keys: Keys<'a>, field: Field<'a>, relation: Relation) -> Self {
        Self {
            keys,
            field,
            relation,
        }
    }
}

/// A field of a [`Pair`](super::Pair), together with the operand that it is compared with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub enum Field<'a> {
    /// The number of puts since the key was created.
    Version(i64),
    /// The revision that created the key.
    Created(i64),
    /// The revision of the key's last put.
    Modified(i64),
    /// The key's value.
    Value(#[serde(serialize_with = "whole")] &'a [u8]),
    /// The id of the key's lease.
    Lease(i64),
}

/// The comparison operator between a key's field and an operand.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub enum Relation {
    /// The key's field equals the operand.
    Equal,
    /// The key's field is greater than the operand.
    Greater,
    /// The key's field is less than the operand.
    Less,
    /// The key's field differs from the operand.
    NotEqual,
}

/// The output of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Committed {
    /// The revision of the store after the transaction.
    pub revision: u64,
    /// The number of changes that the transaction made. If it is 0, the transaction did not create a new revision.
    pub changes: u32,
    /// The result of each step that ran. For an `If`, it is 1 if the comparisons held, and 0 if not. For other steps,
    /// it is the number of keys that the step changed.
    pub steps: Vec<u32>,
}

impl Committed {
    /// Returns whether the comparisons held, for a transaction that was built with [`Txn::when`].
    #[must_use]
    pub fn has_succeeded(&self) -> bool {
        self.steps.first() == Some(&1)
    }
}

/// Stores the first piece of an encoded [`Txn`] that is too large for one command. Returns a ticket, with which
/// [`Staged`] sends the rest. A session has at most one stored piece. The piece is kept until the session sends its
/// next `Stage` or `Staged`, or ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Stage<'a>(#[serde(serialize_with = "whole")] pub &'a [u8]);

/// Sends the rest of a transaction whose first piece was sent with `Stage`, and runs the transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Staged<'a>(
    /// The ticket that the [`Stage`] returned.
    pub u64,
    /// The rest of the transaction.
    #[serde(serialize_with = "whole")]
    pub &'a [u8],
);

/// Creates a lease. The lease belongs to no session, and expires unless it is renewed in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Grant {
    /// The id of the lease. With 0, the machine chooses a random id.
    #[cfg_attr(feature = "json", serde(default))]
    pub id: i64,
    /// The time to live of the lease. It is measured by the clock that the Raft group replicates through its log.
    pub ttl_seconds: u64,
}

impl Grant {
    /// Creates a request for a lease whose id the machine chooses.
    #[must_use]
    pub const fn new(ttl_seconds: u64) -> Self {
        Self { id: 0, ttl_seconds }
    }
}

/// The state of a lease, as returned by [`Grant`] and [`Remaining`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Lease {
    /// The revision of the store.
    pub revision: u64,
    /// The id of the lease.
    pub id: i64,
    /// The time to live that each renewal gives the lease, or 0 if the lease has ended.
    pub ttl_seconds: u64,
    /// The whole seconds that the lease has left, or `None` if it has ended. A lease with a grace period (see
    /// `GrantWithGrace`) may last longer.
    pub remaining_seconds: Option<u64>,
}

/// Ends the lease with this id, and deletes its keys. Returns the revision of the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Revoke(pub i64);

/// Renews the leases with these ids, so that each has its full time to live again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Renew(pub Vec<i64>);

/// The output of a [`Renew`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Renewed {
    /// The revision of the store.
    pub revision: u64,
    /// The time to live of each lease, or 0 if the lease has ended.
    pub ttl_seconds: Vec<u64>,
}

/// Returns the time that the lease with this id has left. This is a command and not a query, because the clock that a
/// query sees can be out of date.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Remaining(pub i64);

/// Discards the history before this revision. Returns the revision of the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Compact(pub u64);

/// Frees space, and returns the revision of the store. While disks or memory stay full, the leader submits this command
/// about every two seconds. It does so only if the store has history worth freeing, or many keys with leases.
///
/// If the history is large, the command compacts all of it. Reads that are in progress then have only 1.5 seconds to
/// finish.
///
/// If many keys are attached to leases, the command also slows the expiry of leases, because expired keys add to the
/// history. It sets the expiry timer to three seconds from now. It expires a batch of leases itself, unless history is
/// still being freed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct FreeRoom;

/// Subscribes this session to [`Moved`] events (`true`), or unsubscribes it (`false`). Returns the revision of the
/// store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Listen(pub bool);

/// The event that the store has reached this revision. The changes themselves are read with
/// [`Changes`](super::Changes), so a lost event does no harm.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Moved(pub u64);

/// Renews leases for several callers. Returns the revision of the store, and the time to live of each lease, which is 0
/// if the lease has ended. A renewal is refused unless its caller may write all keys of the lease. That does not affect
/// the other renewals.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct RenewAs<'a>(#[serde(borrow)] pub Vec<(Caller<'a>, i64)>);

/// Puts keys for several callers, each put as a separate transaction. Returns the revision of each put, or the reason
/// why it was refused. Needs version 4 of the machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct PutAs<'a>(#[serde(borrow)] pub Vec<(Caller<'a>, Put<'a>)>);
