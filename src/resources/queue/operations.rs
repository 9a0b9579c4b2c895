//! Defines the commands, queries, outputs and options of the `queue` machine, in the form in which clients send them
//! and the log stores them.
//!
//! A worker *takes* items under a *lease*, and acknowledges them when it is done. If the lease ends first, the items
//! return to their queue. A take normally counts as one *try* of an item. An item that has used up its tries is *dead*,
//! and is kept apart from the waiting items.
//!
//! A *group* is the Raft group that holds the queues. Durations are measured by its replicated clock.

use crate::shared_bytes::whole;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;
use serde::de::Visitor;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The maximum length of a queue's name, in bytes. Test: `requests_beyond_the_limits_are_refused`.
pub const NAME_BYTES_MAX: usize = 255;

/// The maximum number of items in one command. A `Take` returns no more than this, and a command that lists more is
/// refused. Test: `requests_beyond_the_limits_are_refused`.
pub const BATCH_ITEMS_MAX: usize = 1_024;

/// The maximum number of queues in a group. Test: `a_group_has_only_so_many_queues_and_waiting_takers`.
pub const QUEUES_MAX: usize = scaled(65_536);

/// The maximum total number of workers that wait for items, in all queues of a group. Test:
/// `a_group_has_only_so_many_queues_and_waiting_takers`.
pub const TAKERS_MAX: usize = scaled(200_000);

/// The maximum number of items of a group that are leased at the same time. Test: `a_group_leases_only_so_many_items`.
pub const LEASED_MAX: usize = scaled(250_000);

/// Lowers a limit in this crate's unit tests, so that they can reach it with fewer commands.
const fn scaled(limit: usize) -> usize {
    if cfg!(test) { limit / 32 } else { limit }
}

/// The options of a keyspace with queues.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Limits {
    /// Maximum size of an item, in bytes. Regardless of this limit, a push must fit into one command.
    pub item_bytes_max: u64,
    /// Maximum number of items in one queue, including leased and dead items.
    pub queue_items_max: u64,
    /// Maximum total size of the items in one queue, in bytes, including leased and dead items.
    pub queue_bytes_max: u64,
    /// Number of failed tries after which an item is dead (set aside as undeliverable). 0 means no limit.
    pub tries_max: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            item_bytes_max: 256 << 10,
            queue_items_max: 16_000_000,
            queue_bytes_max: 4 << 30,
            tries_max: 5,
        }
    }
}

/// Why a command was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub enum Refused {
    /// The name is empty, or has more than 255 bytes.
    BadName,
    /// The command has more than 1,024 items.
    BatchTooLarge,
    /// An item is larger than [`Limits::item_bytes_max`].
    ItemTooLarge {
        /// The maximum size of an item, in bytes.
        bytes_max: u64,
    },
    /// The queue would exceed one of its limits.
    Full {
        /// [`Limits::queue_items_max`].
        items_max: u64,
        /// [`Limits::queue_bytes_max`].
        bytes_max: u64,
    },
    /// The group has 65,536 queues.
    TooManyQueues,
    /// The group has 200,000 workers that wait for items.
    TooManyTakers,
    /// The group has leased 250,000 items.
    TooManyLeased,
}

impl fmt::Display for Refused {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::BadName => write!(out, "the name of a queue has 1 to {NAME_BYTES_MAX} bytes"),
            Self::BatchTooLarge => write!(out, "a batch has at most {BATCH_ITEMS_MAX} items"),
            Self::ItemTooLarge { bytes_max } => {
                write!(out, "an item has at most {bytes_max} bytes")
            }
            Self::Full {
                items_max,
                bytes_max,
            } => write!(
                out,
                "the queue is full: it holds at most {items_max} items and {bytes_max} bytes"
            ),
            Self::TooManyQueues => write!(out, "a group has at most {QUEUES_MAX} queues"),
            Self::TooManyTakers => write!(out, "at most {TAKERS_MAX} takers can wait in a group"),
            Self::TooManyLeased => write!(out, "a group leases at most {LEASED_MAX} items"),
        }
    }
}

impl core::error::Error for Refused {}

/// Adds all of these items to a queue, or none. The first push creates the queue. Returns the id of the first item; the
/// ids of the others follow consecutively.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Push<'a> {
    /// The name of the queue.
    #[cfg_attr(feature = "json", schemars(extend("x-routing-key" = true)))]
    pub queue: &'a str,
    /// The items cannot be taken until this delay has passed, by the group's replicated clock.
    #[cfg_attr(feature = "json", serde(default))]
    pub delay: Duration,
    /// The items.
    #[serde(borrow, serialize_with = "each_whole")]
    pub items: Vec<&'a [u8]>,
}

impl<'a> Push<'a> {
    /// Creates a push without a delay.
    #[must_use]
    pub fn new(queue: &'a str, items: impl IntoIterator<Item = &'a [u8]>) -> Self {
        Self {
            queue,
            delay: Duration::ZERO,
            items: items.into_iter().collect(),
        }
    }
}

