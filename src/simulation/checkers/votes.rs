//! Checks that a replica votes for at most one candidate per term, even across restarts, and that each term has at most
//! one leader.
//!
//! The checker reads the messages that nodes send to each other. A candidate's vote request counts as its vote for
//! itself. An append or a heartbeat shows that its sender is the leader.

use margay_raft::Message;
use margay_types::{GroupId, ReplicaNumber, Term};
use margay_wire::peer::{self, Envelope};
use margay_wire::{FrameKind, Splitter};
use std::collections::BTreeMap;

/// Records the votes and the leader of each term of each group, and detects conflicts between them.
#[derive(Debug, Default)]
pub struct VoteChecker {
    /// The candidate that each replica has voted for. The key is the group, the voter and the term.
    votes: BTreeMap<(GroupId, ReplicaNumber, Term), ReplicaNumber>,
    leaders: BTreeMap<(GroupId, Term), ReplicaNumber>,
}

impl VoteChecker {
    /// Records the votes and leaders in the frames that a shard sends to another node.
    ///
    /// # Errors
    /// Fails if a replica votes for a second candidate in one term, if a term has a second leader, or if the bytes
    /// cannot be decoded.
    pub fn on_sent(&mut self, bytes: &[u8]) -> Result<(), String> {
        let mut splitter = Splitter::default();
        for frame in splitter.split(bytes) {
            let frame = frame.map_err(|error| format!("a shard sends a broken frame: {error}"))?;
            if frame.kind == FrameKind::PeerAppend {
                let (envelope, append, _) = peer::append(frame.body)
                    .map_err(|error| format!("a shard sends a broken append: {error}"))?;
                self.note_leader(&envelope, append.term)?;
                continue;
            }
            // Apart from appends, only `PeerMessages` frames show votes or leaders.
            if frame.kind != FrameKind::PeerMessages {
                continue;
            }
            for message in peer::messages(frame.body) {
                let (envelope, message) =
                    message.map_err(|error| format!("a shard sends a broken message: {error}"))?;
                self.on_message(&envelope, &message)?;
            }
        }
        Ok(())
    }

    /// Forgets the votes that a replica has cast for itself in the terms after `term`, unless it won that term.
    ///
    /// Called when a copy of a node is killed, with the term of the original. If no other replica has adopted the term
    /// of the copy's candidacy, the original can never learn of it, and may vote for another candidate in that term.
    /// This is safe, because the dead copy can no longer win.
    pub fn forget_lost_candidacies(&mut self, group: GroupId, replica: ReplicaNumber, term: Term) {
        let leaders = &self.leaders;
        self.votes
            .retain(|(its_group, voter, its_term), candidate| {
                let is_candidacy = (*its_group, *voter, *candidate) == (group, replica, replica);
                !is_candidacy
                    || *its_term <= term
                    || leaders.get(&(group, *its_term)) == Some(&replica)
            });
    }

    fn on_message(&mut self, envelope: &Envelope, message: &Message) -> Result<(), String> {
        match message {
            Message::RequestVote(request) => self.note_vote(envelope, request.term, envelope.from),
            Message::RequestVoteResponse(response) if response.granted => {
                self.note_vote(envelope, response.term, envelope.to)
            }
            Message::Heartbeat(heartbeat) => self.note_leader(envelope, heartbeat.term),
            Message::RequestVoteResponse(_)
            | Message::PreVote(_)
            | Message::PreVoteResponse(_)
            | Message::AppendResponse(_)
            | Message::HeartbeatResponse(_)
            | Message::TimeoutNow(_)
            | Message::ReadIndex(_)
            | Message::ReadIndexResponse(_)
            | Message::Recall(_)
            | Message::Recollection(_)
            | Message::LeaderProgress(_)
            | Message::Readmission(_)
            | Message::Contradiction(_) => Ok(()),
        }
    }

    fn note_vote(
        &mut self,
        envelope: &Envelope,
        term: Term,
        candidate: ReplicaNumber,
    ) -> Result<(), String> {
        let key = (envelope.group, envelope.from, term);
        let recorded = *self.votes.entry(key).or_insert(candidate);
        if recorded == candidate {
            return Ok(());
        }
        Err(format!(
            "replica {} of group {} votes for {candidate} in term {term}, after it voted for {recorded}",
            envelope.from, envelope.group
        ))
    }

    fn note_leader(&mut self, envelope: &Envelope, term: Term) -> Result<(), String> {
        let leader = envelope.from;
        let recorded = *self.leaders.entry((envelope.group, term)).or_insert(leader);
        if recorded == leader {
            return Ok(());
        }
        Err(format!(
            "replicas {recorded} and {leader} of group {} both lead in term {term}",
            envelope.group
        ))
    }
}
