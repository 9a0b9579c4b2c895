//! Finds replicas that produced different results from the same entries, and stops the minority.
//!
//! ```text
//!   follower   idle, or past a multiple of 4,096 ── Mine(index, chain) ──> leader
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
//! when a group becomes idle, and the same from time to time while it is busy.

mod chains;

use crate::shard::context::ShardContext;
use crate::shard::error::ShardError;
use crate::shard::group::leader::Leader;
use crate::shard::group::members::Routing;
use crate::shard::group::{Group, Groups};
use crate::shard::links::address::PeerId;
use crate::shard::links::seams::Seams;
use crate::shard::upkeep::Task;
use chains::{Chain, Difference, Verdict};
use margay_machine::{Host, StopReason};
use margay_types::{GroupId, Index, NodeId, ReplicaNumber, Rules};
use margay_wire::peer::{ChainSays, ChainWord, chains};

pub(crate) use chains::ChainReports;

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
    fn is_due<S: Seams>(group: &Group, context: &ShardContext<S>) -> bool {
        group.owes_chain() || group.has_divergence() || group.must_split(context)
    }

    fn run<S: Seams>(group: &mut Group, context: &mut ShardContext<S>) {
        group.report_chain(context);
        group.settle_divergence(context);
        group.split_if_mixed(context);
    }
}

impl Group {
    /// Has this follower applied entries that it has not reported to its leader?
    fn owes_chain(&self) -> bool {
        !self.is_leading()
            && self.machine.stopped.is_none()
            && self.machine.host.rules() > Rules::FIRST
            && self.machine.host.applied_index() > self.machine.chain.reported
    }

    /// Reports the chain to the leader: at the newest multiple in the history, and at the very last entry once the
    /// group is idle. Entries in between are not reported, because the leader moves on and would not remember its
    /// own chain there.
    fn report_chain<S: Seams>(&mut self, context: &mut ShardContext<S>) {
        if !self.owes_chain() {
            return;
        }
        let applied = self.machine.host.applied_index();
        let is_idle =
            applied == self.replica.commit_index() && applied == self.machine.chain.checked;
        self.machine.chain.checked = applied;
        let newest = self.machine.host.chain_history().last();
        let (index, chain) = match newest.filter(|(at, _)| *at > self.machine.chain.reported) {
            _ if is_idle => (applied, self.machine.host.chain()),
            Some(sample) => sample,
            None => return,
        };
        let leader = self.replica.leader();
        if leader.is_some_and(|to| {
            self.routing()
                .send_chain(context, to, index, chain, ChainSays::Mine)
        }) {
            self.machine.chain.reported = index;
        }
    }

    /// The connection to a node is new. If the leader is there, the last report may be lost, so it is sent again.
    pub(crate) fn report_chain_again<S: Seams>(
        &mut self,
        context: &mut ShardContext<S>,
        node: NodeId,
    ) {
        if self.routing().leader_node() == Some(node) {
            (self.machine.chain.reported, self.machine.chain.checked) = (Index::ZERO, Index::ZERO);
            self.arrange_upkeep(context);
        }
    }

    /// Another member sent a message about its chain, or about this replica's.
    fn on_chain<S: Seams>(&mut self, context: &mut ShardContext<S>, word: &ChainWord) {
        let from = word.envelope.from;
        let own = chain_at(context, self.id(), &self.machine.host, word.index);
        match word.says {
            ChainSays::Mine => {
                let Some(mut leader) = self.as_leader() else {
                    return;
                };
                leader.on_report(word, own, context.now_ns);
                self.settle_divergence(context);
            }
            ChainSays::WhatIsYours => {
                let newest = || self.machine.host.chain_history().last();
                let known = own.map(|own| (word.index, own)).or_else(newest);
                if let Some((index, chain)) = known.filter(|_| self.machine.stopped.is_none()) {
                    self.routing()
                        .send_chain(context, from, index, chain, ChainSays::Mine);
                }
            }
            ChainSays::NotYours => {
                if own != Some(word.chain) {
                    self.stop_outvoted(context, word.index);
                }
            }
            ChainSays::Nobodys => self.stop_with_others(context, word.index),
        }
        // Other members may still have to be asked, although nothing more is applied.
        self.arrange_upkeep(context);
    }

    /// Are there chains to compare, or is a difference not decided yet?
    fn has_divergence(&self) -> bool {
        let state = self.leader_state();
        state.is_some_and(|state| !state.chains.early.is_empty() || state.chains.is_disputed())
    }

    /// Decides which replicas must stop, once enough is known.
    fn settle_divergence<S: Seams>(&mut self, context: &mut ShardContext<S>) {
        if !self.has_divergence() {
            return;
        }
        let Some((verdict, known)) = self.as_leader().and_then(|mut it| it.judge(context)) else {
            return;
        };
        match verdict {
            Verdict::Most(right) if right != known.own => self.stop_outvoted(context, known.index),
            Verdict::Nobody => self.stop_with_others(context, known.index),
            Verdict::Most(_) | Verdict::Wait => {}
        }
        self.hand_over_if_stopped(context);
    }

    fn stop_outvoted<S: Seams>(&mut self, context: &mut ShardContext<S>, index: Index) {
        self.machine.chain.is_outvoted = true;
        let message = format!("its results up to entry {index} differ from those of most replicas");
        self.stop_diverged(context, message);
    }

    /// One of the replicas may be right, but it is not known which.
    fn stop_with_others<S: Seams>(&mut self, context: &mut ShardContext<S>, index: Index) {
        let message = format!(
            "the results up to entry {index} differ between the replicas, and none has a majority"
        );
        self.stop_diverged(context, message);
    }

