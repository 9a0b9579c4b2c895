//! Defines the messages between the replicas of a group. Standard Raft messages are named as in Ongaro's thesis.
//!
//! The messages do not name the group, the sender or the receiver, because the caller wraps them in an envelope that
//! does. The caller must also drop messages from before a restart of the sender.
//!
//! Five messages, from `Recall` to `Contradiction`, are not part of standard Raft. They handle replicas that have
//! forgotten *promises* (their term, their vote, or entries that they acknowledged), for example in a disk rollback.
//! Such a replica is *fenced*: it counts towards no quorum until a leader readmits it.

use crate::interface::entry::Position;
use crate::interface::recollection::MemberPromises;
use margay_types::{Index, Term, Ticks};

/// A sequence number that a leader puts in its requests, and that the members echo in their responses.
///
/// If a round started after a read arrived, and a quorum responds to that round, the leader was still the leader when
/// the read arrived (thesis 6.4). A leader never reuses a round number within its term.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Round(pub u64);

/// A message between replicas. Append requests are separate (`AppendEntries`), because their entries are borrowed from
/// the caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Message {
    /// Asks whether the receiver would grant a vote. The receiver's state does not change (thesis 9.6).
    PreVote(PreVote),
    /// The response to a [`PreVote`].
    PreVoteResponse(PreVoteResponse),
    /// Asks for a vote (thesis 3.4).
    RequestVote(RequestVote),
    /// The response to a [`RequestVote`].
    RequestVoteResponse(RequestVoteResponse),
    /// The response to an [`AppendEntries`].
    AppendResponse(AppendResponse),
    /// Shows that the leader is alive. The heartbeats of many groups can share one network frame.
    Heartbeat(Heartbeat),
    /// The response to a [`Heartbeat`].
    HeartbeatResponse(HeartbeatResponse),
    /// Asks the receiver to start an election immediately (thesis 3.10).
    TimeoutNow(TimeoutNow),
    /// A follower asks for an index at which it may serve a linearizable read (thesis 6.4).
    ReadIndex(ReadIndex),
    /// The response to a [`ReadIndex`].
    ReadIndexResponse(ReadIndexResponse),
    /// Asks what the receiver remembers of the sender's promises.
    Recall(Recall),
    /// The response to a [`Recall`]. It is also sent unrequested on a new connection.
    Recollection(Recollection),
    /// Reports how much of the log the leader has on disk, so that the members can remember that.
    LeaderProgress(LeaderProgress),
    /// Names the index up to which a fenced member needs the log in order to count towards quorums again.
    Readmission(Readmission),
    /// Reports that the leader's log contradicts an entry that the sender has committed.
    Contradiction(Contradiction),
}

impl Message {
    /// Returns whether this message makes `earlier` redundant, because it covers the same information or is more
    /// recent. Both must be for the same member and the same term.
    pub(crate) fn supersedes(&self, earlier: &Self) -> bool {
        match (self, earlier) {
            (Self::AppendResponse(now), Self::AppendResponse(before)) => now.supersedes(before),
            (Self::HeartbeatResponse(now), Self::HeartbeatResponse(before)) => {
                now.round >= before.round
            }
            (Self::PreVoteResponse(_), Self::PreVoteResponse(_)) => true,
            (Self::RequestVoteResponse(now), Self::RequestVoteResponse(before)) => {
                now.granted || !before.granted
            }
            (Self::Recollection(_), Self::Recollection(_))
            | (Self::LeaderProgress(_), Self::LeaderProgress(_))
            | (Self::Readmission(_), Self::Readmission(_))
            | (Self::Contradiction(_), Self::Contradiction(_)) => true,
            (
                Self::AppendResponse(_)
                | Self::HeartbeatResponse(_)
                | Self::PreVoteResponse(_)
                | Self::RequestVoteResponse(_)
                | Self::PreVote(_)
                | Self::RequestVote(_)
                | Self::Heartbeat(_)
                | Self::TimeoutNow(_)
                | Self::ReadIndex(_)
                | Self::ReadIndexResponse(_)
                | Self::Recall(_)
                | Self::Recollection(_)
                | Self::LeaderProgress(_)
                | Self::Readmission(_)
                | Self::Contradiction(_),
                _,
            ) => false,
        }
    }

