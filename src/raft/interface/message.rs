//! The messages between the replicas of a group, named as in the thesis.
//!
//! The envelope around a message names the group, the sender and the receiver. A message belongs to its connection, so
//! a message from an earlier process of the sender cannot be mistaken for a new one.

use crate::interface::entry::Position;
use crate::interface::recollection::MemberPromises;
use margay_types::{Index, Term, Ticks};

/// Counts a leader's confirmation rounds in its term. A round that started after a read arrived proves, when a
/// quorum answers it, that the leader still led then (thesis 6.4). Rounds are never used again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Round(pub u64);

/// Every message but the append, whose entries are lent by the host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Message {
    /// Would you vote for me? Changes nothing (thesis 9.6).
    PreVote(PreVote),
    /// Answer to a [`PreVote`].
    PreVoteResponse(PreVoteResponse),
    /// Asks for a vote (thesis 3.4).
    RequestVote(RequestVote),
    /// Answer to a [`RequestVote`].
    RequestVoteResponse(RequestVoteResponse),
    /// Answer to an [`AppendEntries`].
    AppendResponse(AppendResponse),
    /// The leader is alive; the same for many groups travels in one frame.
    Heartbeat(Heartbeat),
    /// Answer to a [`Heartbeat`].
    HeartbeatResponse(HeartbeatResponse),
    /// Start an election now (thesis 3.10).
    TimeoutNow(TimeoutNow),
    /// A follower asks for an index at which it may serve a linearizable read (thesis 6.4).
    ReadIndex(ReadIndex),
    /// Answer to a [`ReadIndex`].
    ReadIndexResponse(ReadIndexResponse),
    /// What do you remember of me?
    Recall(Recall),
    /// Answer to a [`Recall`].
    Recollection(Recollection),
    /// A leader tells what it has itself, so that others can remember that, too.
    LeaderProgress(LeaderProgress),
    /// A leader tells a member that forgot its promises when it may promise again.
    Readmission(Readmission),
    /// The leader's log contradicts what is committed at the sender.
    Contradiction(Contradiction),
}

impl Message {
    /// Does this answer say all that an earlier one to the same member, in the same term, says or said of a time that
    /// is over?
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

    /// Does a leader or a candidate rely on this answer?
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

/// Would you vote for me in `term`? The asker has not moved to that term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PreVote {
    /// The term that the asker would campaign in.
    pub term: Term,
    /// Last entry of the asker's log.
    pub last: Position,
}

/// Answer to a [`PreVote`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PreVoteResponse {
    /// If granted, the requested term. If refused, the term of the replica that refused.
    pub term: Term,
    /// Would it vote so?
    pub granted: bool,
}

/// Asks for a vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestVote {
    /// The candidate's term.
    pub term: Term,
    /// Last entry of the candidate's log.
    pub last: Position,
    /// The old leader asked for this election, so the rule of stickiness does not apply (thesis 4.2.3).
    pub transfer: bool,
}

/// A vote, or none. A granted one leaves only when it is durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestVoteResponse {
    /// The answerer's term.
    pub term: Term,
    /// Is this a vote for the receiver in `term`?
    pub granted: bool,
}

/// The entries after `previous`, up to `last`. The sending host adds their records; the receiving host passes them in
/// as [`crate::EntryView`]s.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendEntries {
    /// The leader's term.
    pub term: Term,
    /// The entry right before the first one sent.
    pub previous: Position,
    /// Last entry sent; equal to `previous.index` when none is.
    pub last: Index,
    /// The host may send fewer entries, because it reads them from disk and does not know their sizes. The answer says
    /// how many the receiver got.
    pub may_shorten: bool,
    /// The leader's commit index.
    pub commit_index: Index,
    /// Everything up to here is durable on every member that is waited for.
    pub stable_index: Index,
    /// The leader's newest round.
    pub round: Round,
}

/// The result of an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendOutcome {
    /// The logs agree up to `proven`, the last entry of the request that this answers, and that is durable here.
    Accepted {
        /// Last entry that the request proved.
        proven: Index,
    },
    /// The logs differ at or before the request's `previous`.
    Refused {
        /// `previous.index` of the refused request: tells late refusals from new ones.
        previous: Index,
        /// The highest position at which the logs may still agree, by what the answerer holds.
        hint: Position,
    },
}

/// Answer to an [`AppendEntries`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendResponse {
    /// The answerer's term.
    pub term: Term,
    /// The result.
    pub outcome: AppendOutcome,
    /// The request's round.
    pub round: Round,
    /// The election timeout that the answerer honours.
    pub sticky_ticks: Ticks,
    /// Does the answerer's machine still apply?
    pub applies: bool,
    /// Did the answerer forget earlier promises? Then this answer says what it has, and counts for nothing else.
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

/// The leader is alive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Heartbeat {
    /// The leader's term.
    pub term: Term,
    /// The leader's commit index; the receiver commits no further than its log is proven to agree.
    pub commit_index: Index,
    /// Everything up to here is durable on every member that is waited for.
    pub stable_index: Index,
    /// The leader's newest round.
    pub round: Round,
}

/// Answer to a [`Heartbeat`]: confirms the round for this group only, in this very term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeartbeatResponse {
    /// The answerer's term.
    pub term: Term,
    /// The heartbeat's round.
    pub round: Round,
    /// The last entry that the follower knows to agree with this leader's log. If it is older than what the leader has
    /// sent and has no longer under way, a request was lost and must be repeated.
    pub proven: Index,
    /// The election timeout that the answerer honours.
    pub sticky_ticks: Ticks,
    /// Does the answerer's machine still apply?
    pub applies: bool,
    /// Does this group keep the answerer's log from freeing room, so that a checkpoint is wanted?
    pub wants_checkpoint: bool,
    /// Did the answerer forget earlier promises? Then this answer confirms nothing.
    pub fenced: bool,
}

/// Start an election now: the leader hands over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeoutNow {
    /// The leader's term.
    pub term: Term,
}

/// A follower's question for a read index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadIndex {
    /// The asker's term.
    pub term: Term,
    /// Chosen by the asker, never used again in its process life.
    pub request: u64,
}

/// The leader's answer: serve once that index is applied; or `None`, when it cannot say.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadIndexResponse {
    /// The answerer's term.
    pub term: Term,
    /// The asker's number.
    pub request: u64,
    /// Commit index confirmed by a round that started after the question arrived.
    pub index: Option<Index>,
}

/// What do you remember of me? Changes nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Recall {
    /// The asker's term.
    pub term: Term,
}

/// What the answerer remembers of the asker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Recollection {
    /// The answerer's term. It is durable, so no earlier vote for the answerer was given in a later one.
    pub term: Term,
    /// The asker's promises, as far as they were seen.
    pub promises: MemberPromises,
}

/// What a leader has on its own disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderProgress {
    /// The leader's term.
    pub term: Term,
    /// The last entry that is both committed and on its disk.
    pub committed: Position,
}

/// The receiver may promise again as soon as it holds everything up to `index`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Readmission {
    /// The leader's term.
    pub term: Term,
    /// The leader's commit index. A quorum has everything up to it without the receiver.
    pub index: Index,
}

/// The sender does not follow, because it would have to delete a committed entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Contradiction {
    /// The sender's term.
    pub term: Term,
    /// A committed entry of the sender. The receiver has another one at this index.
    pub committed: Position,
}
