//! Provides facts about a replica to the upper layers of a shard, for example for health reports.

use crate::codes::Code;
use crate::shard::parts::Notice;
use crate::shard::replica::Group;
use margay_machine::LiveSet;
use margay_types::Index;
use margay_wire::admin::system::SystemQuery;
use margay_wire::refusal::Refusal;

impl Group {
    /// Returns whether this replica has applied an entry of the current term, and all entries that it knows to be
    /// committed. Returns `false` if it knows no leader.
    pub(crate) fn has_caught_up(&self) -> bool {
        let (replica, host) = (&self.replica, &self.machine.host);
        let leader_commit = (!replica.is_leader()).then(|| self.leader_commit());
        // A follower's `leader_commit` is zero until the leader's first heartbeat arrives. Until then, the follower
        // does not know how far behind it is.
        replica.leader().is_some()
            && leader_commit != Some(Index::ZERO)
            && host.term() == replica.term()
            && host.applied_index()
                >= replica
                    .commit_index()
                    .max(leader_commit.unwrap_or_default())
    }

    /// Runs a query on the local state of this replica, which must belong to group 0 (the cluster's metadata group).
    pub(crate) fn query_system_group<Q: SystemQuery>(
        &self,
        query: &Q,
    ) -> Result<Q::Output, Refusal> {
        let (mut payload, mut output) = (Vec::new(), Vec::new());
        margay_wire::admin::encode(&mut payload, query).map_err(|_| Refusal::BadRequest)?;
        self.machine
            .host
            .answer(Q::OPERATION, &payload, None, &mut output)
            .map_err(|_| Refusal::StoppedMachine)?;
        margay_wire::admin::decode("answer of group 0", &output)
            .map_err(|_| Refusal::StoppedMachine)
    }

    /// Returns the oldest machine version that applied any *live* entry. A live entry is a log entry that the machine
    /// keeps as part of its state. The live entries of the newest checkpoint count too, because a restart loads them.
    pub(crate) fn oldest_live_version(&self) -> Option<u32> {
        let sets = self.machine.host.live().into_iter();
        let sets = sets.chain([self.kept.live_at_checkpoint()]);
        let operations = sets.flat_map(LiveSet::operations);
        operations.map(|it| it.oldest_version).min()
    }

    /// Returns a notice if the replica is healthy but cannot serve yet, because its machine is still reloading the log
    /// entries that are part of its state.
    pub(crate) fn rebuild_notice(&self) -> Option<Notice> {
        (self.is_rebuilding() && self.machine.state.is_running()).then(|| Notice {
            code: Code::MemberBehind,
            group: Some(self.id()),
            text: "its machine is being rebuilt from the entries that it keeps".to_owned(),
        })
    }

    /// Returns a warning for operators if this replica is *fenced* or *split*, which excludes it from quorums. That
    /// happens, for example, if it may have forgotten votes or entries, or if its log has diverged.
    pub(crate) fn quorum_exclusion_notice(&self) -> Option<Notice> {
        // Find the node that has supplied the evidence against this replica, if any.
        let evidence_node = self
            .replica
            .evidence()
            .and_then(|it| self.routing().node_of(it.by));
        Notice::of_fenced_or_split(self.id(), &self.replica, evidence_node)
    }
}
