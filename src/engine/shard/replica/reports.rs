//! What the layers above ask a replica.

use crate::codes::Code;
use crate::shard::parts::Notice;
use crate::shard::replica::Group;
use margay_machine::LiveSet;
use margay_types::Index;
use margay_wire::admin::system::SystemQuery;
use margay_wire::refusal::Refusal;

impl Group {
    /// Has this replica applied all that it knows its present leader to have committed?
    pub(crate) fn has_caught_up(&self) -> bool {
        let (replica, host) = (&self.replica, &self.machine.host);
        let leader_commit = (!replica.is_leader()).then(|| self.leader_commit());
        // Before its first heartbeat, a follower does not know how much it lacks.
        replica.leader().is_some()
            && leader_commit != Some(Index::ZERO)
            && host.term() == replica.term()
            && host.applied_index()
                >= replica
                    .commit_index()
                    .max(leader_commit.unwrap_or_default())
    }

    /// Sends a query to this replica, which is of group 0.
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

    /// The oldest version that a start would have to reinstate. That begins with the live set of the checkpoint.
    pub(crate) fn oldest_live_version(&self) -> Option<u32> {
        let sets = self.machine.host.live().into_iter();
        let sets = sets.chain([self.kept.live_at_checkpoint()]);
        let operations = sets.flat_map(LiveSet::operations);
        operations.map(|it| it.oldest_version).min()
    }

    /// Says that the replica cannot serve yet, although nothing is wrong with it.
    pub(crate) fn rebuild_notice(&self) -> Option<Notice> {
        (self.is_rebuilding() && self.machine.state.is_running()).then(|| Notice {
            code: Code::MemberBehind,
            group: Some(self.id()),
            text: "its machine is being rebuilt from the entries that it keeps".to_owned(),
        })
    }

    /// What operators should know if others do not count on this replica.
    pub(crate) fn standing_notice(&self) -> Option<Notice> {
        let by = self
            .replica
            .evidence()
            .and_then(|it| self.routing().node_of(it.by));
        Notice::of_standing(self.id(), &self.replica, by)
    }
}
