//! Restores one keyspace from a backup: checks that the cluster can accept it, creates it, sends each of its Raft
//! groups the saved state, and opens the groups for clients. If an interrupted restore has already created the
//! keyspace, the job continues with that keyspace.

use super::era_floor;
use super::group_restore::{FillStage, GroupRestore};
use super::manifest::SavedGroup;
use super::nodes::{NodeConnections, is_deleted};
use super::pacer::Pacer;
use super::plan::KeyspaceBackup;
use super::source::Source;
use super::workers::{map_on_workers, transfer_worker_count};
use crate::cluster::{Cluster, MachineOffers, endpoint_failure, node_names};
use crate::terminal::{Console, Globals, counted, refused};
use margay_engine::codes::{Code, Failure, program};
use margay_engine::limits::REPLICAS_DEFAULT;
use margay_types::{GroupId, Rules};
use margay_wire::admin::backup::{KeyspaceRestore, KeyspaceRestored};
use margay_wire::admin::{
    ChangeRequest, Intent, Keyspace, KeyspaceCreate, KeyspaceCreated, KeyspaceRefusal, Order,
};
use margay_wire::genesis::NODES_MAX;
use serde::Serialize;

/// One keyspace to restore.
pub(super) struct RestoreJob {
    pub(super) backup: KeyspaceBackup,
    /// The saved state of each group, in the keyspace's order. `None` for a group that starts empty.
    pub(super) sources: Vec<Option<Source>>,
    pub(super) request: KeyspaceRestore,
    /// The value of `--replicas`.
    pub(super) replicas: Option<u16>,
    /// The lowest era that is acceptable in a keyspace that an earlier run of this command has created. With a lower
    /// era, this run refuses to continue the restore. The *era* is the high part of the version numbers and fencing
    /// tokens that a keyspace issues.
    pub(super) min_era_of_earlier_run: u32,
}

/// The report about a keyspace that is restored and serves clients.
#[derive(Serialize)]
pub(super) struct RestoredKeyspace {
    pub(super) name: String,
    pub(super) machine: String,
    /// Whether an earlier command had already restored the keyspace, so that this command sent it no data.
    pub(super) existed: bool,
    pub(super) groups: Vec<u32>,
    /// The groups in `groups` that were missing from the backup, and therefore started empty.
    pub(super) empty_groups: Vec<u32>,
    /// The number of voters of each group.
    pub(super) replicas: usize,
    /// The number of passive replicas that each group has or is getting.
    pub(super) passive: usize,
    pub(super) bytes: u64,
    /// The number of client sessions in the backup. None of them survives the restore.
    pub(super) sessions: usize,
}

/// One pass of `fill_and_open` over all groups.
#[derive(Clone, Copy)]
enum Phase {
    AdvanceTo(FillStage),
    RequestOpen,
}

/// Sends the groups their states, several at a time, and opens the groups once a quorum of each has its state.
///
/// All groups finish one phase before the next begins. So the workers send all states before they wait for replication,
/// and ask all groups to open before they wait for a commit. No group opens before all are ready. A later phase still
/// sends a state again if the member that had received it is lost.
fn fill_and_open(
    groups: &[(GroupId, &Source)],
    nodes: &NodeConnections,
    pacer: &mut Pacer<'_>,
) -> Result<(), Failure> {
    let worker_count = transfer_worker_count(nodes.shards_max(), pacer);
    let total_bytes: u64 = groups.iter().map(|(_, it)| it.plain_bytes()).sum();
    // For each group, the node whose member was the most advanced in the previous phase.
    let mut likely_nodes = vec![None; groups.len()];
    for phase in [
        Phase::AdvanceTo(FillStage::Received),
        Phase::AdvanceTo(FillStage::Ready),
        Phase::RequestOpen,
        Phase::AdvanceTo(FillStage::Open),
    ] {
        let (items, mut nodes) = (
            Vec::from_iter(groups.iter().zip(likely_nodes)),
            nodes.clone(),
        );
        likely_nodes = map_on_workers(&items, worker_count, pacer, move |item, pacer| {
            let &(&(group, source), likely_node) = item;
            let nodes = &mut nodes;
            let mut restore = GroupRestore {
                nodes,
                pacer,
                group,
                source,
            };
            let Phase::AdvanceTo(goal) = phase else {
                return Ok(likely_node.inspect(|it| restore.request_open(*it)));
            };
            let concurrent_bytes = source.plain_bytes().saturating_mul(worker_count as u64);
            let node = restore.advance_to(goal, likely_node, concurrent_bytes.min(total_bytes));
            node.map(Some)
        })?;
    }
    Ok(())
}

