//! Detects replicas that produced different results from the same entries, and stops the machines of the minority.
//!
//! Raft only makes the logs equal. A nondeterministic or faulty state machine can still give each replica a different
//! state. So each replica maintains an *effect chain*: a running hash of its machine's outputs, events and other
//! effects. The chains are compared with the messages of `ChainBody`:
//!
//! 1. A follower reports its chain to the leader (`Mine`) from time to time, and when it becomes idle.
//! 2. If the chain differs from its own, the leader asks the other voters for theirs (`WhatIsYours`).
//! 3. If a majority has the same chain, the members that disagreed with both the leader and the majority are told to
//!    stop their machines (`NotYours`). If the leader is in the minority, it stops its own machine and tries to hand
//!    over leadership.
//! 4. If no chain has a majority once all voters have answered or a timeout has passed, all voters are told to stop
//!    their machines (`Nobodys`).
//!
//! A chain depends on all earlier entries, so chains that are equal at some index were equal at every earlier index. It
//! is therefore enough to compare some indexes. A replica remembers its recent chains at multiples of 4,096 and of 64.
//!
//! The authors of machines need not implement anything for this check. It costs each follower a small message when the
//! group becomes idle, and another from time to time while the group is busy.
//!
//! A leader may have to send a member its checkpoint (a snapshot) before a majority has confirmed the leader's chain. A
//! wrong state would then have two votes. So the sender does not report its chain until enough other voters, the
//! *witnesses*, have confirmed it. It stops its machine if a witness has a different chain. See `witnesses`.

mod chains;
mod witnesses;

use crate::shard::parts::error::ShardError;
use crate::shard::parts::{Environment, PeerId};
use crate::shard::replica::group::members::Routing;
use crate::shard::replica::{Group, Groups, Leader, ShardContext, Task};
use chains::{Chain, Dispute, Verdict};
use margay_machine::{Host, StopReason};
use margay_types::{GroupId, Index, NodeId, ReplicaNumber};
use margay_wire::peer::{ChainBody, ChainMessage, chains};
use witnesses::Witnesses;

pub(crate) use chains::ChainReports;

/// The interval at which a follower also reports its chain at the latest index that is a multiple of 64.
///
/// These reports serve a group with a slow, steady trickle of entries, which takes long to reach a multiple of 4,096.
/// Reporting the last applied index would not work there. By the time the report arrived, the leader would have applied
/// more, and forgotten its own chain at that index.
const SAMPLE_INTERVAL_NS: u64 = 10_000_000_000;

/// The state that a replica needs to report its machine's effect chain, and to have it confirmed.
#[derive(Debug, Default)]
pub(crate) struct OwnChain {
    /// The last index whose chain was reported to the leader. The extra reports every `SAMPLE_INTERVAL_NS` do not
    /// change it. Reset to zero to have the chain reported again.
    reported: Index,
    /// When the chain at a multiple of 64 was last reported.
    sampled_ns: u64,
    /// The applied index at the last check. If it is the same at the next check, the group is idle.
    last_seen_applied: Index,
    /// Whether the machine was stopped because a majority has a different chain.
    is_outvoted: bool,
    /// The voters that must still confirm this replica's chain, because it has sent a member an unconfirmed checkpoint.
    /// After a restart, this is `None` until `restore_witnesses` recreates it from Raft's *hard state* (its persistent
    /// state).
    witnesses: Option<Witnesses>,
}

impl OwnChain {
    /// Returns the witnesses whose confirmation is still awaited.
    fn awaited(&self) -> &[ReplicaNumber] {
        self.witnesses.as_ref().map_or(&[], Witnesses::awaited)
    }
}

/// The periodic work on chains:
/// * A follower reports its chain.
/// * A leader decides which chain is right, if they differ.
/// * The sender of an unconfirmed checkpoint asks its witnesses.
/// * A replica whose log mixes two histories of its group is marked as *split*, which excludes it from quorums.
impl Task for OwnChain {
    fn is_due<S: Environment>(group: &Group, context: &ShardContext<S>) -> bool {
        group.must_report_chain()
            || group.must_sync_witnesses()
            || group.can_reach_witness(context)
            || group.has_undecided_reports()
            || group.needs_split_mark()
    }

