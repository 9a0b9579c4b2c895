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
use crate::shard::group::leader::Leader;
use crate::shard::group::members::Routing;
use crate::shard::links::address::PeerId;
use crate::shard::links::seams::Seams;
use crate::shard::shard::{Shard, ShardError};
use crate::shard::upkeep::Task;
use chains::{Chain, Difference, Verdict};
use margay_machine::{Host, StopReason};
use margay_types::{GroupId, Index, NodeId, ReplicaNumber, Rules};
use margay_wire::peer::{ChainSays, ChainWord, chains};

pub(crate) use chains::Heard;

/// What a replica knows about the effect chain of its machine.
#[derive(Debug, Default)]
pub(crate) struct OwnChain {
    /// The last index whose chain was reported to the leader.
    reported: Index,
    /// The applied index at the last check. If it is the same at the next check, the group is idle.
    checked: Index,
    /// Did the machine stop because most replicas have a different chain?
    is_outvoted: bool,
}

/// A follower reports its chain, and a leader decides about the differences that it has heard of.
impl Task for OwnChain {
    fn is_due<S: Seams>(hosted: &Hosted, _: &Means<S>) -> bool {
        hosted.owes_chain() || hosted.has_divergence()
    }

    fn run<S: Seams>(hosted: &mut Hosted, means: &mut Means<S>) {
        hosted.tell_chain(means);
        hosted.settle_divergence(means);
    }
}

impl Hosted {
    /// Has this follower applied entries that it has not reported to its leader?
    fn owes_chain(&self) -> bool {
        !self.is_leading()
            && self.machine.stopped.is_none()
            && self.machine.host.rules() > Rules::FIRST
            && self.machine.host.applied_index() > self.machine.chain.reported
    }

    /// Reports the chain to the leader: at the newest multiple in the history, and at the very last entry once the
    /// group is at rest. Entries in between are not reported, because the leader moves on and would not remember its
    /// own chain there.
    fn tell_chain<S: Seams>(&mut self, means: &mut Means<S>) {
        if !self.owes_chain() {
            return;
        }
        let applied = self.machine.host.applied_index();
        let is_at_rest =
            applied == self.replica.commit_index() && applied == self.machine.chain.checked;
        self.machine.chain.checked = applied;
        let newest = self.machine.host.chain_history().last();
        let (index, chain) = match newest.filter(|(at, _)| *at > self.machine.chain.reported) {
            _ if is_at_rest => (applied, self.machine.host.chain()),
            Some(sample) => sample,
            None => return,
        };
        let leader = self.replica.leader();
        if leader.is_some_and(|to| {
            self.routing()
                .say(means, to, index, (chain, ChainSays::Mine))
        }) {
            self.machine.chain.reported = index;
        }
    }

    /// The connection to a node is new. If the leader is there, the last report may be lost, so it is sent again.
    pub(crate) fn tell_chain_again<S: Seams>(&mut self, means: &mut Means<S>, node: NodeId) {
        if self.routing().leader_node() == Some(node) {
            (self.machine.chain.reported, self.machine.chain.checked) = (Index::ZERO, Index::ZERO);
            self.arrange_upkeep(means);
        }
    }