    fn stop_diverged<S: Seams>(&mut self, context: &mut ShardContext<S>, message: String) {
        if self.machine.stopped.is_some() {
            return;
        }
        let stopped = self.machine.host.stop_by(StopReason::Diverged, message);
        self.on_stopped(context, stopped);
        self.touch(context);
    }
}

/// Compares the chains that a peer sent with those of the replicas here.
pub(crate) fn on_chains<S: Seams>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    peer: PeerId,
    body: &[u8],
) {
    let Ok(words) = chains(body) else { return };
    for word in words {
        let id = word.envelope.group;
        let Some(group) = groups.get_mut(&id) else {
            continue;
        };
        if group.accepts(&word.envelope, peer.node) {
            group.on_chain(context, &word);
        }
    }
    end_if_outvoted(groups, context);
}

/// What this node knows about the cluster comes from its replica of group 0. If that replica diverged from the
/// majority, nothing here can be relied on.
pub(crate) fn end_if_outvoted<S: Seams>(groups: &Groups, context: &mut ShardContext<S>) {
    let system = groups.get(&GroupId::SYSTEM);
    if system.is_some_and(|system| system.machine.chain.is_outvoted) {
        context.fail(ShardError::Diverged);
    }
}

impl Leader<'_> {
    /// A member reported its chain. `own` is the chain here at the same index, if it is known.
    fn on_report(&mut self, word: &ChainWord, own: Option<Chain>, now_ns: u64) {
        let (from, chains) = (word.envelope.from, &mut self.state.chains);
        if let Some(own) = own {
            chains.compare(from, word.index, word.chain, own, now_ns);
        } else if word.index > self.machine.host.applied_index() {
            chains.early.retain(|(member, ..)| *member != from);
            chains.early.push((from, word.index, word.chain));
        }
    }

    /// Decides about a difference, and tells the members that must stop. If too few chains are known, it asks for the
    /// others and returns `None`.
    fn judge<S: Seams>(&mut self, context: &mut ShardContext<S>) -> Option<(Verdict, Difference)> {
        self.compare_early(context);
        let (own, voters) = (self.replica.number(), &self.replica.configuration().voters);
        let voters: Vec<ReplicaNumber> = voters.iter().map(|member| member.number).collect();
        let verdict = self.state.chains.judge(own, &voters, context.now_ns);
        let known = self.state.chains.difference.as_ref()?;
        let others = voters.into_iter().filter(|voter| *voter != own);
        let mut send_chain = |to, chain, says| {
            self.routing()
                .send_chain(context, to, known.index, chain, says);
        };
        match verdict {
            Verdict::Wait => {
                for voter in others.filter(|voter| !known.has(*voter)) {
                    send_chain(voter, known.own, ChainSays::WhatIsYours);
                }
                return None;
            }
            Verdict::Most(right) => {
                for (member, _) in known.others.iter().filter(|(_, chain)| *chain != right) {
                    send_chain(*member, right, ChainSays::NotYours);
                }
            }
            Verdict::Nobody => {
                others.for_each(|voter| send_chain(voter, known.own, ChainSays::Nobodys))
            }
        }
        Some((verdict, self.state.chains.difference.take()?))
    }

    /// Compares the chains that arrived before their entry was applied here.
    fn compare_early<S: Seams>(&mut self, context: &ShardContext<S>) {
        let applied = self.machine.host.applied_index();
        let early = &mut self.state.chains.early;
        let due: Vec<_> = early
            .extract_if(.., |(_, index, _)| *index <= applied)
            .collect();
        for (from, index, chain) in due {
            if let Some(own) = chain_at(context, self.id(), &self.machine.host, index) {
                self.state
                    .chains
                    .compare(from, index, chain, own, context.now_ns);
            }
        }
    }

    /// Do most voters have the results that led to this checkpoint? Asks them. A state must not be sent before: if this
    /// machine is wrong, it would soon have a majority.
    pub(crate) fn is_vouched_for<S: Seams>(
        &self,
        context: &mut ShardContext<S>,
        at: Index,
    ) -> bool {
        let own = self.replica.number();
        let voters = &self.replica.configuration().voters;
        let voters: Vec<ReplicaNumber> = voters.iter().map(|member| member.number).collect();
        let is_equal =
            |voter: &ReplicaNumber| *voter == own || self.state.chains.is_equal(*voter, at);
        let equal = voters.iter().filter(|voter| is_equal(voter)).count();
        let chain = context.log.chain_of_checkpoint(self.id(), at);
        if let Some(chain) = chain.filter(|_| equal <= voters.len() / 2) {
            for voter in voters.into_iter().filter(|voter| !is_equal(voter)) {
                self.routing()
                    .send_chain(context, voter, at, chain, ChainSays::WhatIsYours);
            }
            return false;
        }
        true
    }
}

impl Routing<'_> {
    /// Sends a message about a chain to another member. Returns whether that was possible.
    fn send_chain<S: Seams>(
        &self,
        context: &mut ShardContext<S>,
        to: ReplicaNumber,
        index: Index,
        chain: Chain,
        says: ChainSays,
    ) -> bool {
        let word = ChainWord {
            envelope: self.envelope(to),
            index,
            chain,
            says,
        };
        let node = self.node_of(to);
        node.is_some_and(|node| context.peers.send_chain(node, word, &mut context.outbox))
    }
}

/// The chain of a replica at an index, if it is still remembered.
fn chain_at<S: Seams>(
    context: &ShardContext<S>,
    group: GroupId,
    host: &Host,
    index: Index,
) -> Option<Chain> {
    if index == host.applied_index() {
        return Some(host.chain());
    }
    if let Some(chain) = context.log.chain_of_checkpoint(group, index) {
        return Some(chain);
    }
    let mut history = host.chain_history();
    history.find(|(at, _)| *at == index).map(|(_, chain)| chain)
}
