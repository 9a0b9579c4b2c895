//! The commands, queries, outputs and options of queues, as clients and the log have them.

use crate::shared_bytes::whole;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;
use serde::de::Visitor;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The longest name of a queue. Test: `requests_beyond_the_limits_are_refused`.
pub const NAME_BYTES_MAX: usize = 255;

/// Items of one command. A take gets no more, and other commands with more are refused.
/// Test: `requests_beyond_the_limits_are_refused`.
pub const BATCH_ITEMS_MAX: usize = 1_024;

/// Queues of a group. Test: `a_group_has_only_so_many_queues_and_waiting_takers`.
pub const QUEUES_MAX: usize = scaled(65_536);

/// Takers that wait, in all queues of a group. Test: `a_group_has_only_so_many_queues_and_waiting_takers`.
pub const TAKERS_MAX: usize = scaled(200_000);

/// Items of a group that are leased at the same time. Test: `a_group_leases_only_so_many_items`.
pub const LEASED_MAX: usize = scaled(250_000);

/// The unit tests of this crate reach a limit by a command for each unit, so theirs are lower.
const fn scaled(limit: usize) -> usize {
    if cfg!(test) { limit / 32 } else { limit }
}

/// The options of a keyspace with queues.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Limits {
    /// The largest item. Whatever this says, a push must fit into a command.
    pub item_bytes_max: u64,
    /// The items of one queue, with the leased and the dead ones.
    pub queue_items_max: u64,
    /// The size of those.
    pub queue_bytes_max: u64,
    /// An item that comes back from this many takes is dead. With 0 no item dies.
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

/// Why a command has changed nothing.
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
        /// That limit.
        bytes_max: u64,
    },
    /// The queue would pass one of its limits.
    Full {
        /// [`Limits::queue_items_max`].
        items_max: u64,
        /// [`Limits::queue_bytes_max`].
        bytes_max: u64,
    },
    /// The group has 65,536 queues.
    TooManyQueues,
    /// The group has 200,000 takers that wait.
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

/// Adds all of these items to a queue, or none. The first push creates the queue. Returns the id of the first item;
/// the others have the next numbers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Push<'a> {
    /// The name of the queue.
    #[cfg_attr(feature = "json", schemars(extend("x-routing-key" = true)))]
    pub queue: &'a str,
    /// They cannot be taken before this much log time has passed.
    #[cfg_attr(feature = "json", serde(default))]
    pub delay: Duration,
    /// The items.
    #[serde(borrow, serialize_with = "each_whole")]
    pub items: Vec<&'a [u8]>,
}

impl<'a> Push<'a> {
    /// A push without a delay.
    #[must_use]
    pub fn new(queue: &'a str, items: impl IntoIterator<Item = &'a [u8]>) -> Self {
        Self {
            queue,
            delay: Duration::ZERO,
            items: items.into_iter().collect(),
        }
    }
}

/// Leases the next items of a queue to the session: as many as are ready, are asked for, and fit into the output.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Take<'a> {
    /// The name of the queue.
    #[cfg_attr(feature = "json", schemars(extend("x-routing-key" = true)))]
    pub queue: &'a str,
    /// The most items.
    #[cfg_attr(feature = "json", serde(default = "crate::defaults::one"))]
    pub count: u32,
    /// They return after this much log time.
    pub lease: Duration,
    /// If it gets nothing, the session is sent one [`Ready`] when it is worth asking again.
    #[cfg_attr(feature = "json", serde(default))]
    pub waits: bool,
    /// It takes dead items instead. If they return, they are dead again.
    #[cfg_attr(feature = "json", serde(default))]
    pub dead: bool,
}

impl<'a> Take<'a> {
    /// A take that does not wait.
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
    /// Names the lease. It is greater than the fences of all earlier takes of these items.
    pub fence: u64,
    /// The items. Without any, there is no lease.
    pub items: Vec<Item>,
}

impl Taken {
    /// The receipts of all items.
    pub fn receipts(&self) -> impl Iterator<Item = Receipt> {
        self.items.iter().map(|it| Receipt::new(self.fence, it.id))
    }
}

/// An item that was taken.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Item {
    /// Its number, the same at each take. Numbers can repeat after a restore or a recovery, unlike its key.
    pub id: u64,
    /// Its tries that have counted, including this one.
    pub tries: u32,
    /// Its bytes are too many for an output, and were left out: ask for them with [`Read`].
    pub is_left_out: bool,
    /// What was pushed.
    #[serde(serialize_with = "whole", deserialize_with = "copied")]
    pub bytes: Vec<u8>,
}

/// Names an item under one lease. It is worthless when that lease has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Receipt {
    /// [`Taken::fence`].
    pub fence: u64,
    /// [`Item::id`].
    pub id: u64,
}

impl Receipt {
    /// The receipt of an item.
    #[must_use]
    pub fn new(fence: u64, id: u64) -> Self {
        Self { fence, id }
    }
}

