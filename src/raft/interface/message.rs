//! Defines the messages between the replicas of a group. Standard Raft messages are named as in Ongaro's thesis.
//!
//! The messages do not name the group, the sender or the receiver. The *caller* (the code that drives a replica) adds
//! these in an envelope. Once a sender has restarted, the caller must drop the messages from the sender's old process.
//!
//! A replica's *promises* are its term, its vote, and the entries that it has acknowledged. A replica can forget
//! promises, for example if its disk is rolled back. Once it learns of that, it is *fenced*: it counts towards no
//! quorum until a leader readmits it. The five messages from `Recall` to `Contradiction` deal with forgotten promises,
//! and are not part of standard Raft.

use crate::interface::entry::Position;
use crate::interface::recollection::MemberPromises;
use margay_types::{Index, Term, Ticks};

/// A sequence number that a leader puts in its requests, and that the members echo in their responses.
///
/// To confirm a read, the leader starts a new round after the read has arrived. If a quorum echoes that round, no newer
/// leader existed when the read arrived (thesis 6.4). Within a term, each new round has a greater number. Many requests
/// can belong to one round.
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
    /// Asks which of the sender's promises the receiver has on record.
    Recall(Recall),
    /// The response to a [`Recall`]. It is also sent unrequested on a new connection.
    Recollection(Recollection),
    /// Reports how much of the log the leader has on disk, so that the members can remember that.
    LeaderProgress(LeaderProgress),
    /// Lets a fenced member count towards quorums again, provided that it has the log up to a given index.
    Readmission(Readmission),
    /// Reports that the leader's log contradicts an entry that the sender has committed.
    Contradiction(Contradiction),
}

impl Message {
    /// Returns whether this message makes `earlier` redundant, because it carries the same or newer information. The
    /// two messages must have the same receiver and the same term.
    pub(crate) fn supersedes(&self, earlier: &Self) -> bool {
        match (self, earlier) {
            (Self::AppendResponse(newer), Self::AppendResponse(older)) => newer.supersedes(older),
            (Self::HeartbeatResponse(newer), Self::HeartbeatResponse(older)) => {
                newer.round >= older.round
            }
            (Self::PreVoteResponse(_), Self::PreVoteResponse(_)) => true,
            (Self::RequestVoteResponse(newer), Self::RequestVoteResponse(older)) => {
                newer.granted || !older.granted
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

    /// Returns whether the message conveys a promise on which elections, commits or reads rely. A vote request counts,
    /// because it implies the candidate's vote for itself.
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
    /// Whether the entries that are actually sent may end before `last`. The leader sets this flag if the entries must
    /// be read from disk, and it does not know how many fit in one request. The response shows how many arrived.
    pub may_shorten: bool,
    /// The leader's commit index.
    pub commit_index: Index,
    /// The index up to which the log is durable on all members. Passive learners, which the group never waits for, are
    /// not counted. A newly added member may also still lack these entries.
    pub stable_index: Index,
    /// The leader's latest round.
    pub round: Round,
}

/// The result of an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendOutcome {
    /// The follower's log matches the leader's up to `proven`, and these entries are durable on the follower.
    Accepted {
        /// The last index at which this request proves that the two logs match. It is the index of the last entry that
        /// arrived with the request, or a lower index if the follower had no space for new entries.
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
    /// The minimum time after hearing from the leader for which the follower refuses to vote for other candidates. The
    /// leader's lease relies on this period. It does not apply to an election that the leader itself initiates.
    pub sticky_ticks: Ticks,
    /// Whether the follower's state machine is running normally, as opposed to having stopped.
    pub is_applying: bool,
    /// Whether the follower is excluded from quorums, for example because it has forgotten promises. If so, the
    /// response only shows which entries the follower has.
    pub fenced: bool,
}

impl AppendResponse {
    /// Returns whether this response makes `earlier` redundant.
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
    /// The index up to which the log is durable on all members. Passive learners, which the group never waits for, are
    /// not counted. A newly added member may also still lack these entries.
    pub stable_index: Index,
    /// The leader's latest round.
    pub round: Round,
}

/// The response to a [`Heartbeat`]. It confirms the heartbeat's round, but only for this group and this term.
///
/// A follower that wants a checkpoint also sends this message when an append request starts a new round. A fenced
/// replica also sends it to a candidate, to state that it is fenced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeartbeatResponse {
    /// The follower's term.
    pub term: Term,
    /// The heartbeat's round, or 0 if the heartbeat was from an earlier term.
    pub round: Round,
    /// The last index at which the follower knows that its log matches the leader's, whether or not the entry is
    /// durable. The leader uses it to detect lost append requests, and to decide which entries to send again. It is 0
    /// if the heartbeat was from an earlier term.
    pub proven: Index,
    /// The minimum time after hearing from the leader for which the follower refuses to vote for other candidates. The
    /// leader's lease relies on this period. It does not apply to an election that the leader itself initiates.
    pub sticky_ticks: Ticks,
    /// Whether the follower's state machine is running normally, as opposed to having stopped.
    pub is_applying: bool,
    /// Whether the follower asks for a checkpoint (a snapshot), for example because it needs to free log space.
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

/// Asks which of the sender's promises the receiver has on record. From the answer, the sender can tell whether it has
/// forgotten any. The receiver does not adopt the term of this message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Recall {
    /// The sender's term.
    pub term: Term,
}

/// Tells the receiver which of its promises the sender has on record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Recollection {
    /// The sender's current term. It is an upper bound on the terms in which the receiver may have voted for the
    /// sender, because a candidate makes its term durable before it requests votes.
    pub term: Term,
    /// The receiver's promises, as far as the sender has seen them.
    ///
    /// For a receiver that was removed from the group, this instead names the sender's own last committed entry on
    /// disk. If the receiver has a `Recall` in progress and lacks this entry, it fences itself.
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

/// Lets a fenced member count towards quorums again, provided that it has the log up to `index`. The member also waits
/// until all other voters have answered its `Recall`.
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
    /// The sender's committed entry that conflicts with the leader's log. If that entry was compacted away, this is the
    /// sender's last compacted entry instead.
    pub committed: Position,
}