impl RestoreJob {
    /// Checks that the cluster can run the saved states. Fails if the cluster version (`Rules`) is too old, or if a
    /// node lacks a state machine version that the states need. `offers` has the versions of the nodes that have
    /// answered. Other nodes are not checked.
    ///
    /// Nodes without a replica are checked too, because any node may get a replica later.
    pub(super) fn require_compatible(
        &self,
        offers: &MachineOffers<'_>,
        nodes: &NodeConnections,
    ) -> Result<(), Failure> {
        let KeyspaceCreate {
            machine,
            machine_version,
            ..
        } = &self.request.request;
        let outlines = || self.sources.iter().flatten().map(|it| &it.outline);
        let oldest = outlines()
            .map(|it| it.version_oldest)
            .fold(*machine_version, u32::min);
        let rules = outlines().map(|it| it.rules).fold(Rules::FLOOR, Rules::max);
        if let Some(in_force) = offers.rules_in_force().filter(|it| *it < rules) {
            return Err(self.old_cluster_failure(rules).with("in force", in_force));
        }
        let lacking = offers.nodes_lacking(machine, oldest, *machine_version);
        if lacking.is_empty() {
            return Ok(());
        }
        let versions = match oldest == *machine_version {
            true => format!("version {oldest}"),
            false => format!("versions {oldest} to {machine_version}"),
        };
        Err(self
            .backup
            .unfit_failure(&format!("it needs {versions} of the machine `{machine}`"))
            .with("lacking on", node_names(&nodes.map, lacking))
            .remedy("run all nodes with a binary that has it; margay upgrade status   shows what they have"))
    }

    /// Sends the restore request to group 0, which holds the cluster's metadata. `Intent::Plan` only checks for
    /// obstacles, and `Intent::Begin` also creates the keyspace.
    ///
    /// Returns the keyspace, or `None` if the request was only a check and the keyspace does not exist yet.
    pub(super) fn send_request(
        &self,
        globals: &Globals,
        intent: Intent,
    ) -> Result<Option<Keyspace>, Failure> {
        let mut request = self.request.clone();
        request.intent = intent;
        if intent == Intent::Plan {
            // The check also compares the request with a keyspace that an earlier run has created. Relax the request so
            // that such a keyspace matches: accept a lower era, and without `--replicas`, any number of replicas (0).
            request.request.replicas = self.replicas.unwrap_or(0);
            request.era = self.min_era_of_earlier_run;
        }
        match Cluster::of(globals).try_ask(&request) {
            Ok(KeyspaceRestored::Answered(
                KeyspaceCreated::Created(it) | KeyspaceCreated::Existed(it),
            )) => Ok(Some(it)),
            Ok(KeyspaceRestored::Answered(KeyspaceCreated::Refused(refusal))) => {
                Err(self.refused(&refusal))
            }
            Ok(KeyspaceRestored::RulesNeeded(rules)) => Err(self.old_cluster_failure(rules)),
            Ok(KeyspaceRestored::EarlierEra) if request.era == KeyspaceRestore::KEEPS_NUMBERS => {
                Err(era_floor::used_name_failure(&request.request.name))
            }
            Ok(KeyspaceRestored::EarlierEra) => {
                Err(self
                    .other_flags_failure("with lower versions and fences than --above asks for"))
            }
            Ok(KeyspaceRestored::OtherKeys) => Err(self.other_flags_failure("with other --keys")),
            Ok(KeyspaceRestored::OtherReplicas(count)) => {
                Err(self.other_flags_failure(&format!("with --replicas {count}")))
            }
            Ok(KeyspaceRestored::NoEraLeft) => Err(self.backup.unfit_failure(
                "no versions and fences are left above those of the backup and of this cluster",
            )),
            Ok(KeyspaceRestored::Possible | _) => Ok(None),
            Err(error) => Err(endpoint_failure(error)),
        }
    }

