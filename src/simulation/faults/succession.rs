//! Leaders that follow each other in such an order that the term at an index falls.
//!
//! The terms in a log rise with its indexes. But at one index, the later entry may have the earlier term. This happens
//! when the last leader holds an entry that is older than the one of the leader before it. Single faults seldom cause
//! this. So this adversary watches the replicas, and cuts paths at the right moments. It needs a group on five nodes:
//!
//! ```text
//!              first leader    second leader   follower     two others
//!   term 2     leads, 5@2
//!              └ cut off before 5@2 arrives anywhere
//!   term 3                     leads, 5@3 ───> 5@3          elect
//!                              └ heard by the follower only, then by nobody
//!   term 4     leads, 5@2 ───────────────────> 5@2 instead  elect
//!                                              └ loses power at once, or is killed after the new 5@2 is durable
//! ```
//!
//! The two entries are never in the same batch of the follower's log. The follower refuses the first request of term
//! 4, and that answer waits until the term is durable. By then, everything that was written before is durable too.

use crate::network::NetworkSlot;
use margay_types::{GroupId, Index, Term};

/// The group, and the nodes that play a part.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Participants {
    pub(crate) group: GroupId,
    pub(crate) first: NetworkSlot,
    pub(crate) follower: NetworkSlot,
    /// The term of the first leader.
    pub(crate) term: Term,
}

/// The current act.
#[derive(Clone, Copy, Debug)]
pub(crate) enum SuccessionStage {
    /// Waits for a leader with an entry that no other replica has.
    Waits,
    /// The first leader is cut off.
    Alone(Participants),
    /// A second leader was elected, and only the follower hears it.
    Between(Participants, NetworkSlot),
    /// The follower has the second leader's entry, at this index and term. The first leader is connected again.
    Back(Participants, Index, Term),
    /// The follower holds the entry of the earlier term at this index. It is not durable yet.
    Fallen(Participants, Index),
}

/// The adversary, while it is active.
#[derive(Debug)]
pub struct Succession {
    pub(crate) stage: SuccessionStage,
    pub(crate) until_ns: u64,
    pub(crate) cuts: Vec<(NetworkSlot, NetworkSlot)>,
}
