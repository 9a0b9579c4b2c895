//! Describes a scripted fault: a succession of leaders that makes a follower replace an entry with one of an *earlier*
//! term.
//!
//! Within one log, terms never decrease. But the term at a given index can decrease over time. That happens when the
//! newest leader has an older entry at that index than the previous leader had. Random faults seldom cause this, so an
//! *adversary* (`world::adversary`) watches the replicas, and cuts network paths at the right moments. It needs a group
//! on five nodes. In the diagram, `5@2` is the entry with index 5 and term 2:
//!
//! ```text
//!              first leader    second leader   follower     two others
//!   term 2     leads, 5@2
//!              └ is cut off before 5@2 reaches another node
//!   term 3                     leads, 5@3 ───> 5@3          vote
//!                              └ reaches only the follower, and is then cut off completely
//!   term 4     leads, 5@2 ───────────────────> 5@2 instead  vote
//!                                              └ loses power at once, or is killed after 5@2 is durable
//! ```
//!
//! The follower never writes the two entries to its log in the same batch. It rejects the first append of term 4, and
//! sends that rejection only when the new term is durable. By then, its earlier writes are durable too.

use crate::network::NetworkSlot;
use margay_types::{GroupId, Index, Term};

/// The group on which the adversary acts, and the nodes that have a role in the script.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Participants {
    pub(crate) group: GroupId,
    /// The node of the first leader.
    pub(crate) first: NetworkSlot,
    /// The node of the follower that is to replace its entry.
    pub(crate) follower: NetworkSlot,
    /// The term of the first leader.
    pub(crate) term: Term,
}

/// How far the adversary has come in its script.
#[derive(Clone, Copy, Debug)]
pub(crate) enum SuccessionStage {
    /// The adversary waits for a leader that has an entry which no other replica has.
    Waits,
    /// The first leader is cut off from all other nodes.
    Alone(Participants),
    /// A second leader was elected on the given node, and is connected only to the follower.
    SecondLeaderElected(Participants, NetworkSlot),
    /// The follower has an entry of the second leader, with the given index and term. The second leader is cut off, and
    /// the first is connected again.
    FirstLeaderReconnected(Participants, Index, Term),
    /// The follower has replaced its entry at the given index with one of an earlier term. The adversary waits until
    /// that entry is durable.
    EntryReplaced(Participants, Index),
}

/// The state of the adversary that forces a follower to replace an entry with one of an earlier term.
#[derive(Debug)]
pub struct Succession {
    pub(crate) stage: SuccessionStage,
    /// The virtual time at which the adversary gives up, unless it has reached the next stage.
    pub(crate) until_ns: u64,
    /// The network paths that the adversary has cut, each as sender and receiver.
    pub(crate) cuts: Vec<(NetworkSlot, NetworkSlot)>,
}