    /// Creates the keyspace if necessary, sends its groups their saved states, and opens them for clients. `existing`
    /// is `Some` if an earlier run has already created the keyspace from the same saved states.
    pub(super) fn run(
        &self,
        existing: Option<Keyspace>,
        nodes: &mut NodeConnections,
        pacer: &mut Pacer<'_>,
    ) -> Result<RestoredKeyspace, Failure> {
        let is_new = existing.is_none();
        let keyspace = match existing {
            Some(existing) => Some(existing),
            None => self.send_request(&nodes.globals, Intent::Begin)?,
        };
        let keyspace = keyspace.ok_or_else(|| self.old_cluster_failure(Rules::FLOOR))?;
        nodes.refresh();
        let sources = keyspace.groups.iter().zip(&self.sources);
        let groups: Vec<(GroupId, &Source)> = sources
            .filter_map(|(id, it)| Some((*id, it.as_ref()?)))
            .collect();
        let is_open = |&(group, source): &(GroupId, &Source)| {
            GroupRestore {
                nodes,
                pacer,
                group,
                source,
            }
            .poll_stage()
                == FillStage::Open
        };
        let existed = !is_new && groups.iter().all(is_open);
        if !existed {
            self.note_caveats(pacer);
        }
        fill_and_open(&groups, nodes, pacer)
            .map_err(|it| self.unfinished_failure(&it, &nodes.globals, &keyspace))?;
        if keyspace
            .groups
            .first()
            .is_some_and(|it| nodes.map.group(*it).is_none())
        {
            nodes.refresh();
        }
        let sources = keyspace.groups.iter().zip(&self.sources);
        let empty = sources.filter(|(_, source)| source.is_none());
        let empty_groups = empty.map(|(group, _)| group.number()).collect();
        let first_group = keyspace.groups.first();
        let (replicas, passive) = first_group.map_or((0, 0), |it| nodes.member_counts(*it));
        Ok(RestoredKeyspace {
            empty_groups,
            replicas,
            passive,
            name: keyspace.name,
            machine: keyspace.machine,
            existed,
            groups: keyspace.groups.iter().map(|it| it.number()).collect(),
            bytes: groups.iter().map(|(_, it)| it.plain_bytes()).sum(),
            sessions: groups
                .iter()
                .filter_map(|(_, it)| it.saved().map(|_| it.outline.sessions))
                .sum(),
        })
    }

    /// Asks the cluster to add replicas as nodes join, until the keyspace has as many as it had in the backup. The
    /// request is sent only if `--replicas` was not given, and the backup's number exceeds both the default and the
    /// current number.
    ///
    /// Called once the groups are open, so that no replica is added while they are receiving their states. The keyspace
    /// serves clients by then, so a failure only causes a warning.
    pub(super) fn request_growth(
        &self,
        console: &Console,
        globals: &Globals,
        restored: &RestoredKeyspace,
    ) {
        let had = self.backup.keyspace.replicas.min(NODES_MAX);
        if self.replicas.is_some() || had <= restored.replicas.max(REPLICAS_DEFAULT.into()) {
            return;
        }
        let order = Order::Grow {
            keyspace: restored.name.clone(),
            replicas: u16::try_from(had).expect("a group has few voters"),
        };
        let answer = Cluster::of(globals).try_ask(&ChangeRequest::new(order, Intent::Begin));
        if !matches!(answer, Ok(Ok(_))) {
            let name = &restored.name;
            console.warn(&program::rename_commands(&format!(
                "warning: keyspace {name} had {had} replicas, and may not grow to that by itself; \
                 after nodes have joined: margay keyspace alter {name} --replicas {had}"
            )));
        }
    }

    /// Gives a keyspace that has just been restored the passive replicas that it had in the backup. The cluster fills
    /// them in the background. A failure, such as too few nodes, only causes a warning, as in `request_growth`.
    pub(super) fn request_passive(
        &self,
        console: &Console,
        globals: &Globals,
        restored: &mut RestoredKeyspace,
    ) {
        let (had, name) = (self.backup.keyspace.passive, &restored.name);
        if had == 0 || restored.existed {
            return;
        }
        let order = Order::Alter {
            keyspace: name.clone(),
            replicas: None,
            passive: Some(u16::try_from(had).unwrap_or(u16::MAX)),
        };
        match Cluster::of(globals).try_ask(&ChangeRequest::new(order, Intent::Begin)) {
            Ok(Ok(_)) => restored.passive = had,
            Ok(Err(_)) | Err(_) => console.warn(&program::rename_commands(&format!(
                "warning: keyspace {name} had {}, and has none now; \
                 once there are enough nodes: margay keyspace alter {name} --passive {had}",
                counted(had, "passive replica")
            ))),
        }
    }

