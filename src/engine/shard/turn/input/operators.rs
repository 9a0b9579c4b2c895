//! Dispatches the requests of operators to the components that handle them. Clients' requests about the cluster, such
//! as the request for its map, take the same path.
//!
//! Many of these requests use group 0 (`SystemGroup`), the Raft group that stores the cluster's metadata. Its replica
//! is on shard 0.
//!
//! Throughout this file, `to` identifies the requester, to which the response goes.

use crate::shard::control::nodes::{self, JoinOutcome};
use crate::shard::control::recovery::lost_groups;
use crate::shard::control::{
    NOT_READY, SystemGroup, access, audit, cluster_map, keyspaces, options, upgrade,
};
use crate::shard::parts::background_report::background_report;
use crate::shard::parts::links::gather_query::GatherQuery;
use crate::shard::parts::{Environment, Requester, SiblingMessage, SiblingPayload};
use crate::shard::repair::forced_recovery::{Replicas, StepOutcome};
use crate::shard::replica::members::sealing;
use crate::shard::replica::{Group, ShardContext, checkpoint, divergence, journal, shapes};
use crate::shard::turn::health;
use crate::shard::turn::shard::Shard;
use margay_types::{ClusterId, ShardId};
use margay_wire::admin::{
    Chain, ChainLink, MapFields, NodeChange, NodeChangeRequest, NodeInfo, NodeReplace,
    NodeReplaced, OperatorRequest as Operation, RecoveryAnswer, RecoveryRestart, RecoveryStep,
    ReplicaRecovered, Request, ServiceState, UpgradeRequest, write_answer,
};
use margay_wire::client::ResponseHead;
use margay_wire::refusal::Refusal;

