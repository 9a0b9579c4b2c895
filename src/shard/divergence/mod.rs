//! Finds replicas that produced different results from the same entries, and stops the minority.
//!
//! ```text
//!   follower   at rest, or past a multiple of 4,096 ── Mine(index, chain) ──> leader
//!   leader     the chain differs from its own: asks the others ── WhatIsYours ──> all
//!                a majority has one chain     members with another one receive NotYours and stop; so does the leader
//!                no chain has a majority      all stop, once all have answered or the leader has waited long enough
//! ```
//!
//! A chain covers all earlier entries. If two replicas have equal chains at some index, they were equal at every
//! earlier one, and a replica that has diverged never becomes equal again. So it is not necessary to compare every
//! index.
//!
//! Equal chains prove that all outputs were equal, so this needs no work from authors of machines. It costs forty bytes
//! when a group comes to rest, and the same from time to time while it is busy.

mod chains;

use crate::shard::context::Means;
use crate::shard::group::Hosted;
use crate::shard::links::address::PeerId;
use crate::shard::links::seams::Seams;
use crate::shard::shard::{Shard, ShardError};
use chains::{Chain, Verdict};
use margay_machine::StopReason;
use margay_types::{GroupId, Index, NodeId, ReplicaNumber, Rules};
use margay_wire::peer::{ChainSays, ChainWord, chains};

pub(crate) use chains::{Heard, Told};

impl Hosted {
    /// The chain of this replica at an index, if it is still remembered.
    fn chain_at<S: Seams>(&self, means: &Means<S>, index: Index) -> Option<Chain> {
        if index == self.host.applied_index() {
            return Some(self.host.chain());
        }
        if let Some(chain) = means.log.chain_of_checkpoint(self.group(), index) {
            return Some(chain);
        }
        let mut history = self.host.chain_history();
        history.find(|(at, _)| *at == index).map(|(_, chain)| chain)
    }

    /// Has this follower applied entries that it has not reported to its leader?
    pub(crate) fn owes_chain(&self) -> bool {
        self.reign.is_none()
            && self.stopped.is_none()
            && self.host.rules() > Rules::FIRST
            && self.host.applied_index() > self.told.up_to
    }

    /// Reports the chain to the leader: at the newest multiple in the history, and at the very last entry once the
    /// group is at rest. Entries in between are not reported, because the leader moves on and would not remember its
    /// own chain there.
    pub(crate) fn tell_chain<S: Seams>(&mut self, means: &mut Means<S>) {
        if !self.owes_chain() {
            return;
        }
        let applied = self.host.applied_index();
        let is_at_rest = applied == self.replica.commit_index() && applied == self.told.looked_at;
        self.told.looked_at = applied;
        let newest = self.host.chain_history().last();
        let (index, chain) = match newest.filter(|(at, _)| *at > self.told.up_to) {
            _ if is_at_rest => (applied, self.host.chain()),
            Some(sample) => sample,
            None => return,
        };
        let leader = self.replica.leader();
        if leader.is_some_and(|to| self.say(means, to, index, (chain, ChainSays::Mine))) {
            self.told.up_to = index;
        }
    }

    /// The connection to a node is new. If the leader is there, the last report may be lost, so it is sent again.
    pub(crate) fn tell_chain_again<S: Seams>(&mut self, means: &mut Means<S>, node: NodeId) {
        if self.leader_node() == Some(node) {
            self.told = Told::default();
            self.arrange_upkeep(means);
        }
    }

    /// Sends a message about a chain to another member. Returns whether that was possible.
    fn say<S: Seams>(
        &self,
        means: &mut Means<S>,
        to: ReplicaNumber,
        index: Index,
        (chain, says): (Chain, ChainSays),
    ) -> bool {
        let word = ChainWord {
            envelope: self.envelope(to),
            index,
            chain,
            says,
        };
        let node = self.node_of(to);
        node.is_some_and(|node| means.peers.send_chain(node, word, &mut means.outbox))
    }

    /// Another member sent a message about its chain, or about this replica's.
    pub(crate) fn on_chain<S: Seams>(&mut self, means: &mut Means<S>, word: &ChainWord) {
        let from = word.envelope.from;
        let own = self.chain_at(means, word.index);
        match word.says {
            ChainSays::Mine => {
                let is_early = word.index > self.host.applied_index();
                let Some(reign) = &mut self.reign else {
                    return;
                };
                if let Some(own) = own {
                    let said = (word.index, word.chain);
                    reign.heard.compare(from, said, own, means.now_ns);
                } else if is_early {
                    let early = &mut reign.heard.early;
                    early.retain(|(member, ..)| *member != from);
                    early.push((from, word.index, word.chain));
                }
                self.settle_divergence(means);
            }
            ChainSays::WhatIsYours => {
                let newest = || self.host.chain_history().last();
                let known = own.map(|own| (word.index, own)).or_else(newest);
                if let Some((index, chain)) = known.filter(|_| self.stopped.is_none()) {
                    self.say(means, from, index, (chain, ChainSays::Mine));
                }
            }
            ChainSays::NotYours => {
                if own != Some(word.chain) {
                    self.stop_outvoted(means, word.index);
                }
            }
            ChainSays::Nobodys => self.stop_with_others(means, word.index),
        }
        // Other members may still have to be asked, although nothing more is applied.
        self.arrange_upkeep(means);
    }

