//! How a shard uses its replica of group 0, whose machine is in `admin`: it asks it, and proposes commands to it.

use crate::limits::NOT_READY_RETRY_MS;
use crate::shard::context::ShardContext;
use crate::shard::group::Group;
use crate::shard::links::seams::Seams;
use crate::shard::requests::requester::Requester;
use crate::shard::shard::Shard;
use margay_machine::CommandHeader;
use margay_raft::EntryKind;
use margay_types::GroupId;
use margay_wire::admin::system::{SystemCommand, SystemQuery};
use margay_wire::refusal::Refusal;

impl Group {
    /// Sends a query to this replica, which is of group 0.
    pub(crate) fn ask_as_system<Q: SystemQuery>(&self, query: &Q) -> Result<Q::Output, Refusal> {
        let (mut payload, mut output) = (Vec::new(), Vec::new());
        margay_wire::admin::encode(&mut payload, query).map_err(|_| Refusal::BadRequest)?;
        self.machine
            .host
            .answer(Q::OPERATION, &payload, None, &mut output)
            .map_err(|_| Refusal::StoppedMachine)?;
        margay_wire::admin::decode("answer of group 0", &output)
            .map_err(|_| Refusal::StoppedMachine)
    }
}

impl<S: Seams> Shard<S> {
    /// Like [`Shard::enter`], for group 0.
    pub(crate) fn enter_system(&mut self) -> Result<(&mut Group, &mut ShardContext<S>), Refusal> {
        self.enter(GroupId::SYSTEM)
    }

    /// Sends a query to this node's replica of group 0. The answer reflects what this replica has applied.
    pub(crate) fn ask_system<Q: SystemQuery>(&mut self, query: &Q) -> Result<Q::Output, Refusal> {
        self.enter_system()?.0.ask_as_system(query)
    }

    /// Proposes a command to group 0. The request, if there is one, is answered when the command is applied.
    pub(crate) fn propose_to_system<C: SystemCommand>(
        &mut self,
        to: Option<Requester>,
        command: &C,
    ) -> Result<(), Refusal> {
        let header = CommandHeader::without_session(C::OPERATION);
        let mut payload = header.bytes().to_vec();
        margay_wire::admin::encode(&mut payload, command).map_err(|_| Refusal::BadRequest)?;
        self.demand_system_leader()?;
        let (group, context) = self.enter_system()?;
        let mut leader = group.serving()?;
        if C::IS_UPKEEP {
            leader.admit_with_reserve(context, payload.len())?;
        } else {
            leader.admit(context, C::OPERATION, payload.len())?;
        }
        match to {
            Some(to) => leader.append_for(context, to, EntryKind::CommandPlain, &payload),
            None => leader
                .append(context, EntryKind::CommandPlain, &payload)
                .map(drop),
        }
    }

    /// Checks that this replica leads group 0 and has applied everything that was committed before its term.
    pub(crate) fn demand_system_leader(&mut self) -> Result<(), Refusal> {
        let (group, _) = self.enter_system()?;
        if group.serving()?.has_applied_own_term() {
            return Ok(());
        }
        Err(Refusal::NotReady {
            retry_after_ms: NOT_READY_RETRY_MS,
        })
    }
}
