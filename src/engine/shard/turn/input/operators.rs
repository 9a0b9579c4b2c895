//! Requests from operators, and requests from clients about the cluster. Each goes to its subject.

use crate::shard::control::nodes::{self, Joining};
use crate::shard::control::recovery::lost_groups;
use crate::shard::control::{
    NOT_READY, SystemGroup, access, audit, cluster_map, keyspaces, options, upgrade,
};
use crate::shard::parts::links::question::Question;
use crate::shard::parts::{Requester, Seams, SiblingMessage, Word};
use crate::shard::repair::forced_recovery::{Replicas, StepOutcome};
use crate::shard::replica::{Group, ShardContext, checkpoint, divergence, journal, shapes};
use crate::shard::turn::health;
use crate::shard::turn::shard::Shard;
use margay_types::{ClusterId, ShardId};
use margay_wire::admin::{
    Chain, ChainLink, MapFields, NodeInfo, NodeReplace, NodeReplaced, OperatorRequest as Asked,
    RecoveryAnswer, RecoveryRestart, RecoveryStep, ReplicaRecovered, Request, ServiceState,
    UpgradeRequest, write_answer,
};
use margay_wire::client::ResponseHead;
use margay_wire::refusal::Refusal;

impl<S: Seams> Shard<S> {
    /// A frame from an operator, or a client's request for the map.
    #[expect(clippy::too_many_lines, reason = "a table: one arm for each request")]
    pub(crate) fn on_operator_frame(
        &mut self,
        to: Requester,
        request: Asked,
    ) -> Result<(), Refusal> {
        self.audit.collect(&mut self.context, |context, records| {
            journal::note_command(context, records, to, &request);
        });
        let Self {
            groups,
            context,
            manifest,
            founding,
            nodes,
            changes,
            repairs,
            promise,
            ..
        } = self;
        let system = &mut SystemGroup::of(groups, context);
        // An arm that returns sends its answer itself, now or later.
        let frame = match request {
            // This node
            Asked::NodeInfo(asked) => answer(to, asked, |_| Ok(self.node_info())),
            Asked::Status(asked) => return self.survey(to, Question::Status(asked)),
            Asked::Logs(_) => return self.survey(to, Question::Logs),
            Asked::Quorums(_) => return self.survey(to, Question::Quorums),
            Asked::Tuning(_) => return self.survey(to, Question::Times),
            Asked::Usage(_) => {
                return {
                    let question = self.health.ask_disk(&self.context, to);
                    question.map_or(Ok(()), |it| self.survey(to, it))
                };
            }
            Asked::Timing(asked) => answer(to, asked, |_| Ok(self.context.timing.report())),
            Asked::Io(asked) => answer(to, asked, |_| Ok(self.context.facts.driver.clone())),
            Asked::Security(asked) => answer(to, asked, |_| Ok(self.access.report().clone())),
            Asked::Diagnosis(asked) => answer(to, asked, |_| Ok(S::diagnosis())),
            Asked::Services(asked) => {
                answer(to, asked, |_| Ok(service_state(context, None).services))
            }
            Asked::ServiceState(asked) => {
                answer(to, asked, |it| Ok(service_state(context, it.member_of())))
            }
            Asked::Map(fields) => return self.route_map(to, fields),
            // The nodes of the cluster
            Asked::Claim(asked) => {
                answer(to, asked, |it| Ok(founding.claim(context, manifest, &it)))
            }
            Asked::Bootstrap(asked) => {
                if founding.on_bootstrap(context, manifest, to, &asked)? {
                    self.continue_bootstrap();
                }
                return Ok(());
            }
            Asked::KnownNodes(asked) => answer(to, asked, |_| {
                Ok(nodes.known_nodes(system, manifest, repairs, &self.leaving))
            }),
            Asked::NodeChange(asked) => answer(to, asked, |it| {
                nodes::change_nodes(system, changes, manifest, it)
            }),
            Asked::AddressesSet(asked) => answer(to, asked, |it| {
                nodes.set_addresses(system, manifest, repairs, it)
            }),
            Asked::MovesConfirm(asked) => answer(to, asked, |it| {
                nodes.confirm_moves(system, manifest, repairs, it)
            }),
            Asked::NodeReplace(asked) => answer(to, asked, |it| self.replace_node(it)),
            Asked::Types(asked) => answer(to, asked, |_| Ok(shapes::offers(system.context))),
            Asked::Upgrade(asked) => return self.on_upgrade(to, &asked),
            // Keyspaces, and where their groups are
            Asked::KeyspaceCreate(asked) => return keyspaces::create(system, changes, to, asked),
            Asked::KeyspaceCreateSpread(asked) => {
                return keyspaces::create_spread(system, changes, to, asked);
            }
            Asked::KeyspaceRestore(asked) => return keyspaces::restore(system, changes, to, asked),
            Asked::KeyspaceDelete(asked) => return keyspaces::delete(system, to, asked),
            Asked::KeyspaceDetails(asked) => {
                answer(to, asked, |it| keyspaces::details(system, &it))
            }
            Asked::KeyspaceList(asked) => answer(to, asked, |it| keyspaces::list(system, it)),
            Asked::BackupFinished(asked) => return keyspaces::note_backup(system, to, asked),
            Asked::BackupTimes(asked) => answer(to, asked, |_| Ok(keyspaces::last_backups(groups))),
            Asked::ChangeOrder(asked) => answer(to, asked, |it| changes.order(system, it)),
            Asked::ChangeList(asked) => answer(to, asked, |it| changes.list(system, it)),
            Asked::Settings(asked) => answer(to, asked, |it| changes.settings(system, it)),
            // Principals
            Asked::AccessChange(asked) => return access::change(system, to, &asked),
            Asked::AccessList(asked) => answer(to, asked, |_| self.access.table()),
            Asked::Callers(asked) => {
                answer(to, asked, |it| self.access.callers(&self.context, to, it))
            }
            Asked::Audit(asked) => answer(to, asked, |it| audit::page(system, it)),
            // One group
            Asked::Kept(asked) => answer(to, asked, |it| health::report_kept(groups, context, it)),
            Asked::Chain(asked) => answer(to, asked, |it| chain_of(self.enter(it.group)?.0)),
            Asked::BackupStep(asked) => {
                checkpoint::end_pins(groups, context);
                let (group, context) = self.enter(asked.group)?;
                return group.on_backup_step(context, to, asked);
            }
            Asked::HoldStep(asked) => return checkpoint::on_hold_step(groups, context, to, asked),
            Asked::RestoreStep(asked) => answer(to, asked, |it| {
                let (group, context) = self.enter(it.group)?;
                group.restore_step(context, it)
            }),
            Asked::ReplicaReplace(asked) => answer(to, asked, |it| {
                let (group, context) = self.enter(it.group)?;
                group.replace(context, &it)
            }),
            Asked::GroupTransfer(asked) => answer(to, asked, |it| {
                let (group, context) = self.enter(it.group)?;
                group.transfer(context, it)
            }),
            Asked::Options(asked) => answer(to, asked, |it| {
                let (group, context) = self.enter(it.group)?;
                options::answer(group, context, it)
            }),
            Asked::GroupAcknowledge(asked) => answer(to, asked, |it| {
                let (group, context) = self.enter(it.group)?;
                Ok(group.acknowledge_losses(context))
            }),
            Asked::GroupSkip(asked) => answer(to, asked, |it| {
                let (group, context) = self.enter(it.group)?;
                group.leading()?.skip(context, &it)
            }),
            Asked::SessionList(asked) => answer(to, asked, |it| {
                let (group, context) = self.enter(it.group)?;
                group.serving()?.list_sessions(context, &it)
            }),
            Asked::SessionExpire(asked) => {
                let (group, context) = self.enter(asked.group)?;
                return group.serving()?.expire_session(context, to, &asked);
            }
            // Forced recovery
            Asked::RecoveryPromise(asked) => {
                answer(to, asked, |it| promise.give(system, manifest, it))
            }
            Asked::RecoveryStep(asked) => answer(to, asked, |it| self.on_recovery_step(it)),
            Asked::ReplicaRecover(asked) => answer(to, asked, |it| {
                let replicas = &mut Replicas::of(groups, context, repairs);
                self.take_overs
                    .on_step_without_ballot(replicas, &self.histories, it)
            }),
            Asked::RecoveryRestart(asked) => answer(to, asked, |it| self.restart_lost_group(it)),
            Asked::GroupsCountOn(asked) => {
                return lost_groups::skip_group_numbers(system, to, asked);
            }
            // Clippy names a request that has no arm.
            _ => Err(Refusal::BadRequest),
        }?;
        self.context.send_client(to.connection, &frame);
        Ok(())
    }

