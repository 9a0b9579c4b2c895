//! Checks the runs in which operators use forced recovery, which lets a group continue after it has lost its quorum.
//!
//! A forced recovery can drop committed entries, and two recoveries of one group can make its log fork. The ordinary
//! checks would report both as bugs. Each recovery therefore begins a new *history* of the group, and this checker
//! requires only the following:
//!
//! * Within one history of a group, all checks of [`AgreementChecker`] hold.
//! * If a surviving node had committed an entry and made it durable, some surviving node still has that entry. An
//!   operator may give up the entry by dropping the last replica that has it.
//! * An entry that was appended after two histories diverged is in only one of them. No-op entries are exempt.

use crate::checkers::agreement::AgreementChecker;
use crate::network::NetworkSlot;
use crate::node::node::Node;
use margay_engine::shard::ReplicaView;
use margay_raft::{EntryKind, Lineage};
use margay_types::{GroupId, History, Index, ReplicaNumber, Stamp};
use std::collections::{BTreeMap, BTreeSet};

/// Identifies a group. The id alone is not enough, because a recovered metadata group may assign an id a second time.
/// Two groups with the same id have different stamps.
type StampedGroup = (GroupId, Stamp);

/// Distinguishes a replica from earlier replicas of the same group id on its node. The parts are the group's stamp, the
/// history number, and the replica number.
type Identity = (Stamp, u32, ReplicaNumber);

/// The entries of a log up to the index `last`. `lineage` gives the terms of these entries.
#[derive(Clone, Debug)]
struct LogPrefix {
    last: Index,
    lineage: Lineage,
}

impl LogPrefix {
    /// Returns whether this prefix has all entries of `other`.
    fn includes(&self, other: &Self) -> bool {
        self.last >= other.last && self.lineage.find_divergence(&other.lineage).is_none()
    }
}

/// Checks the logs of groups across forced recoveries, each of which begins a new history of its group.
#[derive(Debug, Default)]
pub struct HistoryChecker {
    /// The nodes that were lost. Entries that only these nodes have are allowed to disappear.
    pub(crate) lost: BTreeSet<NetworkSlot>,
    /// A separate checker for each history. The key is the group's stamp and the history number.
    agreements: BTreeMap<(Stamp, u32), AgreementChecker>,
    /// The list of recoveries that led to each history, as seen in the replicas' configurations. The key is the group
    /// and the history number.
    recovery_lists: BTreeMap<(StampedGroup, u32), History>,
    /// The durable part of each replica's log, when the replica was last seen.
    logs: BTreeMap<(NetworkSlot, GroupId), (Identity, LogPrefix)>,
    /// The entries that must survive: for each replica, the longest prefix of its log that was seen both committed and
    /// durable. The prefix stays here after the replica is gone.
    committed: BTreeMap<(NetworkSlot, GroupId, Identity), LogPrefix>,
    /// The replicas that an operator has dropped.
    dropped: BTreeSet<(NetworkSlot, GroupId, Identity)>,
}

impl HistoryChecker {
    /// Forgets the progress of a node's replicas, because its process has ended.
    pub(crate) fn on_crash(&mut self, slot: NetworkSlot) {
        let agreements = self.agreements.values_mut();
        agreements.for_each(|it| it.on_crash(slot));
    }

    /// Records that the nodes in `lost` are gone. Stops requiring the prefixes that these nodes had committed, and
    /// those that no surviving node has.
    pub(crate) fn on_lost(&mut self, lost: BTreeSet<NetworkSlot>) {
        self.lost = lost;
        let committed = std::mem::take(&mut self.committed).into_iter();
        let kept = committed.filter(|((slot, group, identity), prefix)| {
            !self.lost.contains(slot) && self.has_survived((*group, identity.0), prefix)
        });
        self.committed = kept.collect();
    }

    /// Called before an operator drops a replica. Stops requiring the prefixes that only this replica has, because the
    /// operator accepts their loss.
    pub(crate) fn on_drop(&mut self, slot: NetworkSlot, group: GroupId) {
        if let Some((identity, log)) = self.logs.remove(&(slot, group)) {
            self.dropped.insert((slot, group, identity));
            let committed = std::mem::take(&mut self.committed).into_iter();
            let kept = committed.filter(|((_, id, identity), prefix)| {
                *id != group
                    || !log.includes(prefix)
                    || self.has_survived((group, identity.0), prefix)
            });
            self.committed = kept.collect();
        }
    }

    /// Checks the replicas of a node after the node has run.
    pub(crate) fn check_node(&mut self, node: &Node) -> Result<(), String> {
        let (slot, mut present) = (node.slot, node.damaged_groups());
        let mut was_replaced = false;
        for shard in node.shards() {
            for view in shard.replicas() {
                let agreement = self.agreements.entry((view.stamp, view.history));
                let agreement = agreement.or_default();
                if node.is_flipped {
                    agreement.on_flip(slot);
                }
                agreement.check_replica(slot, shard, &view)?;
                agreement.expiries.clear();
                was_replaced |= self.note_replica(slot, &view);
                present.push(view.group);
            }
        }
        let count = self.logs.len();
        if node.is_listening() {
            self.logs
                .retain(|(at, group), _| *at != slot || present.contains(group));
        }
        match was_replaced || self.logs.len() < count {
            true => self.check_committed_survive(),
            false => Ok(()),
        }
    }