    /// Prints the caveats that the backup has recorded for the groups of this keyspace.
    fn note_caveats(&self, pacer: &Pacer<'_>) {
        let name = &self.backup.keyspace.name;
        for caveat in self
            .sources
            .iter()
            .flatten()
            .filter_map(Source::saved)
            .flat_map(SavedGroup::caveats)
        {
            pacer.note(&format!("note: in the backup of {name}, {caveat}"));
        }
    }

    /// Returns the error for a restore that could not be completed. If the keyspace was deleted in the meantime, the
    /// error does not suggest `keyspace delete`, because another keyspace may have taken the name.
    fn unfinished_failure(
        &self,
        cause: &Failure,
        globals: &Globals,
        keyspace: &Keyspace,
    ) -> Failure {
        let name = &self.request.request.name;
        if is_deleted(globals, keyspace) {
            return refused::keyspace(name)
                .because("it was deleted while it was being restored")
                .remedy("if it is still wanted, restore it again, under a name that is free");
        }
        let failure = Failure::new(Code::RestoreUnfinished).with("keyspace", name);
        let failure = cause
            .facts()
            .fold(failure, |all, (key, value)| all.with(key, value));
        failure
            .remedy("repeat the command: it goes on where it was;")
            .remedy(format!("or give up: margay keyspace delete {name} --yes"))
    }

    /// Returns the error for a keyspace whose name is already taken.
    pub(super) fn exists_failure(&self, reason: &str) -> Failure {
        refused::keyspace(&self.request.request.name)
            .because(reason)
            .with("changed", "nothing")
            .remedy(format!(
                "restore it beside that one: --keyspace {} --as NAME",
                self.backup.keyspace.name
            ))
            .remedy("or delete that one first, or name the other keyspaces with --keyspace")
    }

    /// Returns the error for a keyspace that an earlier command created from the same backup, but with different flags.
    /// `how` describes the difference.
    fn other_flags_failure(&self, how: &str) -> Failure {
        let name = &self.request.request.name;
        refused::keyspace(name)
            .because(format!("an earlier restore has created it {how}"))
            .with("changed", "nothing")
            .remedy(format!(
                "delete it first, with all that it has got since: margay keyspace delete {name}"
            ))
            .remedy("or go on with it as it is: repeat the earlier command")
    }

    /// Returns the error for a cluster whose version is older than `rules`.
    fn old_cluster_failure(&self, rules: Rules) -> Failure {
        self.backup
            .unfit_failure(&format!(
                "to restore it needs rules {rules}, but older ones are in force"
            ))
            .remedy(
                "margay upgrade finalize   puts them in force once all nodes run the new version",
            )
    }

    /// Converts the cluster's refusal to create the keyspace into an error for the user.
    fn refused(&self, refusal: &KeyspaceRefusal) -> Failure {
        let KeyspaceCreate {
            name,
            machine,
            machine_version,
            groups,
            ..
        } = &self.request.request;
        let failure = refused::keyspace(name);
        match refusal {
            KeyspaceRefusal::Exists => self.exists_failure("a keyspace with this name exists"),
            KeyspaceRefusal::BadName => failure
                .because("this is no name for a keyspace")
                .remedy("give it one with --as"),
            KeyspaceRefusal::UnknownMachine => self
                .backup
                .unfit_failure(&format!(
                    "version {machine_version} of the machine `{machine}` is not in force"
                ))
                .remedy("run all nodes with a binary that has it, then: margay upgrade finalize"),
            KeyspaceRefusal::BadOptions => self.backup.unfit_failure(&format!(
                "the machine `{machine}` of the nodes does not accept its options"
            )),
            KeyspaceRefusal::BadGroupCount { max } => failure.because(format!(
                "it has {groups} groups, and the cluster has room for {max}"
            )),
            KeyspaceRefusal::BadReplicaCount { max } => failure
                .because(format!(
                    "with the nodes that answer, a group can have at most {max} members"
                ))
                .remedy("start the nodes that are down, or choose another number with --replicas"),
        }
    }
}