    fn run<S: Environment>(group: &mut Group, context: &mut ShardContext<S>) {
        group.ask_witnesses(context);
        group.report_chain(context);
        group.settle_divergence(context);
        group.mark_split_if_mixed(context);
    }
}

impl Group {
    /// Returns whether this replica is a follower whose running machine has applied entries since the last report.
    /// Returns `false` while the replica awaits witnesses.
    fn must_report_chain(&self) -> bool {
        !self.is_leading()
            && !self.awaits_witness()
            && self.machine.state.is_running()
            && !self.is_below_floor()
            && self.machine.host.applied_index() > self.machine.chain.reported
    }

    /// Reports the chain to the leader, at one of the indexes at which the leader still knows its own chain:
    /// * the last applied index, if the group is idle,
    /// * otherwise the latest multiple of 4,096, unless it was reported already,
    /// * in addition, every `SAMPLE_INTERVAL_NS`, the latest multiple of 64.
    fn report_chain<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        if !self.must_report_chain() {
            return;
        }
        let applied = self.machine.host.applied_index();
        let is_idle = applied == self.replica.commit_index()
            && applied == self.machine.chain.last_seen_applied;
        self.machine.chain.last_seen_applied = applied;
        let leader = self.replica.leader();
        if context.now_ns >= self.machine.chain.sampled_ns + SAMPLE_INTERVAL_NS
            && let Some((to, (index, chain))) = leader.zip(self.machine.host.recent_chains().last())
        {
            self.machine.chain.sampled_ns = context.now_ns;
            self.routing()
                .send_chain(context, to, index, chain, ChainBody::Mine);
        }
        let newest = self.machine.host.chain_history().last();
        let (index, chain) = match newest.filter(|(at, _)| *at > self.machine.chain.reported) {
            _ if is_idle => (applied, self.machine.host.chain()),
            Some(sample) => sample,
            None => return,
        };
        if leader.is_some_and(|to| {
            self.routing()
                .send_chain(context, to, index, chain, ChainBody::Mine)
        }) {
            self.machine.chain.reported = index;
        }
    }

    /// Returns whether this replica has sent a member an unconfirmed checkpoint, and is still waiting for witnesses.
    /// Until they confirm its chain, the replica does not report the chain. Returns `false` if the machine is not
    /// running.
    pub(crate) fn awaits_witness(&self) -> bool {
        let is_unconfirmed = match &self.machine.chain.witnesses {
            Some(witnesses) => witnesses.copied_to(),
            None => self.replica.hard_state().copied_to,
        };
        self.machine.state.is_running() && is_unconfirmed.is_some()
    }

    /// Returns whether `witnesses` must be saved to the hard state's `copied_to`, or restored from it. `copied_to`
    /// names the receiver of the unconfirmed checkpoint.
    ///
    /// Saving is needed even if the machine is stopped, because the replica can still send its checkpoint. Restoring is
    /// needed only if the machine is running.
    fn must_sync_witnesses(&self) -> bool {
        let saved = self.replica.hard_state().copied_to;
        match &self.machine.chain.witnesses {
            Some(witnesses) => witnesses.copied_to() != saved,
            None => saved.is_some() && self.machine.state.is_running(),
        }
    }

    /// Recreates `witnesses` from the hard state after a restart. The earlier confirmations are lost, so the chain must
    /// be confirmed again, at the newest checkpoint, by enough voters to form a majority with this replica.
    fn restore_witnesses(&mut self) {
        if self.machine.chain.witnesses.is_none()
            && let Some(copied_to) = self.replica.hard_state().copied_to
        {
            let voters = &self.replica.configuration().voters;
            let others = voters
                .iter()
                .map(|it| it.number)
                .filter(|it| *it != self.replica.number());
            let witnesses = Witnesses::new(
                copied_to,
                self.checkpoints.newest(),
                others.collect(),
                voters.len() / 2,
            );
            self.machine.chain.witnesses = Some(witnesses);
        }
    }

    /// Returns whether an awaited witness is connected and can be asked, or is no longer a member and can be dropped
    /// from the list.
    fn can_reach_witness<S: Environment>(&self, context: &ShardContext<S>) -> bool {
        let is_reachable = |voter: &ReplicaNumber| {
            let node = self.routing().node_of(*voter);
            node.is_none_or(|node| context.peers.is_up(node, self.id()))
        };
        self.awaits_witness() && self.machine.chain.awaited().iter().any(is_reachable)
    }

    /// Drops the witnesses that are no longer voters, and updates the hard state. Then asks the remaining witnesses for
    /// their chains. They must be asked, because this replica may no longer be the leader, to which they report.
    fn ask_witnesses<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let is_running = self.machine.state.is_running();
        if is_running {
            self.restore_witnesses();
        }
        let Some(witnesses) = &mut self.machine.chain.witnesses else {
            return;
        };
        let members = self.replica.configuration();
        witnesses.retain(|voter| members.is_voter(voter));
        let copied_to = witnesses.copied_to();
        if copied_to.is_none() {
            self.machine.chain.witnesses = None;
        }
        if copied_to != self.replica.hard_state().copied_to {
            self.step(context, |replica, effects| {
                replica.save_copied_to(copied_to, effects)
            });
        }
        if !is_running {
            return;
        }
        let (index, chain) = (self.machine.host.applied_index(), self.machine.host.chain());
        for voter in self.machine.chain.awaited() {
            self.routing()
                .send_chain(context, *voter, index, chain, ChainBody::WhatIsYours);
        }
    }

    /// Called when a new connection to `node` is established. If the leader is on that node, the last report may have
    /// been lost, so the chain is reported again. Awaited witnesses are asked again too.
    pub(crate) fn report_chain_again<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        node: NodeId,
    ) {
        if self.routing().leader_node() == Some(node) {
            (
                self.machine.chain.reported,
                self.machine.chain.last_seen_applied,
            ) = (Index::ZERO, Index::ZERO);
        }
        if self.routing().leader_node() == Some(node) || self.awaits_witness() {
            self.schedule_housekeeping(context);
        }
    }

    /// Handles a member's message about chains: a report, a request for this replica's chain, or the leader's verdict.
    fn on_chain_message<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        message: &ChainMessage,
    ) {
        let from = message.envelope.from;
        let own = chain_at(context, self.id(), &self.machine.host, message.index);
        self.restore_witnesses();
        let is_witness = self.machine.chain.awaited().contains(&from);
        match message.content {
            ChainBody::Mine if is_witness => match own {
                Some(own) if own == message.chain => {
                    if let Some(witnesses) = &mut self.machine.chain.witnesses {
                        witnesses.confirm(from, message.index);
                    }
                    if let Some(mut leader) = self.as_leader() {
                        leader.on_chain_report(message, Some(own), context.now_ns);
                    }
                }
                Some(_) => {
                    self.stop_without_majority(context, message.index);
                    self.hand_over_if_stopped(context);
                }
                None => {}
            },
            ChainBody::Mine => {
                let Some(mut leader) = self.as_leader() else {
                    return;
                };
                leader.on_chain_report(message, own, context.now_ns);
                self.settle_divergence(context);
            }
            ChainBody::WhatIsYours => {
                let newest = || self.machine.host.chain_history().last();
                let known = own.map(|own| (message.index, own)).or_else(newest);
                let may_report = self.machine.state.is_running() && !self.awaits_witness();
                if let Some((index, chain)) = known.filter(|_| may_report) {
                    self.routing()
                        .send_chain(context, from, index, chain, ChainBody::Mine);
                }
            }
            ChainBody::NotYours => {
                if own != Some(message.chain) {
                    self.stop_outvoted(context, message.index);
                }
            }
            ChainBody::Nobodys => self.stop_without_majority(context, message.index),
        }
        // Other members may still have to be asked for their chains, even if no further entry is applied.
        self.schedule_housekeeping(context);
    }

    /// Returns whether this replica is a leader with reports that it has yet to compare, or with an undecided
    /// difference.
    fn has_undecided_reports(&self) -> bool {
        let state = self.leader_state();
        state.is_some_and(|state| !state.chains.early.is_empty() || state.chains.is_disputed())
    }

    /// On the leader, decides which of the differing chains is right, once enough are known. If the leader's own chain
    /// has no majority, stops the leader's machine and hands leadership over.
    fn settle_divergence<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        if !self.has_undecided_reports() {
            return;
        }
        let Some((verdict, known)) = self
            .as_leader()
            .and_then(|mut it| it.decide_divergence(context))
        else {
            return;
        };
        match verdict {
            Verdict::Majority(majority) if majority != known.own => {
                self.stop_outvoted(context, known.index)
            }
            Verdict::NoMajority => self.stop_without_majority(context, known.index),
            Verdict::Majority(_) | Verdict::Wait => {}
        }
        self.hand_over_if_stopped(context);
    }

    /// Stops the machine because a majority has a different chain at `index`.
    fn stop_outvoted<S: Environment>(&mut self, context: &mut ShardContext<S>, index: Index) {
        self.machine.chain.is_outvoted = true;
        let message = format!("its results up to entry {index} differ from those of most replicas");
        self.stop_diverged(context, message);
    }

    /// Stops the machine because no chain has a majority. One of the replicas may be right, but it is not known which.
    fn stop_without_majority<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        index: Index,
    ) {
        let message = format!(
            "the results up to entry {index} differ between the replicas, and none has a majority"
        );
        self.stop_diverged(context, message);
    }

    fn stop_diverged<S: Environment>(&mut self, context: &mut ShardContext<S>, message: String) {
        if !self.machine.state.is_running() {
            return;
        }
        let stopped = self.machine.host.stop_by(StopReason::Diverged, message);
        self.on_stopped(context, stopped);
        self.mark_ready(context);
    }
}

