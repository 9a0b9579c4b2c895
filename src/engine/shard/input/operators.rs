//! Requests from operators, and requests from clients about the cluster. Each goes to its subject.

use crate::shard::links::question::Question;
use crate::shard::links::seams::Seams;
use crate::shard::requests::requester::Requester;
use crate::shard::shard::Shard;
use margay_types::GroupId;
use margay_wire::admin::{Chain, ChainLink, NodeInfo, OperatorRequest, Request, write_answer};
use margay_wire::client::ResponseHead;
use margay_wire::refusal::Refusal;

impl<S: Seams> Shard<S> {
    /// A frame from an operator, or a client's request for the map.
    #[expect(clippy::too_many_lines, reason = "a table: one arm for each request")]
    pub(crate) fn on_operator_frame(
        &mut self,
        to: Requester,
        request: OperatorRequest,
    ) -> Result<(), Refusal> {
        self.note_command(to, &request);
        match request {
            OperatorRequest::NodeInfo(asked) => {
                self.answer_with(to, asked, |shard, _| Ok(shard.node_info()))
            }
            OperatorRequest::Claim(asked) => {
                self.answer_with(to, asked, |shard, asked| Ok(shard.claim(&asked)))
            }
            OperatorRequest::Bootstrap(asked) => self.on_bootstrap(to, &asked),
            OperatorRequest::KeyspaceCreate(asked) => self.on_keyspace_create(to, asked),
            OperatorRequest::KeyspaceCreateSpread(asked) => {
                self.on_keyspace_create_spread(to, asked)
            }
            OperatorRequest::KeyspaceDetails(asked) => {
                self.answer_with(to, asked, |shard, asked| shard.keyspace_details(&asked))
            }
            OperatorRequest::KeyspaceList(asked) => self.answer_with(to, asked, Self::keyspaces),
            OperatorRequest::Status(asked) => self.survey(to, Question::Status(asked)),
            OperatorRequest::BackupStep(asked) => self.on_backup_step(to, asked),
            OperatorRequest::KeyspaceRestore(asked) => self.on_keyspace_restore(to, asked),
            OperatorRequest::RestoreStep(asked) => self.answer_with(to, asked, Self::restore_step),
            OperatorRequest::Logs(_) => self.survey(to, Question::Logs),
            OperatorRequest::Kept(asked) => self.answer_with(to, asked, Self::report_kept),
            OperatorRequest::Chain(asked) => {
                self.answer_with(to, asked, |shard, asked| shard.chain(asked.group))
            }
            OperatorRequest::ChangeOrder(asked) => self.answer_with(to, asked, Self::order_change),
            OperatorRequest::ChangeList(asked) => self.answer_with(to, asked, Self::list_changes),
            OperatorRequest::Settings(asked) => self.answer_with(to, asked, Self::cluster_settings),
            OperatorRequest::Timing(asked) => {
                self.answer_with(to, asked, |shard, _| Ok(shard.context.timing.report()))
            }
            OperatorRequest::KeyspaceDelete(asked) => self.on_keyspace_delete(to, asked),
            OperatorRequest::Map(fields) => self.on_map(to, fields),
            OperatorRequest::Upgrade(asked) => self.on_upgrade(to, &asked),
            OperatorRequest::ReplicaReplace(asked) => {
                self.answer_with(to, asked, |shard, asked| {
                    let (group, context) = shard.enter(asked.group)?;
                    group.replace(context, &asked)
                })
            }
            OperatorRequest::GroupTransfer(asked) => self.answer_with(to, asked, Self::transfer),
            OperatorRequest::GroupAcknowledge(asked) => {
                self.answer_with(to, asked, Self::acknowledge_losses)
            }
            OperatorRequest::GroupSkip(asked) => self.answer_with(to, asked, |shard, asked| {
                let (group, context) = shard.enter(asked.group)?;
                group.leading()?.skip(context, &asked)
            }),
            OperatorRequest::KnownNodes(asked) => {
                self.answer_with(to, asked, |shard, _| Ok(shard.known_nodes()))
            }
            OperatorRequest::NodeChange(asked) => self.answer_with(to, asked, Self::change_nodes),
            OperatorRequest::AddressesSet(asked) => {
                self.answer_with(to, asked, Self::set_addresses)
            }
            OperatorRequest::NodeReplace(asked) => self.on_node_replace(to, asked),
            OperatorRequest::ReplicaRecover(asked) => {
                self.answer_with(to, asked, Self::recover_replica)
            }
            OperatorRequest::RecoveryPromise(asked) => self.answer_with(to, asked, Self::promise),
            OperatorRequest::RecoveryStep(asked) => {
                self.answer_with(to, asked, Self::recovery_step)
            }
            OperatorRequest::RecoveryRestart(asked) => {
                self.answer_with(to, asked, Self::restart_empty)
            }
            OperatorRequest::GroupsCountOn(asked) => self.on_count_on(to, asked),
            OperatorRequest::SessionList(asked) => self.answer_with(to, asked, |shard, asked| {
                let (group, context) = shard.enter(asked.group)?;
                group.serving()?.list_sessions(context, &asked)
            }),
            OperatorRequest::SessionExpire(asked) => {
                let (group, context) = self.enter(asked.group)?;
                group.serving()?.expire_session(context, to, &asked)
            }
            OperatorRequest::AccessChange(asked) => self.change_access(to, &asked),
            OperatorRequest::AccessList(asked) => {
                self.answer_with(to, asked, |shard, _| shard.access.table())
            }
            OperatorRequest::Audit(asked) => self.answer_with(to, asked, Self::audit_page),
            OperatorRequest::Security(asked) => {
                self.answer_with(to, asked, |shard, _| Ok(shard.access.report().clone()))
            }
            // Clippy names a request that has no arm.
            _ => Err(Refusal::BadRequest),
        }
    }

    fn answer_with<R: Request>(
        &mut self,
        to: Requester,
        asked: R,
        answer: impl FnOnce(&mut Self, R) -> Result<R::Answer, Refusal>,
    ) -> Result<(), Refusal> {
        let answer = answer(self, asked)?;
        self.send_answer::<R>(to, &answer)
    }

    pub(crate) fn send_answer<R: Request>(
        &mut self,
        to: Requester,
        answer: &R::Answer,
    ) -> Result<(), Refusal> {
        let mut bytes = Vec::new();
        write_answer::<R>(&mut bytes, to.request, ResponseHead::default(), answer)
            .map_err(|_| Refusal::BadRequest)?;
        self.context.send_client(to.connection, &bytes);
        Ok(())
    }

    fn node_info(&self) -> NodeInfo {
        NodeInfo {
            version: self.facts.version.clone(),
            incarnation: self.facts.incarnation,
            life: self.facts.life,
            formation: self.membership.formation(),
            address: self.facts.address.clone(),
            shards: self.facts.shard_count,
            shard_ports: Vec::new(),
        }
    }

    fn chain(&mut self, id: GroupId) -> Result<Chain, Refusal> {
        let (group, _) = self.enter(id)?;
        let link = |(index, hash)| ChainLink { index, hash };
        Ok(Chain {
            applied: link((
                group.machine.host.applied_index(),
                group.machine.host.chain(),
            )),
            samples: group.machine.host.chain_history().map(link).collect(),
        })
    }
}
