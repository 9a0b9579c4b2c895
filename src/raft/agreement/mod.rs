//! What a group agrees on under one leader: its entries, its members, and the index at which a read may be served.
//!
//! ```text
//!   leader      replication ──appends, heartbeats──> following      follower
//!                    ^    <────────answers──────────
//!                    └── membership, reads: a quorum of the same answers decides them
//! ```
//!
//! All of this rests on what members promised. `recollection` finds out who forgot that, and `fence` keeps such a
//! member from doing harm. `lineage` finds the harm that was done before anybody knew.

pub(crate) mod membership;
pub(crate) mod refill;

mod fence;
mod following;
mod lineage;
mod reads;
mod recollection;
mod replication;