    /// Another shard than the first gets a request for the map only when it stands in.
    fn route_map(&mut self, to: Requester, fields: MapFields) -> Result<(), Refusal> {
        if self.context.facts.shard == ShardId::FIRST {
            return cluster_map::confirm(&mut self.system(), to, fields);
        }
        self.stand_in.on_map(to, fields);
        Ok(())
    }

    /// An operator puts a blank node in the place of a lost one: it asks the leader of group 0, and then that node.
    fn replace_node(&mut self, asked: NodeReplace) -> Result<NodeReplaced, Refusal> {
        let system = &mut SystemGroup::of(&mut self.groups, &mut self.context);
        let welcome = match asked {
            NodeReplace::Replace { lost, new } => {
                return nodes::change_place(system, &mut self.changes, &self.manifest, lost, new);
            }
            NodeReplace::Join(welcome) => welcome,
        };
        match self
            .nodes
            .join(system, &mut self.manifest, &mut self.founding, welcome)
        {
            Joining::Answered(answer) => return Ok(answer),
            // Peers may find the node before the request is repeated.
            Joining::Begun(since) => self.membership.begin_after(since),
            Joining::Waiting => {}
        }
        Err(NOT_READY)
    }

    fn on_recovery_step(&mut self, asked: RecoveryStep) -> Result<RecoveryAnswer, Refusal> {
        let id = asked.group;
        let greater = self.promise.greater_ballot(&self.context, asked.run)?;
        if self.membership.is_in_flux(&self.context, id) {
            return Err(NOT_READY);
        }
        let replicas = &mut Replicas::of(&mut self.groups, &mut self.context, &mut self.repairs);
        match self
            .take_overs
            .on_step(replicas, &self.histories, asked, greater)?
        {
            StepOutcome::Answer(answer) => Ok(answer),
            StepOutcome::Discard => {
                if self.discard_replica(id) {
                    self.take_overs.on_discarded(id);
                }
                Err(NOT_READY)
            }
        }
    }

