//! The commands of `kv`, their outputs, and its event.

use super::auth::Denial;
use super::keys::Keys;
use crate::shared_bytes::{whole, whole_or_none};
use alloc::vec;
use alloc::vec::Vec;
use core::error::Error;
use core::fmt;
use serde::{Deserialize, Serialize};

/// Why an operation changed nothing, or has no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub enum Refused {
    /// The history before this revision is gone.
    Compacted(u64),
    /// The store has not reached the revision.
    FutureRevision,
    /// A put was to keep the value or the lease of a key that is not there, or that an earlier step deletes.
    NoKey,
    /// The lease has ended, or never existed.
    NoLease,
    /// There is a lease with this id already.
    LeaseExists,
    /// The time to live is above [`TTL_SECONDS_MAX`](super::TTL_SECONDS_MAX).
    TtlTooLong,
    /// The store is at its size limit. Delete keys, and compact.
    Full,
    /// A key is too long, or there are too many steps, keys or leases for one command.
    TooLarge,
    /// The first piece of the transaction is not there, or could not be kept. Send both again.
    NotStaged,
    /// Users and roles are against it.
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

/// A transaction: all its changes get one revision, or it is refused whole. Its comparisons see the state before it.
///
/// Branches are not nested but follow their [`Step::If`], so that no input can make a decoder recurse.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Txn<'a> {
    /// What it does, in order.
    #[serde(borrow)]
    pub steps: Vec<Step<'a>>,
}

impl<'a> Txn<'a> {
    /// Sets a key's value, without a lease.
    #[must_use]
    pub fn put(key: &'a [u8], value: &'a [u8]) -> Self {
        Step::Put(Put::new(key, value)).into()
    }

    /// Removes keys.
    #[must_use]
    pub fn delete(keys: Keys<'a>) -> Self {
        Step::Delete(keys).into()
    }

    /// Does `then` if all comparisons hold, and `otherwise` if not.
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

    /// Does `next` as well.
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

/// A [`Txn`] that may compare and delete any number of keys, and give a lease any number. Send it with
/// [`As`](super::As): as a command, or as a query like [`Check`](super::Check), which has the plain limits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Transaction<'a> {
    /// What it does. With more than [`DIRECT_STEPS_MAX`](super::DIRECT_STEPS_MAX) steps, it must be
    /// [uploaded](super::Upload).
    #[serde(borrow)]
    pub txn: Txn<'a>,
    /// The keys that the sender will read for the caller afterwards, in either branch.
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
    /// Changes nothing, but refuses the transaction unless this revision can be read. 0 always can.
    Read(u64),
    /// Chooses one of the two branches that follow it: see [`Txn::when`].
    If {
        /// All must hold for the first branch.
        #[serde(borrow)]
        compares: Vec<Compare<'a>>,
        /// The length of the first branch.
        then_steps: u32,
        /// The length of the second.
        else_steps: u32,
    },
}

/// The new value and lease of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Put<'a> {
    /// The key.
    #[serde(serialize_with = "whole")]
    pub key: &'a [u8],
    /// `None` keeps the value that the key has.
    #[serde(borrow, serialize_with = "whole_or_none")]
    pub value: Option<&'a [u8]>,
    /// The lease with which the key ends, or 0. `None` keeps the lease that the key has.
    pub lease: Option<i64>,
}

impl<'a> Put<'a> {
    /// A value without a lease.
    #[must_use]
    pub const fn new(key: &'a [u8], value: &'a [u8]) -> Self {
        Self {
            key,
            value: Some(value),
            lease: Some(0),
        }
    }
}

/// A condition on each of some keys. If there is none, its numbers are taken to be 0, and no value matches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Compare<'a> {
    /// The keys to look at.
    #[serde(borrow)]
    pub keys: Keys<'a>,
    /// What is compared, and with what.
    #[serde(borrow)]
    pub field: Field<'a>,
    /// How the key's field must stand to the given one.
    pub relation: Relation,
}

impl<'a> Compare<'a> {
    /// The condition that the field of each key stands in this relation to the given one.
    #[must_use]
    pub const fn new(keys: Keys<'a>, field: Field<'a>, relation: Relation) -> Self {
        Self {
            keys,
            field,
            relation,
        }
    }
}

/// A field of a [`Pair`](super::Pair), with what it is compared to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub enum Field<'a> {
    /// The number of puts since the key was created.
    Version(i64),
    /// The revision that created it.
    Created(i64),
    /// The revision of its last put.
    Modified(i64),
    /// Its value.
    Value(#[serde(serialize_with = "whole")] &'a [u8]),
    /// Its lease.
    Lease(i64),
}

/// How a key's field stands to a given one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub enum Relation {
    /// They are the same.
    Equal,
    /// The key's is greater.
    Greater,
    /// The key's is less.
    Less,
    /// They differ.
    NotEqual,
}

/// The output of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Committed {
    /// The revision of the store after it.
    pub revision: u64,
    /// The number of its changes. If it is 0, the revision is an earlier transaction's.
    pub changes: u32,
    /// For each step that was taken: the keys that it changed, or 1 for an `If` that held and 0 for one that did not.
    pub steps: Vec<u32>,
}

impl Committed {
    /// Whether the comparisons of a [`Txn::when`] held.
    #[must_use]
    pub fn has_succeeded(&self) -> bool {
        self.steps.first() == Some(&1)
    }
}

/// Keeps the first piece of an encoded [`Txn`] that is too large for one command. A session has one such piece, until
/// its next `Stage` or [`Staged`], or its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Stage<'a>(#[serde(serialize_with = "whole")] pub &'a [u8]);

/// Runs the transaction whose first piece was staged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Staged<'a>(
    /// The output of the [`Stage`].
    pub u64,
    /// The rest of the transaction.
    #[serde(serialize_with = "whole")]
    pub &'a [u8],
);

/// Creates a lease. It belongs to no session, and ends unless it is renewed in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Grant {
    /// Its id; 0 lets the machine draw one.
    #[cfg_attr(feature = "json", serde(default))]
    pub id: i64,
    /// Its time to live, in log time.
    pub ttl_seconds: u64,
}

impl Grant {
    /// A lease whose id the machine draws.
    #[must_use]
    pub const fn new(ttl_seconds: u64) -> Self {
        Self { id: 0, ttl_seconds }
    }
}

/// A lease, as [`Grant`] and [`Remaining`] tell of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Lease {
    /// The revision of the store.
    pub revision: u64,
    /// Its id.
    pub id: i64,
    /// The time that each renewal gives it; 0 if it has ended.
    pub ttl_seconds: u64,
    /// The whole seconds that it has left; `None` if it has ended.
    pub remaining_seconds: Option<u64>,
}

/// Ends the lease with this id, and deletes its keys. Returns the revision of the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Revoke(pub i64);

/// Gives each of these leases its whole time again.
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
    /// The time to live of each lease; 0 for one that has ended.
    pub ttl_seconds: Vec<u64>,
}

/// Tells how long the lease with this id has left. It is a command, because the time of a query can be old.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Remaining(pub i64);

/// Gives up the history before this revision. Returns the revision of the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Compact(pub u64);

/// What leaders submit every two seconds while disks or memory stay full. Returns the revision of the store.
///
/// It gives up all but a small history, and leaves reads that are under way only 1.5 seconds. If leases have many
/// keys, they expire only here for the next three seconds, as fast as their history is freed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct FreeRoom;

/// Whether this session gets [`Moved`] from now on. Returns the revision of the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Listen(pub bool);

/// The store has reached this revision. [`Changes`](super::Changes) tells how, so a lost event does no harm.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Moved(pub u64);