/// Removes leased items for good. Returns for each receipt whether its item was still under that lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Acknowledge {
    /// The items, of any leases.
    pub receipts: Vec<Receipt>,
}

impl Acknowledge {
    /// Acknowledges these items.
    #[must_use]
    pub fn new(receipts: impl IntoIterator<Item = Receipt>) -> Self {
        let receipts = receipts.into_iter().collect();
        Self { receipts }
    }
}

/// Returns leased items to their queue. The output is that of [`Acknowledge`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct GiveBack {
    /// The items, of any leases.
    pub receipts: Vec<Receipt>,
    /// They cannot be taken again before this much log time has passed.
    #[cfg_attr(feature = "json", serde(default))]
    pub delay: Duration,
    /// Whether the take counts as a try.
    #[cfg_attr(feature = "json", serde(default = "crate::defaults::yes"))]
    pub was_tried: bool,
}

impl GiveBack {
    /// Gives these items back after a try, without a delay.
    #[must_use]
    pub fn new(receipts: impl IntoIterator<Item = Receipt>) -> Self {
        Self {
            receipts: receipts.into_iter().collect(),
            delay: Duration::ZERO,
            was_tried: true,
        }
    }
}

/// Gives a lease a new end. Returns whether it still had items.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Extend {
    /// [`Taken::fence`].
    pub fence: u64,
    /// The time from now until its end.
    pub lease: Duration,
}

impl Extend {
    /// Lets a lease end after this time.
    #[must_use]
    pub fn new(fence: u64, lease: Duration) -> Self {
        Self { fence, lease }
    }
}

/// Returns the items that have been dead longest to their queue, with no tries. `None` if there is no such queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Retry<'a> {
    /// The name of the queue.
    #[cfg_attr(feature = "json", schemars(extend("x-routing-key" = true)))]
    pub queue: &'a str,
    /// The most items. One command moves no more than 1,024.
    pub count: u64,
}

impl<'a> Retry<'a> {
    /// Retries up to `count` items.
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
    /// The items that wait again.
    pub moved: u64,
    /// The items that are still dead.
    pub left: u64,
}

/// Removes the waiting or the dead items of a queue. Leased ones stay. Returns their number; `None` if there is no such
/// queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Purge<'a> {
    /// The name of the queue.
    #[cfg_attr(feature = "json", schemars(extend("x-routing-key" = true)))]
    pub queue: &'a str,
    /// Whether it removes the dead items.
    pub dead: bool,
}

impl<'a> Purge<'a> {
    /// Removes the items that wait, also those with a delay.
    #[must_use]
    pub fn waiting(queue: &'a str) -> Self {
        Self { queue, dead: false }
    }

    /// Removes the dead items.
    #[must_use]
    pub fn dead(queue: &'a str) -> Self {
        Self { queue, dead: true }
    }
}

/// Removes a queue with all its items, and ends their leases. Returns their number; `None` if there is no such queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Delete<'a> {
    /// The name of the queue.
    #[cfg_attr(feature = "json", schemars(extend("x-routing-key" = true)))]
    pub queue: &'a str,
}

impl<'a> Delete<'a> {
    /// Deletes this queue.
    #[must_use]
    pub fn new(queue: &'a str) -> Self {
        Self { queue }
    }
}

/// Asks for the bytes of a leased item; `None` if its lease has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Read {
    /// The item.
    pub receipt: Receipt,
}

impl Read {
    /// Reads this item.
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
    /// What was pushed.
    #[serde(serialize_with = "whole")]
    pub bytes: &'a [u8],
}

/// Asks for the queues of a group, in the order of their names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct List<'a> {
    /// The least name.
    #[cfg_attr(feature = "json", serde(default))]
    pub from: &'a str,
    /// The most queues. An answer has no more than 1,024.
    #[cfg_attr(feature = "json", serde(default = "crate::defaults::most"))]
    pub count: u32,
}

impl<'a> List<'a> {
    /// Lists up to `count` queues.
    #[must_use]
    pub fn new(from: &'a str, count: u32) -> Self {
        Self { from, count }
    }
}

/// How a queue stands.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Summary {
    /// Its name.
    pub name: String,
    /// Items that a taker can get.
    pub waiting: u64,
    /// Items whose delay is not over. If very many end at once, they are counted as waiting in slices.
    pub delayed: u64,
    /// Items under a lease.
    pub leased: u64,
    /// Dead items.
    pub dead: u64,
    /// The size of all its items. Purged ones count until their memory is free.
    pub bytes: u64,
}

/// The event for a session whose [`Take`] got nothing and waits. Another taker may still be faster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Ready {
    /// The name of the queue.
    pub queue: String,
}

fn each_whole<S: Serializer>(items: &[&[u8]], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(items.iter().map(|bytes| Content { bytes }))
}

/// Reads the bytes as one piece. By default, serde reads a vector byte by byte.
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
