//! Decides which replica leads a group, and for how long: elections, role changes and timeouts.
//!
//! * `ticking` counts time and fires the timeouts.
//! * `election` grants and counts votes, and draws the election timeouts.
//! * `transitions` switches between the roles, and requests votes.
//! * `transfer` hands leadership over to another voter.
//! * `heartbeats` keeps the followers informed that the leader is alive.
//! * `lease` computes the leader's lease: the time until which no other replica can be elected.
//! * `quiescence` lets an idle group stop its heartbeats.
//! * `forced_recovery` lets an operator make a single replica the leader of a group that has lost its quorum.
//! * `two_voters` lets the intact one of two voters lead, so that it can readmit the other after a disk rollback.
//!
//! Invariants:
//! * A replica's term never decreases, and the replica votes for at most one candidate per term.
//! * A candidate becomes the leader only after its own term and vote are durable.
//! * A replica that has heard from a leader within the minimum election timeout grants no vote, unless a leader
//!   initiated the election. Leases depend on this rule.
//! * A leader that has asked another voter to campaign (with `TimeoutNow`) has no lease for the rest of its term.

pub(crate) mod transfer;
pub(crate) mod transitions;

mod election;
mod forced_recovery;
mod heartbeats;
mod lease;
mod quiescence;
mod ticking;
mod two_voters;