impl<S: Environment> Shard<S> {
    /// Handles an operator's request, or a client's request about the cluster. The caller sends the refusal if this
    /// fails.
    #[expect(clippy::too_many_lines, reason = "a table: one arm for each request")]
    pub(crate) fn on_operator_request(
        &mut self,
        to: Requester,
        request: Operation,
    ) -> Result<(), Refusal> {
        self.audit
            .record_from(&mut self.context, |context, records| {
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
            recovery_ballot,
            ..
        } = self;
        let system = &mut SystemGroup::of(groups, context);
        // Most arms yield the response frame. An arm that uses `return` sends its response itself, now or later.
        let frame = match request {
            // This node
            Operation::NodeInfo(request) => respond(to, request, |_| Ok(self.node_info())),
            Operation::Status(request) => return self.gather(to, GatherQuery::Status(request)),
            Operation::Logs(_) => return self.gather(to, GatherQuery::Logs),
            Operation::Quorums(_) => return self.gather(to, GatherQuery::Quorums),
            Operation::Load(_) => return self.gather(to, GatherQuery::Load),
            Operation::Tuning(_) => return self.gather(to, GatherQuery::Times),
            Operation::Usage(_) => {
                return {
                    let query = self.health.query_disk_space(&self.context, to);
                    query.map_or(Ok(()), |it| self.gather(to, it))
                };
            }
            Operation::Timing(request) => {
                respond(to, request, |_| Ok(self.context.timing.report()))
            }
            Operation::Io(request) => {
                respond(to, request, |_| Ok(self.context.facts.driver.clone()))
            }
            Operation::Background(request) => {
                respond(to, request, |_| Ok(background_report(context.log.disk())))
            }
            Operation::Security(request) => {
                respond(to, request, |_| Ok(self.access.report().clone()))
            }
            Operation::Diagnosis(request) => respond(to, request, |_| Ok(S::diagnosis())),
            Operation::Services(request) => {
                respond(to, request, |_| Ok(service_state(context, None).services))
            }
            Operation::ServiceState(request) => {
                respond(to, request, |it| Ok(service_state(context, it.member_of())))
            }
            Operation::Map(fields) => return self.on_map_request(to, fields),
            // The nodes of the cluster
            Operation::Claim(request) => {
                respond(to, request, |it| Ok(founding.claim(context, manifest, &it)))
            }
            Operation::Bootstrap(request) => {
                if founding.on_bootstrap(context, manifest, to, &request)? {
                    self.continue_bootstrap();
                }
                return Ok(());
            }
            Operation::KnownNodes(request) => respond(to, request, |_| {
                Ok(nodes.known_nodes(system, manifest, repairs, &self.leaving))
            }),
            Operation::NodeChange(request) => respond(to, request, |it| {
                // A merge ends a forced recovery. If this node then restarted with its old table, operators could not
                // tell its history from the abandoned one.
                let is_merge = matches!(it, NodeChangeRequest::Make(NodeChange::Merge { .. }));
                match is_merge && nodes.is_being_written() {
                    true => Err(NOT_READY),
                    false => nodes::change_nodes(system, changes, manifest, it),
                }
            }),
            Operation::AddressesSet(request) => respond(to, request, |it| {
                nodes.set_addresses(system, manifest, repairs, it)
            }),
            Operation::MovesConfirm(request) => respond(to, request, |it| {
                nodes.confirm_moves(system, manifest, repairs, it)
            }),
            Operation::NodeReplace(request) => respond(to, request, |it| self.replace_node(it)),
            Operation::Types(request) => {
                respond(to, request, |_| Ok(shapes::machine_types(system.context)))
            }
            Operation::Upgrade(request) => return self.on_upgrade(to, &request),
            // Keyspaces (named sets of groups), and the placement of their groups
            Operation::KeyspaceCreate(request) => {
                return keyspaces::create(system, changes, to, request);
            }
            Operation::KeyspaceCreateSpread(request) => {
                return keyspaces::create_spread(system, changes, to, request);
            }
            Operation::KeyspaceRestore(request) => {
                return keyspaces::restore(system, changes, to, request);
            }
            Operation::KeyspaceDelete(request) => return keyspaces::delete(system, to, request),
            Operation::KeyspaceDetails(request) => {
                respond(to, request, |it| keyspaces::details(system, &it))
            }
            Operation::KeyspaceList(request) => {
                respond(to, request, |it| keyspaces::list(system, it))
            }
            Operation::BackupFinished(request) => {
                return keyspaces::record_backup(system, to, request);
            }
            Operation::BackupTimes(request) => {
                respond(to, request, |_| Ok(keyspaces::last_backups(groups)))
            }
            Operation::ChangeOrder(request) => {
                respond(to, request, |it| changes.handle_order(system, it))
            }
            Operation::ChangeList(request) => respond(to, request, |it| changes.list(system, it)),
            Operation::Settings(request) => respond(to, request, |it| changes.settings(system, it)),
            // Access control and auditing
            Operation::AccessChange(request) => {
                return access::propose_change(system, to, &request);
            }
            Operation::AccessList(request) => respond(to, request, |_| self.access.table()),
            Operation::Callers(request) => {
                respond(to, request, |it| self.access.callers(&self.context, to, it))
            }
            Operation::Audit(request) => respond(to, request, |it| audit::page(system, it)),
            // One group
            Operation::Kept(request) => {
                respond(to, request, |it| health::report_kept(groups, context, it))
            }
            Operation::Chain(request) => respond(to, request, |it| {
                chain_of(self.group_for_request(it.group)?.0)
            }),
            Operation::BackupStep(request) => {
                checkpoint::expire_pins(groups, context);
                let (group, context) = self.group_for_request(request.group)?;
                return group.on_backup_step(context, to, request);
            }
            Operation::HoldStep(request) => {
                return checkpoint::on_hold_step(groups, context, to, request);
            }
            Operation::RestoreStep(request) => respond(to, request, |it| {
                let (group, context) = self.group_for_request(it.group)?;
                group.restore_step(context, it)
            }),
            Operation::ReplicaReplace(request) => respond(to, request, |it| {
                let (group, context) = self.group_for_request(it.group)?;
                group.replace_replica(context, &it)
            }),
            Operation::GroupTransfer(request) => respond(to, request, |it| {
                let (group, context) = self.group_for_request(it.group)?;
                group.on_transfer_request(context, it)
            }),
            Operation::Options(request) => respond(to, request, |it| {
                let (group, context) = self.group_for_request(it.group)?;
                options::handle_request(group, context, it)
            }),
            Operation::GroupAcknowledge(request) => respond(to, request, |it| {
                let (group, context) = self.group_for_request(it.group)?;
                Ok(group.acknowledge_losses(context))
            }),
            Operation::GroupSeal(request) => respond(to, request, |it| {
                let (group, context) = self.group_for_request(it.group)?;
                sealing::seal(group, context)
            }),
            Operation::GroupSkip(request) => respond(to, request, |it| {
                let (group, context) = self.group_for_request(it.group)?;
                group.require_leader()?.on_skip_request(context, &it)
            }),
            Operation::SessionList(request) => respond(to, request, |it| {
                let (group, context) = self.group_for_request(it.group)?;
                group.require_serving()?.list_sessions(context, &it)
            }),
            Operation::SessionExpire(request) => {
                let (group, context) = self.group_for_request(request.group)?;
                return group
                    .require_serving()?
                    .revoke_session(context, to, &request);
            }
            // Forced recovery, with which an operator lets a group continue without its quorum
            Operation::RecoveryPromise(request) => respond(to, request, |it| {
                recovery_ballot.promise(system, manifest, it)
            }),
            Operation::RecoveryStep(request) => {
                respond(to, request, |it| self.on_recovery_step(it))
            }
            Operation::ReplicaRecover(request) => respond(to, request, |it| {
                let replicas = &mut Replicas::new(groups, context, repairs);
                self.take_overs
                    .on_step_without_ballot(replicas, &self.histories, it)
            }),
            Operation::RecoveryRestart(request) => {
                respond(to, request, |it| self.restart_lost_group(it))
            }
            Operation::GroupsCountOn(request) => {
                return lost_groups::skip_group_ids(system, to, request);
            }
            // The enum is non-exhaustive, so this arm is required. Clippy warns if it matches a known request.
            _ => Err(Refusal::BadRequest),
        }?;
        self.context.send_client(to.connection, &frame);
        Ok(())
    }

    /// Handles a request for the cluster map, which tells clients where the groups are.
    ///
    /// Shard 0 normally answers these requests. Another shard handles one only if shard 0 does not respond. That shard
    /// queues the request, and later answers it from its own copy of the map.
    fn on_map_request(&mut self, to: Requester, fields: MapFields) -> Result<(), Refusal> {
        if self.context.facts.shard == ShardId::FIRST {
            return cluster_map::begin_map_request(&mut self.system(), to, fields);
        }
        self.map_fallback.queue_map_request(to, fields);
        Ok(())
    }

    /// Handles one of the two requests with which an operator replaces a lost node by a blank (newly formatted) node.
    /// `Replace` goes to the leader of group 0, and `Join` then goes to the blank node.
    fn replace_node(&mut self, request: NodeReplace) -> Result<NodeReplaced, Refusal> {
        let system = &mut SystemGroup::of(&mut self.groups, &mut self.context);
        let welcome = match request {
            NodeReplace::Replace { lost, new } => {
                return nodes::replace_directory(
                    system,
                    &mut self.changes,
                    &self.manifest,
                    lost,
                    new,
                );
            }
            NodeReplace::Join(welcome) => welcome,
            NodeReplace::Renew(new) => return self.founding.renew(system, &mut self.manifest, new),
        };
        match self
            .nodes
            .join(system, &mut self.manifest, &mut self.founding, welcome)
        {
            JoinOutcome::Answered(answer) => return Ok(answer),
            // Entries of group 0 up to `since` predate the join, and must create no replicas here. Record this now:
            // peers may contact the node before the operator repeats the request.
            JoinOutcome::WriteStarted(since) => self.membership.begin_after(since),
            JoinOutcome::Waiting => {}
        }
        Err(NOT_READY)
    }

    /// Handles one step of a forced recovery for this node's replica of a group. Returns `NOT_READY`, so that the
    /// operator retries, while the replica is being created or removed.
    fn on_recovery_step(&mut self, request: RecoveryStep) -> Result<RecoveryAnswer, Refusal> {
        let id = request.group;
        let higher_ballot = self
            .recovery_ballot
            .observe_run(&self.context, request.run)?;
        if self.membership.is_in_flux(&self.context, id) {
            return Err(NOT_READY);
        }
        let replicas = &mut Replicas::new(&mut self.groups, &mut self.context, &mut self.repairs);
        match self
            .take_overs
            .on_step(replicas, &self.histories, request, higher_ballot)?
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

    /// Restarts a group that has lost all its replicas, with a new empty replica on this node. Runs on shard 0. If the
    /// group belongs to another shard, that shard is asked to create the replica.
    fn restart_lost_group(&mut self, request: RecoveryRestart) -> Result<RecoveryAnswer, Refusal> {
        let owner = self.context.owning_shard(request.1);
        let system = &mut SystemGroup::of(&mut self.groups, &mut self.context);
        let planned = lost_groups::plan_restart(system, &mut self.recovery_ballot, request);
        // The forced recovery may just have replaced this node's replica of group 0 too. Until the new replica has
        // caught up, `UnknownGroup` may be wrong, so ask the operator to retry instead.
        let may_be_stale = |it: &Refusal| *it == Refusal::UnknownGroup && !system.is_caught_up();
        match planned.map_err(|it| if may_be_stale(&it) { NOT_READY } else { it })? {
            Err(answer) => return Ok(answer),
            Ok(new_replica) if owner == self.context.facts.shard => self.create_empty(new_replica),
            Ok(new_replica) => {
                let message = SiblingPayload::CreateEmpty(Box::new(new_replica));
                self.context.send_sibling(owner, SiblingMessage(message));
            }
        }
        Ok(RecoveryAnswer::Step(ReplicaRecovered::Done))
    }

    fn node_info(&self) -> NodeInfo {
        NodeInfo {
            version: self.context.facts.version.clone(),
            incarnation: self.context.facts.incarnation,
            boot_id: self.context.facts.boot_id,
            formation: self.manifest.formation(),
            address: self.context.facts.address.clone(),
            shards: self.context.facts.shard_count,
            shard_ports: Vec::new(),
        }
    }

    /// Handles an operator's request to show or raise the versions of the cluster protocol and the state machines.
    ///
    /// If some nodes are not known to support the requested protocol version, the response names those nodes. Otherwise
    /// each shard is first asked how many of its replicas still use older versions.
    fn on_upgrade(&mut self, to: Requester, request: &UpgradeRequest) -> Result<(), Refusal> {
        let lacking_nodes = match &request.raise {
            Some(raise) => upgrade::raise(&mut self.system(), raise)?,
            None => Vec::new(),
        };
        if lacking_nodes.is_empty() {
            return self.gather(to, GatherQuery::OutdatedReplicas);
        }
        upgrade::answer(&mut self.context, to, 0, lacking_nodes)
    }
}

/// Calls `handle` with the request, and encodes its result as a response frame.
fn respond<R: Request>(
    to: Requester,
    request: R,
    handle: impl FnOnce(R) -> Result<R::Answer, Refusal>,
) -> Result<Vec<u8>, Refusal> {
    let (answer, mut frame) = (handle(request)?, Vec::new());
    write_answer::<R>(&mut frame, to.request, ResponseHead::default(), &answer)
        .map_err(|_| Refusal::BadRequest)?;
    Ok(frame)
}

/// Returns the current value of the group's effect chain, and its values at some earlier indexes. The *effect chain* is
/// a running hash of the results of the applied entries.
fn chain_of(group: &Group) -> Result<Chain, Refusal> {
    let host = &group.machine.host;
    let chain = divergence::applied_chain(host).ok_or(Refusal::StoppedMachine)?;
    let link = |(index, hash)| ChainLink { index, hash };
    Ok(Chain {
        applied: link((host.applied_index(), chain)),
        samples: host.chain_history().map(link).collect(),
    })
}

/// Returns the state of the node's services (its etcd proxy and gateway).
///
/// `announced` is the id of the requester's cluster, if the requester says that it is a member of one. If this node
/// belongs to no cluster yet, it records that a member of that cluster has contacted it.
fn service_state<S: Environment>(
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
    state.services.has_all_keyspaces = context.inventory.has_no_deletions();
    state.incarnation = context.facts.incarnation;
    state
}
