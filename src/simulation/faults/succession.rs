//! Describes a scripted fault: a succession of leaders that makes a follower replace an entry with one of an *earlier*
//! term.
//!
//! Raft allows this when the newest leader has an older entry at some index than the previous leader had. Random faults
//! seldom cause it, so an *adversary* (`world::adversary`) watches the replicas, and cuts network paths at the right
//! moments. It needs a group on five nodes. For example, with `5@2` for the entry with index 5 and term 2:
//!
//! 1. In term 2, the first leader appends `5@2`. It is cut off before the entry reaches another node.
//! 2. In term 3, a second leader appends `5@3`. The entry reaches only one follower, and then this leader is cut off.
//! 3. In term 4, the first leader is reconnected and elected again. The follower replaces `5@3` with `5@2`.
//! 4. The follower either loses power at once, or is killed when `5@2` is durable.
//!
//! The script does not cover the case that both entries are in the same write to the follower's log. The follower
//! rejects the first append of term 4, and sends the rejection only when the new term is durable. So `5@3` is durable
//! before `5@2` arrives.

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
    /// The term in which the first leader led when the script began.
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
    /// The virtual time by which the adversary must reach the next stage. Otherwise it gives up.
    pub(crate) until_ns: u64,
    /// The network paths that the adversary has cut, each as sender and receiver.
    pub(crate) cuts: Vec<(NetworkSlot, NetworkSlot)>,
}