    /// Shard 0 has the first replica of a lost group created, on the shard that the group belongs to.
    fn restart_lost_group(&mut self, asked: RecoveryRestart) -> Result<RecoveryAnswer, Refusal> {
        let home = self.context.home_of(asked.1);
        let system = &mut SystemGroup::of(&mut self.groups, &mut self.context);
        let planned = lost_groups::plan_restart(system, &mut self.promise, asked);
        // The same run may just have had the replica of group 0 here replaced, which then knows no group yet.
        let is_early = |it: &Refusal| *it == Refusal::UnknownGroup && !system.is_current();
        match planned.map_err(|it| if is_early(&it) { NOT_READY } else { it })? {
            Err(answer) => return Ok(answer),
            Ok(new_replica) if home == self.context.facts.shard => self.create_empty(new_replica),
            Ok(new_replica) => {
                let word = Word::CreateEmpty(Box::new(new_replica));
                self.context.send_sibling(home, SiblingMessage(word));
            }
        }
        Ok(RecoveryAnswer::Step(ReplicaRecovered::Done))
    }

    fn node_info(&self) -> NodeInfo {
        NodeInfo {
            version: self.context.facts.version.clone(),
            incarnation: self.context.facts.incarnation,
            life: self.context.facts.life,
            formation: self.manifest.formation(),
            address: self.context.facts.address.clone(),
            shards: self.context.facts.shard_count,
            shard_ports: Vec::new(),
        }
    }

    /// An operator asks for the versions, or wants them raised. The number of replicas that are behind comes from all
    /// shards.
    fn on_upgrade(&mut self, to: Requester, asked: &UpgradeRequest) -> Result<(), Refusal> {
        let lacking = match &asked.raise {
            Some(raise) => upgrade::raise(&mut self.system(), raise)?,
            None => Vec::new(),
        };
        if lacking.is_empty() {
            return self.survey(to, Question::Behind);
        }
        upgrade::answer(&mut self.context, to, 0, lacking)
    }
}

/// The frame with the answer to a request.
fn answer<R: Request>(
    to: Requester,
    asked: R,
    handle: impl FnOnce(R) -> Result<R::Answer, Refusal>,
) -> Result<Vec<u8>, Refusal> {
    let (answer, mut frame) = (handle(asked)?, Vec::new());
    write_answer::<R>(&mut frame, to.request, ResponseHead::default(), &answer)
        .map_err(|_| Refusal::BadRequest)?;
    Ok(frame)
}

fn chain_of(group: &Group) -> Result<Chain, Refusal> {
    let host = &group.machine.host;
    let chain = divergence::applied_chain(host).ok_or(Refusal::StoppedMachine)?;
    let link = |(index, hash)| ChainLink { index, hash };
    Ok(Chain {
        applied: link((host.applied_index(), chain)),
        samples: host.chain_history().map(link).collect(),
    })
}

/// Returns the state of the node's services. `announced` is the cluster of the member that asks, if it has named one.
fn service_state<S: Seams>(
    context: &ShardContext<S>,
    announced: Option<ClusterId>,
) -> ServiceState {
    if let Some(cluster) = announced.filter(|_| context.cluster.is_zero()) {
        S::note_member_contact(cluster);
    }
    let mut state = S::service_state();
    let awaits_import = state.services.awaits_import;
    state.services = context.facts.services.clone();
    state.services.awaits_import = awaits_import;
    state.services.has_all_keyspaces = context.inventory.has_all_groups();
    state
}