    /// Returns whether the message is a promise, on which elections, commits or reads rely. This includes a vote
    /// request, which implies the candidate's vote for itself.
    pub(crate) fn is_promise(&self) -> bool {
        match self {
            Self::PreVoteResponse(_)
            | Self::RequestVote(_)
            | Self::RequestVoteResponse(_)
            | Self::AppendResponse(_)
            | Self::HeartbeatResponse(_) => true,
            Self::PreVote(_)
            | Self::Heartbeat(_)
            | Self::TimeoutNow(_)
            | Self::ReadIndex(_)
            | Self::ReadIndexResponse(_)
            | Self::Recall(_)
            | Self::Recollection(_)
            | Self::LeaderProgress(_)
            | Self::Readmission(_)
            | Self::Contradiction(_) => false,
        }
    }
}

/// Asks whether the receiver would vote for the sender in `term`. The sender has not entered that term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PreVote {
    /// The term in which the sender would campaign.
    pub term: Term,
    /// The last entry of the sender's log.
    pub last: Position,
}

/// The response to a [`PreVote`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PreVoteResponse {
    /// The requested term if the pre-vote is granted. Otherwise, the term of the replica that refused it.
    pub term: Term,
    /// Whether the sender would grant the vote.
    pub granted: bool,
}

/// Asks for a vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestVote {
    /// The candidate's term.
    pub term: Term,
    /// The last entry of the candidate's log.
    pub last: Position,
    /// Whether the previous leader initiated this election. If so, a voter may grant its vote even if it has recently
    /// heard from a leader (an exception to leader stickiness, thesis 4.2.3).
    pub transfer: bool,
}

/// The response to a `RequestVote`. A granted vote is sent only after it is durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestVoteResponse {
    /// The sender's term.
    pub term: Term,
    /// Whether the sender votes for the receiver in `term`.
    pub granted: bool,
}

/// An append request for the entries after `previous`, up to `last`.
///
/// The entries themselves are not part of this struct. On the leader, the caller adds their records to the message. On
/// the follower, the caller passes them in as [`crate::EntryView`]s.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendEntries {
    /// The leader's term.
    pub term: Term,
    /// The entry just before the first entry of the request.
    pub previous: Position,
    /// The index of the request's last entry. It equals `previous.index` if the request has no entries.
    pub last: Index,
    /// Whether the request may carry fewer entries than `last` says. This is set if the entries must be read from disk
    /// and their sizes are not known in advance. The response shows how many entries the follower received.
    pub may_shorten: bool,
    /// The leader's commit index.
    pub commit_index: Index,
    /// The index up to which the log has become durable on all members, except for non-voters that the group never
    /// waits for. A member that was added later may still lack these entries.
    pub stable_index: Index,
    /// The leader's latest round.
    pub round: Round,
}

/// The result of an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendOutcome {
    /// The follower's log matches the leader's up to `proven`, and these entries are durable on the follower.
    Accepted {
        /// The last index that the request proved to match. This is the request's last entry, or an earlier one if the
        /// follower had no space for new entries.
        proven: Index,
    },
    /// The follower rejected the request, usually because the logs differ at or before the request's `previous`.
    Refused {
        /// The `previous.index` of the rejected request. The leader uses it to recognise outdated rejections.
        previous: Index,
        /// The highest position in the follower's log at which the two logs may still match.
        hint: Position,
    },
}

/// The response to an [`AppendEntries`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendResponse {
    /// The follower's term.
    pub term: Term,
    /// Whether the follower accepted the request.
    pub outcome: AppendOutcome,
    /// The request's round, or 0 if the request was from an earlier term.
    pub round: Round,
    /// For how long after hearing from the leader the follower refuses to vote for other candidates (leader
    /// stickiness), except in an election that the leader initiates. The leader's lease relies on this.
    pub sticky_ticks: Ticks,
    /// Whether the follower's state machine is still applying entries.
    pub applies: bool,
    /// Whether the follower is excluded from quorums, for example because it has forgotten promises. If so, the
    /// response only shows which entries the follower has.
    pub fenced: bool,
}