    /// Another member sent a message about its chain, or about this replica's.
    fn on_chain<S: Seams>(&mut self, means: &mut Means<S>, word: &ChainWord) {
        let from = word.envelope.from;
        let own = chain_at(means, self.group(), &self.machine.host, word.index);
        match word.says {
            ChainSays::Mine => {
                let Some(mut leader) = self.as_leader() else {
                    return;
                };
                leader.on_report(word, own, means.now_ns);
                self.settle_divergence(means);
            }
            ChainSays::WhatIsYours => {
                let newest = || self.machine.host.chain_history().last();
                let known = own.map(|own| (word.index, own)).or_else(newest);
                if let Some((index, chain)) = known.filter(|_| self.machine.stopped.is_none()) {
                    self.routing()
                        .say(means, from, index, (chain, ChainSays::Mine));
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
    fn has_divergence(&self) -> bool {
        let state = self.leader_state();
        state.is_some_and(|state| !state.heard.early.is_empty() || state.heard.is_disputed())
    }

    /// Decides which replicas must stop, once enough is known.
    fn settle_divergence<S: Seams>(&mut self, means: &mut Means<S>) {
        if !self.has_divergence() {
            return;
        }
        let Some((verdict, known)) = self.as_leader().and_then(|mut it| it.judge(means)) else {
            return;
        };
        match verdict {
            Verdict::Most(right) if right != known.own => self.stop_outvoted(means, known.index),
            Verdict::Nobody => self.stop_with_others(means, known.index),
            Verdict::Most(_) | Verdict::Wait => {}
        }
        self.hand_over_if_stopped(means);
    }

    fn stop_outvoted<S: Seams>(&mut self, means: &mut Means<S>, index: Index) {
        self.machine.chain.is_outvoted = true;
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
        if self.machine.stopped.is_some() {
            return;
        }
        let stopped = self.machine.host.stop_by(StopReason::Diverged, message);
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
        if system.is_some_and(|system| system.machine.chain.is_outvoted) {
            self.fail(ShardError::Diverged);
        }
    }
}

impl Leader<'_> {
    /// A member reported its chain. `own` is the chain here at the same index, if it is known.
    fn on_report(&mut self, word: &ChainWord, own: Option<Chain>, now_ns: u64) {
        let (from, heard) = (word.envelope.from, &mut self.state.heard);
        if let Some(own) = own {
            heard.compare(from, (word.index, word.chain), own, now_ns);
        } else if word.index > self.machine.host.applied_index() {
            heard.early.retain(|(member, ..)| *member != from);
            heard.early.push((from, word.index, word.chain));
        }
    }

    /// Decides about a difference, and tells the members that must stop. If too few chains are known, it asks for the
    /// others and returns `None`.
    fn judge<S: Seams>(&mut self, means: &mut Means<S>) -> Option<(Verdict, Difference)> {
        self.compare_early(means);
        let (own, voters) = (self.replica.number(), &self.replica.configuration().voters);
        let voters: Vec<ReplicaNumber> = voters.iter().map(|member| member.number).collect();
        let verdict = self.state.heard.judge(own, &voters, means.now_ns);
        let known = self.state.heard.difference.as_ref()?;
        let others = voters.into_iter().filter(|voter| *voter != own);
        let mut say = |to, said| {
            self.routing().say(means, to, known.index, said);
        };
        match verdict {
            Verdict::Wait => {
                for voter in others.filter(|voter| !known.has(*voter)) {
                    say(voter, (known.own, ChainSays::WhatIsYours));
                }
                return None;
            }
            Verdict::Most(right) => {
                for (member, _) in known.others.iter().filter(|(_, chain)| *chain != right) {
                    say(*member, (right, ChainSays::NotYours));
                }
            }
            Verdict::Nobody => others.for_each(|voter| say(voter, (known.own, ChainSays::Nobodys))),
        }
        Some((verdict, self.state.heard.difference.take()?))
    }

    /// Compares the chains that arrived before their entry was applied here.
    fn compare_early<S: Seams>(&mut self, means: &Means<S>) {
        let applied = self.machine.host.applied_index();
        let early = &mut self.state.heard.early;
        let due: Vec<_> = early
            .extract_if(.., |(_, index, _)| *index <= applied)
            .collect();
        for (from, index, chain) in due {
            if let Some(own) = chain_at(means, self.group(), &self.machine.host, index) {
                self.state
                    .heard
                    .compare(from, (index, chain), own, means.now_ns);
            }
        }
    }

    /// Do most voters have the results that led to this checkpoint? Asks them. A state must not be sent before: if this
    /// machine is wrong, it would soon have a majority.
    pub(crate) fn is_vouched_for<S: Seams>(&self, means: &mut Means<S>, at: Index) -> bool {
        let own = self.replica.number();
        let voters = &self.replica.configuration().voters;
        let voters: Vec<ReplicaNumber> = voters.iter().map(|member| member.number).collect();
        let is_equal =
            |voter: &ReplicaNumber| *voter == own || self.state.heard.is_equal(*voter, at);
        let equal = voters.iter().filter(|voter| is_equal(voter)).count();
        let chain = means.log.chain_of_checkpoint(self.group(), at);
        if let Some(chain) = chain.filter(|_| equal <= voters.len() / 2) {
            for voter in voters.into_iter().filter(|voter| !is_equal(voter)) {
                self.routing()
                    .say(means, voter, at, (chain, ChainSays::WhatIsYours));
            }
            return false;
        }
        true
    }
}

impl Routing<'_> {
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
}

/// The chain of a replica at an index, if it is still remembered.
fn chain_at<S: Seams>(
    means: &Means<S>,
    group: GroupId,
    host: &Host,
    index: Index,
) -> Option<Chain> {
    if index == host.applied_index() {
        return Some(host.chain());
    }
    if let Some(chain) = means.log.chain_of_checkpoint(group, index) {
        return Some(chain);
    }
    let mut history = host.chain_history();
    history.find(|(at, _)| *at == index).map(|(_, chain)| chain)
}