/// Passes each message in a peer's frame of chain messages to the replica that it is addressed to.
pub(crate) fn on_chains<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    peer: PeerId,
    body: &[u8],
) {
    let Ok(messages) = chains(body) else { return };
    for message in messages {
        let id = message.envelope.group;
        let Some(group) = groups.get_mut(&id) else {
            continue;
        };
        if group.accept_message(&message.envelope, peer.node) {
            group.on_chain_message(context, &message);
        }
    }
    fail_if_outvoted(groups, context);
}

/// Stops the shard if its replica of group 0 (the cluster's metadata group) has diverged from the majority. The node's
/// knowledge of the cluster comes from that replica, so none of it can be trusted.
pub(crate) fn fail_if_outvoted<S: Environment>(groups: &Groups, context: &mut ShardContext<S>) {
    let system = groups.get(&GroupId::SYSTEM);
    if system.is_some_and(|system| system.machine.chain.is_outvoted) {
        context.fail(ShardError::Diverged);
    }
}

impl Leader<'_> {
    /// Handles a member's report of its chain. `own` is the leader's chain at the same index, if it is known. A report
    /// for an index that the leader has not applied yet is stored for later.
    fn on_chain_report(&mut self, message: &ChainMessage, own: Option<Chain>, now_ns: u64) {
        let (from, chains) = (message.envelope.from, &mut self.state.chains);
        if let Some(own) = own {
            chains.compare(from, message.index, message.chain, own, now_ns);
        } else if message.index > self.machine.host.applied_index() {
            chains.early.retain(|(member, ..)| *member != from);
            chains.early.push((from, message.index, message.chain));
        }
    }

    /// Decides which of the differing chains is right, and notifies the members that must stop. Returns the verdict and
    /// the chains that it is based on. If too few chains are known, requests the missing ones and returns `None`.
    fn decide_divergence<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
    ) -> Option<(Verdict, Dispute)> {
        self.compare_early_reports(context);
        let (own, voters) = (self.replica.number(), &self.replica.configuration().voters);
        let voters: Vec<ReplicaNumber> = voters.iter().map(|member| member.number).collect();
        let verdict = self.state.chains.decide(own, &voters, context.now_ns);
        if verdict == Verdict::Wait && !self.state.chains.take_due_request(context.now_ns) {
            return None;
        }
        let known = self.state.chains.dispute.as_ref()?;
        let others = voters.into_iter().filter(|voter| *voter != own);
        let mut send_chain = |to, chain, kind| {
            self.routing()
                .send_chain(context, to, known.index, chain, kind);
        };
        match verdict {
            Verdict::Wait => {
                for voter in others.filter(|voter| !known.has_dissenter(*voter)) {
                    send_chain(voter, known.own, ChainBody::WhatIsYours);
                }
                return None;
            }
            Verdict::Majority(majority) => {
                for (member, _) in known
                    .dissenters
                    .iter()
                    .filter(|(_, chain)| *chain != majority)
                {
                    send_chain(*member, majority, ChainBody::NotYours);
                }
            }
            Verdict::NoMajority => {
                others.for_each(|voter| send_chain(voter, known.own, ChainBody::Nobodys))
            }
        }
        Some((verdict, self.state.chains.dispute.take()?))
    }

    /// Compares the stored reports whose indexes the leader has now applied. These reports arrived too early to be
    /// compared.
    fn compare_early_reports<S: Environment>(&mut self, context: &ShardContext<S>) {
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

    /// Returns whether the checkpoint at index `at` may be sent to the member `to`.
    ///
    /// Normally a majority of the voters must first confirm the chain at `at`. Otherwise a wrong state could gain a
    /// majority by being copied. If confirmations are lacking, this function requests them. None are needed if the
    /// checkpoint's chain is unknown.
    ///
    /// If `is_overdue` is set, the checkpoint may be sent unconfirmed. The voters that have yet to confirm it, except
    /// `to`, then become witnesses. If there are any, the checkpoint waits until `copied_to` is durable in the hard
    /// state, so that a restart cannot forget the need for witnesses.
    ///
    /// No checkpoint may be sent while differing chains await a verdict.
    pub(crate) fn confirm_checkpoint<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: ReplicaNumber,
        at: Index,
        is_overdue: bool,
    ) -> bool {
        let (own, voters) = (self.replica.number(), &self.replica.configuration().voters);
        let numbers = voters.iter().map(|member| member.number);
        let unconfirmed: Vec<ReplicaNumber> = numbers
            .filter(|voter| *voter != own && !self.state.chains.has_matched(*voter, at))
            .collect();
        let missing_count = (voters.len() / 2 + 1).saturating_sub(voters.len() - unconfirmed.len());
        let chain = context.log.checkpoint_effect_chain(self.id(), at);
        let Some(chain) = chain.filter(|_| missing_count > 0) else {
            return !self.state.chains.is_disputed();
        };
        for voter in &unconfirmed {
            self.routing()
                .send_chain(context, *voter, at, chain, ChainBody::WhatIsYours);
        }
        if !is_overdue || self.state.chains.is_disputed() {
            return false;
        }
        let witnesses = Witnesses::new(to, at, unconfirmed, missing_count);
        let is_saved =
            witnesses.copied_to().is_none() || self.replica.durable_copied_to().is_some();
        self.machine.chain.witnesses = Some(witnesses);
        if !is_saved {
            context.housekeeping.add_periodic(self.id());
        }
        is_saved
    }
}