/// Leases the next items of a queue to the session. Returns at most `count` items that are ready. A take is also
/// limited to 1,024 items, and by the size limit of an output.
///
/// Since version 2 of the machine, a waiting item is handed out alone if its previous lease expired or lost its
/// session. Such an item may have crashed its worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Take<'a> {
    /// The name of the queue.
    #[cfg_attr(feature = "json", schemars(extend("x-routing-key" = true)))]
    pub queue: &'a str,
    /// The maximum number of items to take.
    #[cfg_attr(feature = "json", serde(default = "crate::defaults::one"))]
    pub count: u32,
    /// The duration of the lease, by the group's replicated clock. When it is over, unacknowledged items return to the
    /// queue.
    pub lease: Duration,
    /// Whether to wait if no item is available. The take still returns at once, with no items. When an item may be
    /// available for it, the session gets one [`Ready`] event, and should then take again.
    #[cfg_attr(feature = "json", serde(default))]
    pub waits: bool,
    /// Whether to take dead items instead of waiting items. A dead item that is taken but not acknowledged becomes dead
    /// again.
    #[cfg_attr(feature = "json", serde(default))]
    pub dead: bool,
}

impl<'a> Take<'a> {
    /// Creates a take that does not wait.
    #[must_use]
    pub fn new(queue: &'a str, count: u32, lease: Duration) -> Self {
        Self {
            queue,
            count,
            lease,
            waits: false,
            dead: false,
        }
    }
}

/// The output of a [`Take`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Taken {
    /// The fencing token that identifies the lease. It is greater than the tokens of all earlier takes of these items.
    pub fence: u64,
    /// The leased items. If the list is empty, no lease was created.
    pub items: Vec<Item>,
}

impl Taken {
    /// Returns the receipts of all items.
    pub fn receipts(&self) -> impl Iterator<Item = Receipt> {
        self.items.iter().map(|it| Receipt::new(self.fence, it.id))
    }
}

/// An item, as `Take` and `ListDead` return it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Item {
    /// The id of the item, which is the same at each take. Unlike an `ItemKey`, an id can be reused when log indexes
    /// repeat, as after a restore from a backup.
    pub id: u64,
    /// The number of takes that have counted as tries of this item. In the output of a `Take`, it includes that take.
    pub tries: u32,
    /// Whether the item is too large for an output, so that `bytes` is empty. Fetch the bytes with [`Read`].
    pub is_left_out: bool,
    /// The content of the item, as it was pushed.
    #[serde(serialize_with = "whole", deserialize_with = "copied")]
    pub bytes: Vec<u8>,
}

/// Identifies an item under one lease. A receipt is no longer valid when that lease has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Receipt {
    /// The lease's [`Taken::fence`].
    pub fence: u64,
    /// The item's [`Item::id`].
    pub id: u64,
}

impl Receipt {
    /// Creates the receipt for the item `id` under the lease `fence`.
    #[must_use]
    pub fn new(fence: u64, id: u64) -> Self {
        Self { fence, id }
    }
}

/// Removes leased items permanently. Returns for each receipt whether its item was still under that lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Acknowledge {
    /// The receipts of the items, which may belong to different leases.
    pub receipts: Vec<Receipt>,
}

impl Acknowledge {
    /// Creates a command that acknowledges these items.
    #[must_use]
    pub fn new(receipts: impl IntoIterator<Item = Receipt>) -> Self {
        let receipts = receipts.into_iter().collect();
        Self { receipts }
    }
}

/// Gives leased items back to their queue. As for [`Acknowledge`], the output says for each receipt whether its item
/// was still under that lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct GiveBack {
    /// The receipts of the items, which may belong to different leases.
    pub receipts: Vec<Receipt>,
    /// The items cannot be taken again until this delay has passed, by the group's replicated clock. The delay does not
    /// apply to items that become dead.
    #[cfg_attr(feature = "json", serde(default))]
    pub delay: Duration,
    /// Whether the take of these items counts as one of their limited tries.
    #[cfg_attr(feature = "json", serde(default = "crate::defaults::yes"))]
    pub was_tried: bool,
}

impl GiveBack {
    /// Creates a command that gives these items back without a delay, and counts the take as a try.
    #[must_use]
    pub fn new(receipts: impl IntoIterator<Item = Receipt>) -> Self {
        Self {
            receipts: receipts.into_iter().collect(),
            delay: Duration::ZERO,
            was_tried: true,
        }
    }
}

/// Changes the time at which a lease ends. Returns `false` if the lease has ended already, which it also does when its
/// last item is acknowledged or given back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Extend {
    /// The lease's [`Taken::fence`].
    pub fence: u64,
    /// The time from now until the lease ends.
    pub lease: Duration,
}

