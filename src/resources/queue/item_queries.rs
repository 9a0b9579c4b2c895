//! Implements three queries about individual queue items:
//!
//! * `Identify` returns the `ItemKey` of leased items. Unlike an item's id, that key is never reused.
//! * `IsSuspect` says whether an item may have crashed its previous worker.
//! * `ListDead` lists the *dead* items, which have failed too often and are kept apart from the waiting items.

use crate::queue::item_key::ItemKey;
use crate::queue::machine::Queues;
use crate::queue::operations::{BATCH_ITEMS_MAX, Item, Receipt};
use crate::queue::store::{Key, Name};
use alloc::vec::Vec;

use core::ops::Bound::Excluded;
use margay_machine::{Answer, View};
use serde::{Deserialize, Serialize};

/// The size limit of a page of dead items. A page has at least one item, even if that item is larger.
const PAGE_BYTES_MAX: usize = 512 << 10;

/// Asks for the `ItemKey` of each of up to 1,024 leased items. An element of the answer is `None` if the item is no
/// longer under the receipt's lease.
///
/// Keys exist since version 2 of the machine. The whole answer is `None` until a push or a take has succeeded under
/// that version or a later one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Identify {
    /// The receipts of the items.
    pub receipts: Vec<Receipt>,
}

impl Identify {
    /// Creates a query for the keys of these items.
    #[must_use]
    pub fn new(receipts: impl IntoIterator<Item = Receipt>) -> Self {
        Self {
            receipts: receipts.into_iter().collect(),
        }
    }
}

/// Asks whether a leased item is suspected of having crashed a previous worker. Since version 2 of the machine, an item
/// becomes suspect when it returns to the queue because its lease expired or its worker's session ended. The suspicion
/// ends when the item becomes dead, or a worker gives it back and counts that as a try.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct IsSuspect {
    /// The receipt of the item.
    pub receipt: Receipt,
}

impl IsSuspect {
    /// Creates a query about this item.
    #[must_use]
    pub const fn new(receipt: Receipt) -> Self {
        Self { receipt }
    }
}

impl Answer<IsSuspect> for Queues {
    type Output<'a> = bool;

    fn answer(&self, query: IsSuspect, _: &View) -> bool {
        self.notes.suspects.contains_key(&query.receipt.id)
    }
}

/// Asks for the dead items of a queue without taking them, in the order in which they became dead. The answer is `None`
/// if there is no such queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct ListDead<'a> {
    /// The name of the queue.
    #[cfg_attr(feature = "json", schemars(extend("x-routing-key" = true)))]
    pub queue: &'a str,
    /// The maximum number of items. 0 counts as 1. An answer has no more than 1,024 items. Their total size is at most
    /// 512 KiB, unless the answer has a single item.
    #[cfg_attr(feature = "json", serde(default = "crate::defaults::most"))]
    pub count: u32,
    /// The field `next` of the previous page, or `None` for the first page.
    pub after: Option<[u64; 4]>,
}

impl<'a> ListDead<'a> {
    /// Creates a query for the first page.
    #[must_use]
    pub fn new(queue: &'a str, count: u32) -> Self {
        Self {
            queue,
            count,
            after: None,
        }
    }
}

/// The answer to a [`ListDead`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct DeadItems {
    /// The items, with all their bytes.
    pub items: Vec<Item>,
    /// An opaque position to pass as `ListDead::after` for the next page. `None` if this is the last page.
    pub next: Option<[u64; 4]>,
}

impl Answer<Identify> for Queues {
    type Output<'a> = Option<Vec<Option<ItemKey>>>;

    fn answer(&self, query: Identify, _: &View) -> Self::Output<'_> {
        self.notes.key_of(0)?;
        let key_of = |receipt: &Receipt| {
            self.state.leased.get(&(receipt.fence, receipt.id))?;
            self.notes.key_of(receipt.id)
        };
        Some(
            query
                .receipts
                .iter()
                .take(BATCH_ITEMS_MAX)
                .map(key_of)
                .collect(),
        )
    }
}

impl Answer<ListDead<'_>> for Queues {
    type Output<'a> = Option<DeadItems>;

    fn answer(&self, query: ListDead<'_>, _: &View) -> Option<DeadItems> {
        let pile = self
            .state
            .queues
            .get(&Name::from(query.queue.as_bytes()))?
            .pile(true)
            .id;
        let [died_ns, run, due_ns, id] = query.after.unwrap_or_default();
        let bounds = (
            Excluded((pile, died_ns, Key { run, due_ns, id })),
            Excluded((pile + 1, 0, Key::default())),
        );
        let count = (query.count as usize).clamp(1, BATCH_ITEMS_MAX);
        let (mut page, mut page_bytes, mut last_position) = (DeadItems::default(), 0, None);
        for (&(_, died_ns, key), &tries) in self.state.piled.range(bounds) {
            let Some(bytes) = self.store.bytes(key) else {
                continue;
            };
            page_bytes += bytes.len();
            if page.items.len() == count || (last_position.is_some() && page_bytes > PAGE_BYTES_MAX)
            {
                page.next = last_position;
                break;
            }
            page.items.push(Item {
                id: key.id,
                tries,
                is_left_out: false,
                bytes: bytes.into(),
            });
            last_position = Some([died_ns, key.run, key.due_ns, key.id]);
        }
        Some(page)
    }
}