    /// Records the log and the history of a replica. Returns whether this replica has replaced another replica of the
    /// same group id on the node.
    fn note_replica(&mut self, slot: NetworkSlot, view: &ReplicaView<'_>) -> bool {
        let (replica, group) = (view.replica, view.group);
        let identity = (view.stamp, view.history, replica.number());
        let history = &replica.configuration().history;
        let list = self
            .recovery_lists
            .entry(((group, view.stamp), history.number()));
        list.or_insert_with(|| history.clone());
        if self.dropped.contains(&(slot, group, identity)) {
            return false;
        }
        let (commit, durable) = (replica.commit_index(), replica.durable_index());
        let known = self.committed.get(&(slot, group, identity));
        let has_advanced = commit > known.map_or(Index::ZERO, |it| it.last);
        if has_advanced && commit <= durable && !self.lost.contains(&slot) {
            let (last, lineage) = (commit, replica.committed_lineage());
            self.committed
                .insert((slot, group, identity), LogPrefix { last, lineage });
        }
        let (last, lineage) = (durable, replica.lineage());
        let log = (identity, LogPrefix { last, lineage });
        let before = self.logs.insert((slot, group), log);
        before.is_some_and(|it| it.0 != identity)
    }

    /// Returns whether a replica of the group on a surviving node has all of `prefix` in its durable log.
    fn has_survived(&self, stamped: StampedGroup, prefix: &LogPrefix) -> bool {
        let mut logs = self.logs.iter();
        logs.any(|((slot, group), (identity, log))| {
            (*group, identity.0) == stamped && !self.lost.contains(slot) && log.includes(prefix)
        })
    }

    /// Fails if a prefix in `committed` is no longer on any surviving node.
    fn check_committed_survive(&self) -> Result<(), String> {
        // Skip the check until nodes were lost. In normal operation, a replica may be removed while other nodes are
        // still writing its entries to their disks.
        let mut committed = self.committed.iter().filter(|_| !self.lost.is_empty());
        match committed.find(|((_, group, it), prefix)| !self.has_survived((*group, it.0), prefix))
        {
            Some(((slot, group, identity), prefix)) => Err(format!(
                "no survivor has group {group} up to entry {} any more, which {identity:?} on node {slot} committed",
                prefix.last
            )),
            None => Ok(()),
        }
    }

    /// Checks at the end of a run that diverged histories share no entry that was appended after they diverged. Also
    /// checks that the surviving nodes still have the committed entries.
    pub(crate) fn check_at_end(&self) -> Result<(), String> {
        let entries = |(stamped, number): &(StampedGroup, u32)| {
            let observed = self
                .agreements
                .get(&(stamped.1, *number))?
                .groups
                .get(&stamped.0);
            Some(&observed?.entries)
        };
        for (own, other) in self.pairs() {
            let fork_index = own.1.kept_since(own.1.common_count(other.1));
            let (Some(fork_index), Some(own_entries), Some(other_entries)) =
                (fork_index, entries(own.0), entries(other.0))
            else {
                continue;
            };
            // No-op entries are exempt: the leaders of two histories may begin the same term with the same empty entry.
            let mut later = own_entries.iter().filter(|(at, _)| at.0 > fork_index);
            let shared = later
                .find(|(at, it)| it.kind != EntryKind::NoOp && other_entries.get(at) == Some(it));
            if let Some((at, _)) = shared {
                let ((group, _), own, other) = (own.0.0, own.1, other.1);
                return Err(format!(
                    "entry {at:?} of group {group} has passed between the histories [{own}] and [{other}]"
                ));
            }
        }
        self.check_committed_survive()
    }

    /// Returns all pairs of different histories of the same group, in both orders.
    fn pairs(&self) -> impl Iterator<Item = (HistoryEntry<'_>, HistoryEntry<'_>)> {
        let all = || self.recovery_lists.iter();
        let pairs = all().flat_map(move |own| all().map(move |other| (own, other)));
        pairs.filter(|(own, other)| own.0.0 == other.0.0 && own.0.1 != other.0.1)
    }

    /// Returns the number of histories that began with a forced recovery.
    pub(crate) fn recovery_count(&self) -> u64 {
        self.recovery_lists
            .values()
            .filter(|it| !it.is_first())
            .count() as u64
    }

    /// Returns the number of pairs of histories that have forked, so that neither continues the other.
    pub(crate) fn fork_count(&self) -> u64 {
        let forks = self.pairs();
        let forks = forks.filter(|(own, other)| own.1.partial_cmp(other.1).is_none());
        forks.count() as u64 / 2
    }

    /// Returns the number of replicas that operators have dropped.
    pub(crate) fn drop_count(&self) -> u64 {
        self.dropped.len() as u64
    }
}

/// An item of `recovery_lists`: the group and the history number, and the recoveries that led to that history.
type HistoryEntry<'a> = (&'a (StampedGroup, u32), &'a History);