impl Extend {
    /// Creates a command that makes the lease `fence` end after the time `lease`.
    #[must_use]
    pub fn new(fence: u64, lease: Duration) -> Self {
        Self { fence, lease }
    }
}

/// Moves the items that have been dead longest back to their queue, and resets their tries to 0. The output is `None`
/// if there is no such queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Retry<'a> {
    /// The name of the queue.
    #[cfg_attr(feature = "json", schemars(extend("x-routing-key" = true)))]
    pub queue: &'a str,
    /// The maximum number of items to move. One command moves no more than 1,024.
    pub count: u64,
}

impl<'a> Retry<'a> {
    /// Creates a command that retries up to `count` dead items.
    #[must_use]
    pub fn new(queue: &'a str, count: u64) -> Self {
        Self { queue, count }
    }
}

/// The output of a [`Retry`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Retried {
    /// The number of items that were moved back to the queue.
    pub moved: u64,
    /// The number of items that are still dead.
    pub left: u64,
}

/// Removes either the waiting or the dead items of a queue. Leased items stay. Returns the number of removed items, or
/// `None` if there is no such queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Purge<'a> {
    /// The name of the queue.
    #[cfg_attr(feature = "json", schemars(extend("x-routing-key" = true)))]
    pub queue: &'a str,
    /// Whether to remove the dead items instead of the waiting items.
    pub dead: bool,
}

impl<'a> Purge<'a> {
    /// Creates a command that removes the waiting items, including those whose delay is not over.
    #[must_use]
    pub fn waiting(queue: &'a str) -> Self {
        Self { queue, dead: false }
    }

    /// Creates a command that removes the dead items.
    #[must_use]
    pub fn dead(queue: &'a str) -> Self {
        Self { queue, dead: true }
    }
}

/// Removes a queue with all its items, and ends their leases. Returns the number of items, or `None` if there is no
/// such queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Delete<'a> {
    /// The name of the queue.
    #[cfg_attr(feature = "json", schemars(extend("x-routing-key" = true)))]
    pub queue: &'a str,
}

impl<'a> Delete<'a> {
    /// Creates a command that deletes this queue.
    #[must_use]
    pub fn new(queue: &'a str) -> Self {
        Self { queue }
    }
}

/// Asks for the bytes of a leased item. The answer is `None` if the item is no longer under the receipt's lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Read {
    /// The receipt of the item.
    pub receipt: Receipt,
}

impl Read {
    /// Creates a query for the bytes of this item.
    #[must_use]
    pub fn new(receipt: Receipt) -> Self {
        Self { receipt }
    }
}

/// The answer to a [`Read`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Content<'a> {
    /// The content of the item, as it was pushed.
    #[serde(serialize_with = "whole")]
    pub bytes: &'a [u8],
}

/// Asks for the queues of a group, in the order of their names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "json", schemars(extend("x-spans-groups" = true)))]
#[non_exhaustive]
pub struct List<'a> {
    /// The name at which the list begins. Queues with smaller names are skipped.
    #[cfg_attr(feature = "json", serde(default))]
    pub from: &'a str,
    /// The maximum number of queues. An answer has no more than 1,024.
    #[cfg_attr(feature = "json", serde(default = "crate::defaults::most"))]
    pub count: u32,
}

impl<'a> List<'a> {
    /// Creates a query for up to `count` queues, from the name `from` on.
    #[must_use]
    pub fn new(from: &'a str, count: u32) -> Self {
        Self { from, count }
    }
}

/// The status of a queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Summary {
    /// The name of the queue.
    pub name: String,
    /// The number of items that a worker can take.
    pub waiting: u64,
    /// The number of items whose delay is not over. If very many delays end at once, the items move to `waiting` in
    /// batches.
    pub delayed: u64,
    /// The number of items under a lease.
    pub leased: u64,
    /// The number of dead items that are not under a lease.
    pub dead: u64,
    /// The total size of the queue's items. Purged items count until their memory is freed.
    pub bytes: u64,
}

/// The event that tells a waiting session that items may be available. A session waits after a [`Take`] with `waits`
/// has returned no items. Another worker may still take the items first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Ready {
    /// The name of the queue.
    pub queue: String,
}

/// Serializes each item's bytes as one piece. By default, serde writes a slice byte by byte.
fn each_whole<S: Serializer>(items: &[&[u8]], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(items.iter().map(|bytes| Content { bytes }))
}

/// Deserializes the bytes as one piece. By default, serde reads a vector byte by byte.
fn copied<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
    struct BytesVisitor;

    impl Visitor<'_> for BytesVisitor {
        type Value = Vec<u8>;

        fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
            formatter.write_str("bytes")
        }

        fn visit_bytes<E: serde::de::Error>(self, bytes: &[u8]) -> Result<Vec<u8>, E> {
            Ok(bytes.into())
        }
    }

    deserializer.deserialize_byte_buf(BytesVisitor)
}