    /// Are there chains to compare, or is a difference not decided yet?
    pub(crate) fn has_divergence(&self) -> bool {
        let reign = self.reign.as_ref();
        reign.is_some_and(|reign| !reign.heard.early.is_empty() || reign.heard.difference.is_some())
    }

    /// Decides which replicas must stop, once enough is known.
    pub(crate) fn settle_divergence<S: Seams>(&mut self, means: &mut Means<S>) {
        if !self.has_divergence() {
            return;
        }
        self.compare_early(means);
        let Some(reign) = &mut self.reign else {
            return;
        };
        let (own, voters) = (self.replica.number(), &self.replica.configuration().voters);
        let voters: Vec<ReplicaNumber> = voters.iter().map(|member| member.number).collect();
        let verdict = reign.heard.judge(own, &voters, means.now_ns);
        let Some(known) = reign.heard.difference.take_if(|_| verdict != Verdict::Wait) else {
            if let Some(known) = &reign.heard.difference {
                let (index, chain) = (known.index, known.own);
                let silent = voters.into_iter().filter(|voter| !known.has(*voter));
                let silent: Vec<ReplicaNumber> = silent.filter(|voter| *voter != own).collect();
                for voter in silent {
                    self.say(means, voter, index, (chain, ChainSays::WhatIsYours));
                }
            }
            return;
        };
        match verdict {
            Verdict::Wait => {}
            Verdict::Most(right) => {
                for (member, _) in known.others.iter().filter(|(_, chain)| *chain != right) {
                    let said = (right, ChainSays::NotYours);
                    self.say(means, *member, known.index, said);
                }
                if right != known.own {
                    self.stop_outvoted(means, known.index);
                }
            }
            Verdict::Nobody => {
                for voter in voters.into_iter().filter(|voter| *voter != own) {
                    let said = (known.own, ChainSays::Nobodys);
                    self.say(means, voter, known.index, said);
                }
                self.stop_with_others(means, known.index);
            }
        }
        self.hand_over_if_stopped(means);
    }

    /// Compares the chains that arrived before their entry was applied here.
    fn compare_early<S: Seams>(&mut self, means: &Means<S>) {
        let applied = self.host.applied_index();
        let Some(reign) = &mut self.reign else {
            return;
        };
        let due: Vec<_> = reign
            .heard
            .early
            .extract_if(.., |(_, index, _)| *index <= applied)
            .collect();
        for (from, index, chain) in due {
            let own = self.chain_at(means, index);
            if let (Some(own), Some(reign)) = (own, &mut self.reign) {
                reign.heard.compare(from, (index, chain), own, means.now_ns);
            }
        }
    }

    /// Do most voters have the results that led to this checkpoint? Asks them. A state must not be sent before: if this
    /// machine is wrong, it would soon have a majority.
    pub(crate) fn is_vouched_for<S: Seams>(&self, means: &mut Means<S>, at: Index) -> bool {
        let Some(reign) = self.reign.as_ref() else {
            return false;
        };
        let own = self.replica.number();
        let voters = &self.replica.configuration().voters;
        let voters: Vec<ReplicaNumber> = voters.iter().map(|member| member.number).collect();
        let is_equal = |voter: &ReplicaNumber| *voter == own || reign.heard.is_equal(*voter, at);
        let equal = voters.iter().filter(|voter| is_equal(voter)).count();
        let chain = means.log.chain_of_checkpoint(self.group(), at);
        if let Some(chain) = chain.filter(|_| equal <= voters.len() / 2) {
            for voter in voters.into_iter().filter(|voter| !is_equal(voter)) {
                self.say(means, voter, at, (chain, ChainSays::WhatIsYours));
            }
            return false;
        }
        true
    }

    fn stop_outvoted<S: Seams>(&mut self, means: &mut Means<S>, index: Index) {
        self.is_outvoted = true;
        let message = format!("its results up to entry {index} differ from those of most replicas");
        self.stop_diverged(means, message);
    }

    /// One of the replicas may be right, but it is not known which.
    fn stop_with_others<S: Seams>(&mut self, means: &mut Means<S>, index: Index) {
        let message = format!(
            "the results up to entry {index} differ between the replicas, and none has a majority"
        );
        self.stop_diverged(means, message);
    }

    fn stop_diverged<S: Seams>(&mut self, means: &mut Means<S>, message: String) {
        if self.stopped.is_some() {
            return;
        }
        let stopped = self.host.stop_by(StopReason::Diverged, message);
        self.on_stopped(means, stopped);
        self.touch(means);
    }
}

impl<S: Seams> Shard<S> {
    /// Compares the chains that a peer sent with those of the replicas here.
    pub(crate) fn on_chains(&mut self, peer: PeerId, body: &[u8]) {
        let Ok(words) = chains(body) else { return };
        for word in words {
            let group = word.envelope.group;
            let Some(hosted) = self.groups.get_mut(&group) else {
                continue;
            };
            if hosted.accepts(&word.envelope, peer.node) {
                hosted.on_chain(&mut self.means, &word);
            }
        }
        self.end_if_outvoted();
    }

    /// What this node knows about the cluster comes from its replica of group 0. If that replica diverged from the
    /// majority, nothing here can be relied on.
    pub(crate) fn end_if_outvoted(&mut self) {
        let system = self.groups.get(&GroupId::SYSTEM);
        if system.is_some_and(|system| system.is_outvoted) {
            self.fail(ShardError::Diverged);
        }
    }
}