impl Routing<'_> {
    /// Sends a message about a chain to another member. Returns whether the message could be sent.
    fn send_chain<S: Environment>(
        &self,
        context: &mut ShardContext<S>,
        to: ReplicaNumber,
        index: Index,
        chain: Chain,
        kind: ChainBody,
    ) -> bool {
        let message = ChainMessage {
            envelope: self.envelope(to),
            index,
            chain,
            content: kind,
        };
        let node = self.node_of(to);
        node.is_some_and(|node| context.peers.send_chain(node, message, &mut context.outbox))
    }
}

/// Returns the chain at the applied index, or `None` if `host` has stopped with the reason `Refused`. Such a host may
/// be a placeholder without a machine, which has an applied index but no valid chain.
pub(crate) fn applied_chain(host: &Host) -> Option<Chain> {
    let is_placeholder = host
        .stopped()
        .is_some_and(|it| it.reason == StopReason::Refused);
    (!is_placeholder).then(|| host.chain())
}

/// Returns the local replica's chain at `index`, if that chain is still remembered.
fn chain_at<S: Environment>(
    context: &ShardContext<S>,
    group: GroupId,
    host: &Host,
    index: Index,
) -> Option<Chain> {
    if let Some(chain) = applied_chain(host).filter(|_| index == host.applied_index()) {
        return Some(chain);
    }
    if let Some(chain) = context.log.checkpoint_effect_chain(group, index) {
        return Some(chain);
    }
    let mut history = host.chain_history().chain(host.recent_chains());
    history.find(|(at, _)| *at == index).map(|(_, chain)| chain)
}