impl AppendResponse {
    fn supersedes(&self, earlier: &Self) -> bool {
        let covers = match (self.outcome, earlier.outcome) {
            (
                AppendOutcome::Accepted { proven },
                AppendOutcome::Accepted {
                    proven: proven_before,
                },
            ) => proven >= proven_before,
            (
                AppendOutcome::Refused { previous, .. },
                AppendOutcome::Refused {
                    previous: previous_before,
                    ..
                },
            ) => previous == previous_before,
            (AppendOutcome::Accepted { .. } | AppendOutcome::Refused { .. }, _) => false,
        };
        covers && self.round >= earlier.round
    }
}

/// A message with which the leader shows that it is alive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Heartbeat {
    /// The leader's term.
    pub term: Term,
    /// The leader's commit index. The follower commits only as far as its log is proven to match the leader's.
    pub commit_index: Index,
    /// The index up to which the log has become durable on all members, except for non-voters that the group never
    /// waits for. A member that was added later may still lack these entries.
    pub stable_index: Index,
    /// The leader's latest round.
    pub round: Round,
}

/// The response to a [`Heartbeat`]. It confirms the heartbeat's round, but only for this group and this term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeartbeatResponse {
    /// The follower's term.
    pub term: Term,
    /// The heartbeat's round, or 0 if the heartbeat was from an earlier term.
    pub round: Round,
    /// The last index at which the follower knows that its log matches the leader's, whether or not the entry is
    /// durable. The leader uses it to detect lost append requests, and to decide which entries to send again.
    pub proven: Index,
    /// For how long after hearing from the leader the follower refuses to vote for other candidates (leader
    /// stickiness), except in an election that the leader initiates. The leader's lease relies on this.
    pub sticky_ticks: Ticks,
    /// Whether the follower's state machine is still applying entries.
    pub applies: bool,
    /// Whether the follower asks for a checkpoint (a snapshot), for example because this group's entries prevent it
    /// from freeing log space.
    pub wants_checkpoint: bool,
    /// Whether the follower is excluded from quorums, for example because it has forgotten promises. If so, the
    /// response does not confirm the round.
    pub fenced: bool,
}

/// Asks the receiver to start an election immediately, because the leader is transferring leadership to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeoutNow {
    /// The leader's term.
    pub term: Term,
}

/// A follower's request for a read index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadIndex {
    /// The follower's term.
    pub term: Term,
    /// A request number that the follower chooses, and does not reuse until it restarts.
    pub request: u64,
}

/// The response to a `ReadIndex`. The follower may serve the read once it has applied the entry at `index`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadIndexResponse {
    /// The sender's term.
    pub term: Term,
    /// The number of the request.
    pub request: u64,
    /// The commit index, confirmed by a round that started after the request arrived. `None` if the sender cannot
    /// confirm an index, for example because it is not the leader.
    pub index: Option<Index>,
}

/// Asks the receiver which promises (terms and acknowledged entries) it remembers of the sender, so that the sender can
/// detect that it has lost some. The receiver does not adopt the term of this message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Recall {
    /// The sender's term.
    pub term: Term,
}

/// Reports the promises (terms and acknowledged entries) that the sender remembers of the receiver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Recollection {
    /// The sender's current term. A candidate makes its term durable before it requests votes, so the receiver cannot
    /// have voted for the sender in a greater term.
    pub term: Term,
    /// The receiver's promises, as far as the sender has seen them.
    pub promises: MemberPromises,
}

/// Reports how much of the log the leader has on its own disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderProgress {
    /// The leader's term.
    pub term: Term,
    /// The last entry that is both committed and on the leader's disk.
    pub committed: Position,
}

/// Allows a fenced member (one that has lost data) to count towards quorums again, provided that it has the log up to
/// `index`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Readmission {
    /// The leader's term.
    pub term: Term,
    /// A commit index of the leader. A quorum that does not include the receiver has all entries up to this index.
    pub index: Index,
}

/// Reports that the sender cannot follow the leader, because it would have to delete a committed entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Contradiction {
    /// The sender's term.
    pub term: Term,
    /// An entry that the sender has committed. The leader has a different entry at this index.
    pub committed: Position,
}
