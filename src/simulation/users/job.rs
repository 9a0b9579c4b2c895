//! Defines the jobs of the simulated operator: the request that each job sends, and the meaning of its answers.
//!
//! A job may be added at any time of a run ([`crate::users::operator::Operator::add`]). A job that is refused for a
//! transient reason is retried later, and does not delay the other jobs.
//!
//! To add a kind of job, add a variant to `Job`. Then define which node is asked (`target_slot`), the pause before a
//! retry (`pause_ns`), how the request is encoded (`write`), and how each answer is handled (`evaluate`).

use crate::faults::faulty_machine::FAULTY_MACHINE;
use crate::network::NetworkSlot;
use crate::users::limit_job::LimitJob;
use crate::users::move_job::MoveJob;
use crate::users::node_change_job::NodeChangeJob;
use margay_engine::codes::Code;
use margay_engine::limits::REPLICAS_DEFAULT;
use margay_types::{GroupId, Index, NodeId};
use margay_wire::WireError;
use margay_wire::admin::{
    Bootstrap, BootstrapAnswer, ChangeRefusal, ClusterSetting, GroupSeal, Intent, KeyspaceCreate,
    KeyspaceCreated, KeyspaceDelete, KeyspaceDeleted, KeyspaceListRequest, KeyspaceRefusal, Raise,
    ReplaceRefusal, Replacement, ReplicaReplace, Request, SettingsRequest, StatusRequest, Upgrade,
    UpgradeRequest, read_answer, write_request,
};

/// The refusal to create a keyspace because too few nodes are reachable for its groups to have a quorum.
const TOO_FEW_NODES_UP: KeyspaceCreated =
    KeyspaceCreated::Refused(KeyspaceRefusal::BadReplicaCount { max: 0 });

/// A task that the simulated operator must complete. Its request may be sent several times, because answers can be
/// lost.
#[derive(Clone, Debug)]
pub enum Job {
    /// Send the genesis (the initial configuration of the cluster) to the node in this network slot.
    Bootstrap(NetworkSlot),
    /// Create this keyspace, unless it exists.
    Keyspace(KeyspaceCreate),
    /// Find out whether an earlier request, whose answer was lost, has created this keyspace.
    ConfirmKeyspace(KeyspaceCreate),
    /// Upgrade the cluster to these rules and state machine versions.
    Raise(Raise),
    /// Replace a node's replica of a group with a new replica.
    Replace(ReplicaReplace),
    /// Ask a node for its health, and replace a replica that it reports as lost. Both fields identify that node.
    ReplaceLost(NetworkSlot, NodeId),
    /// Change the members of groups.
    Move(MoveJob),
    /// Change the size limit of a group that runs the machine `map`.
    ChangeLimits(LimitJob),
    /// Add, drain or remove nodes, or change their addresses.
    ChangeNodes(NodeChangeJob),
    /// Create this keyspace and delete it again.
    TemporaryKeyspace(TemporaryKeyspace),
    /// Set a cluster setting to this value, or to its default for `None`.
    Set(ClusterSetting, Option<u64>),
}

/// A keyspace that the operator repeatedly creates and deletes.
#[derive(Clone, Debug)]
pub struct TemporaryKeyspace {
    /// The request that creates the keyspace.
    pub create: KeyspaceCreate,
    /// The index of the entry that created the keyspace, or `None` while the keyspace does not exist.
    pub created: Option<Index>,
    /// Whether the operator seals the keyspace's first group before each deletion.
    pub seals: bool,
    /// The group whose leader must still be asked for the seal. The deletion does not wait for its commit.
    pub unsealed: Option<GroupId>,
    /// The remaining number of rounds of creation and deletion, including the current round.
    pub left: u32,
}

/// A keyspace that exists in the cluster.
#[derive(Clone, Debug)]
pub struct CreatedKeyspace {
    /// The request that created the keyspace.
    pub request: KeyspaceCreate,
    /// The groups of the keyspace.
    pub groups: Vec<GroupId>,
}

/// The meaning of an answer for the job that sent the request.
#[derive(Debug)]
pub enum Verdict {
    /// The job is done.
    Done,
    /// The request must be repeated. This node may answer differently later, or another node may know more.
    Retry,
    /// The job continues as the given job.
    Then(Job),
    /// The job is done, and this keyspace exists.
    Created(CreatedKeyspace),
    /// The answer shows a bug in Margay, which the text describes.
    Wrong(String),
}

impl Job {
    /// Returns the network slot of the node that must be asked, or `None` if any node can be asked.
    pub(crate) fn target_slot(&self) -> Option<NetworkSlot> {
        match self {
            Self::Bootstrap(node) | Self::ReplaceLost(node, _) => Some(*node),
            Self::ChangeNodes(nodes_job) => nodes_job.target_slot(),
            Self::Keyspace(_)
            | Self::ConfirmKeyspace(_)
            | Self::Raise(_)
            | Self::Replace(_)
            | Self::Move(_)
            | Self::ChangeLimits(_)
            | Self::Set(..)
            | Self::TemporaryKeyspace(_) => None,
        }
    }

    /// Returns how long the operator waits before it sends this job's next request.
    ///
    /// The exact values are arbitrary, but many differ on purpose. The operator asks the nodes round robin. If three
    /// jobs had equal pauses in a cluster of three nodes, each job could keep reaching the same node.
    pub(crate) fn pause_ns(&self) -> u64 {
        match self {
            Self::Bootstrap(_)
            | Self::ReplaceLost(..)
            | Self::Keyspace(_)
            | Self::ConfirmKeyspace(_)
            | Self::Raise(_) => 50_000_000,
            Self::Replace(replace) => {
                let (group, node) = (replace.group.number(), replace.node.number());
                (60 + 11 * u64::from(group) + 3 * u64::from(node)) * 1_000_000
            }
            Self::Move(move_job) => move_job.pause_ns(),
            Self::ChangeLimits(limit_job) => limit_job.pause_ns(),
            Self::ChangeNodes(_) => 13_000_000,
            // One job may set a setting while another resets it. With equal pauses, each would keep overwriting the
            // other's value before that value is confirmed.
            Self::Set(_, Some(_)) => 37_000_000,
            Self::Set(_, None) => 410_000_000,
            Self::TemporaryKeyspace(temporary) => (20 + 70 * u64::from(temporary.left)) * 1_000_000,
        }
    }

    /// Appends the frame with this job's request to `out`. Only `Bootstrap` uses `genesis`.
    pub(crate) fn write(&self, out: &mut Vec<u8>, genesis: &[u8]) -> Result<(), WireError> {
        match self {
            Self::Bootstrap(_) => {
                let genesis = genesis.to_vec();
                write_request(out, 1, &Bootstrap { genesis })
            }
            Self::ChangeNodes(nodes_job) => nodes_job.write(out),
            Self::Keyspace(create) => write_request(out, 1, create),
            Self::ConfirmKeyspace(_) => write_request(out, 1, &KeyspaceListRequest),
            Self::Replace(replace) => write_request(out, 1, replace),
            Self::ReplaceLost(..) => {
                let request = StatusRequest {
                    from_group: GroupId::SYSTEM,
                    groups_max: 1,
                };
                write_request(out, 1, &request)
            }
            Self::Move(move_job) => move_job.write(out),
            Self::ChangeLimits(limit_job) => limit_job.write(out),
            Self::TemporaryKeyspace(temporary) => {
                match (temporary.unsealed, temporary.deletion()) {
                    (Some(group), _) => write_request(out, 1, &GroupSeal { group }),
                    (None, Some(delete)) => write_request(out, 1, &delete),
                    (None, None) => write_request(out, 1, &temporary.create),
                }
            }
            Self::Set(setting, value) => {
                let mut request = SettingsRequest::default();
                request.put = Some((setting.name.to_owned(), *value));
                write_request(out, 1, &request)
            }
            Self::Raise(raise) => {
                let raise = Some(raise.clone());
                write_request(out, 1, &UpgradeRequest { raise })
            }
        }
    }

    /// Returns whether the answer in `output` refuses to create a keyspace because too few nodes are available for its
    /// replicas.
    pub(crate) fn lacks_nodes(&self, output: &[u8]) -> bool {
        let (Self::Keyspace(create)
        | Self::TemporaryKeyspace(TemporaryKeyspace {
            create,
            created: None,
            ..
        })) = self
        else {
            return false;
        };
        let wanted = match create.replicas {
            0 => REPLICAS_DEFAULT,
            requested => requested,
        };
        matches!(
            answer_of::<KeyspaceCreate>(output),
            Some(KeyspaceCreated::Refused(KeyspaceRefusal::BadReplicaCount { max })) if max < wanted
        )
    }

    /// Decides what the answer in `output` means for this job. This is not called for refusals at the protocol level,
    /// which the operator handles itself, usually by repeating the request.
    pub(crate) fn evaluate(&self, output: &[u8]) -> Verdict {
        match self {
            Self::Bootstrap(node) => match answer_of::<Bootstrap>(output) {
                Some(BootstrapAnswer::Formed | BootstrapAnswer::SameAttempt) => Verdict::Done,
                other => Verdict::Wrong(format!("node {node} answers the genesis with {other:?}")),
            },
            Self::Set(..) => match answer_of::<SettingsRequest>(output) {
                Some(Ok(_)) => Verdict::Done,
                Some(Err(ChangeRefusal::RulesNeeded)) => Verdict::Retry,
                other => Verdict::Wrong(format!("{self:?} is answered with {other:?}")),
            },
            Self::Keyspace(create) => match answer_of::<KeyspaceCreate>(output) {
                Some(KeyspaceCreated::Created(keyspace) | KeyspaceCreated::Existed(keyspace)) => {
                    Verdict::Created(CreatedKeyspace {
                        request: create.clone(),
                        groups: keyspace.groups,
                    })
                }
                Some(TOO_FEW_NODES_UP) => Verdict::Retry,
                // An earlier attempt created the keyspace, but its answer was lost. Another job has altered the
                // keyspace since.
                Some(KeyspaceCreated::Refused(KeyspaceRefusal::Exists)) => {
                    Verdict::Then(Self::ConfirmKeyspace(create.clone()))
                }
                // The machine `FAULTY_MACHINE` has a deliberate bug, so the leader's node may fail to create it. An
                // earlier attempt may still have succeeded.
                Some(KeyspaceCreated::Refused(_)) if create.machine == FAULTY_MACHINE => {
                    Verdict::Then(Self::ConfirmKeyspace(create.clone()))
                }
                other => Verdict::Wrong(format!("keyspace {} is answered {other:?}", create.name)),
            },
            Self::ConfirmKeyspace(create) => evaluate_list(create, output),
            // Versions are raised step by step, and the upgrade waits for nodes that are unreachable.
            Self::Raise(raise) => match answer_of::<UpgradeRequest>(output) {
                Some(versions) if is_in_force(raise, &versions) => Verdict::Done,
                Some(_) => Verdict::Retry,
                None => Verdict::Wrong("an answer about versions cannot be read".to_owned()),
            },
            Self::Replace(replace) => match answer_of::<ReplicaReplace>(output) {
                Some(Replacement::Done { .. }) => Verdict::Done,
                // From now on, name the old replica in the request. Otherwise a retry could replace the new replica
                // too.
                Some(Replacement::UnderWay { old, .. }) if replace.replica.is_none() => {
                    let replica = Some(old);
                    Verdict::Then(Self::Replace(ReplicaReplace {
                        replica,
                        ..*replace
                    }))
                }
                Some(Replacement::UnderWay { .. }) => Verdict::Retry,
                Some(Replacement::Refused(refusal)) => evaluate_refusal(refusal),
                other => Verdict::Wrong(format!("a replacement is answered {other:?}")),
            },
            Self::ReplaceLost(_, node) => evaluate_health(*node, output),
            Self::Move(move_job) => match move_job.next_job(output) {
                Ok(next) => next.map_or(Verdict::Done, |it| Verdict::Then(Self::Move(it))),
                Err(what) => Verdict::Wrong(what),
            },
            Self::ChangeLimits(limit_job) => match limit_job.next_job(output) {
                Ok(next) => next.map_or(Verdict::Done, |it| Verdict::Then(Self::ChangeLimits(it))),
                Err(what) => Verdict::Wrong(what),
            },
            Self::ChangeNodes(nodes_job) => match nodes_job.next_job(output) {
                Ok(next) => next.map_or(Verdict::Done, |it| Verdict::Then(Self::ChangeNodes(it))),
                Err(what) => Verdict::Wrong(what),
            },
            Self::TemporaryKeyspace(temporary) => temporary.evaluate(output),
        }
    }
}

impl TemporaryKeyspace {
    /// Returns the request that deletes the keyspace, or `None` while the keyspace does not exist.
    fn deletion(&self) -> Option<KeyspaceDelete> {
        let name = self.create.name.clone();
        self.created.map(|created| KeyspaceDelete { name, created })
    }

    fn evaluate(&self, output: &[u8]) -> Verdict {
        let then = |created, unsealed, left| {
            Verdict::Then(Job::TemporaryKeyspace(Self {
                created,
                unsealed,
                left,
                ..self.clone()
            }))
        };
        if self.unsealed.is_some() {
            return then(self.created, None, self.left);
        }
        if self.created.is_none() {
            return match answer_of::<KeyspaceCreate>(output) {
                Some(KeyspaceCreated::Created(it) | KeyspaceCreated::Existed(it)) => {
                    let unsealed = it.groups.first().copied().filter(|_| self.seals);
                    then(Some(it.created), unsealed, self.left)
                }
                Some(TOO_FEW_NODES_UP) => Verdict::Retry,
                other => Verdict::Wrong(format!("a passing keyspace is answered {other:?}")),
            };
        }
        match answer_of::<KeyspaceDelete>(output) {
            Some(KeyspaceDeleted::Deleted(_) | KeyspaceDeleted::Gone) if self.left > 1 => {
                then(None, None, self.left - 1)
            }
            Some(KeyspaceDeleted::Deleted(_) | KeyspaceDeleted::Gone) => Verdict::Done,
            // Deleting needs newer rules, to which the cluster is upgraded later in the run.
            Some(KeyspaceDeleted::RulesNeeded(_)) => Verdict::Retry,
            None => Verdict::Wrong("an answer about a deletion cannot be read".to_owned()),
        }
    }
}

/// Evaluates the answer to `Job::ConfirmKeyspace`. The job is done whether or not the keyspace is listed.
fn evaluate_list(request: &KeyspaceCreate, output: &[u8]) -> Verdict {
    let Some(list) = answer_of::<KeyspaceListRequest>(output) else {
        return Verdict::Wrong("a list of keyspaces cannot be read".to_owned());
    };
    let found = list
        .keyspaces
        .into_iter()
        .find(|it| it.name == request.name);
    found.map_or(Verdict::Done, |keyspace| {
        Verdict::Created(CreatedKeyspace {
            request: request.clone(),
            groups: keyspace.groups,
        })
    })
}

/// Evaluates the answer to `Job::ReplaceLost`. If the node reports lost replicas, the job continues by replacing the
/// one with the lowest group id. That repairs group 0 (the metadata group) first.
fn evaluate_health(node: NodeId, output: &[u8]) -> Verdict {
    let Some(status) = answer_of::<StatusRequest>(output) else {
        return Verdict::Wrong("the status of a node cannot be read".to_owned());
    };
    let reasons = status.health.iter();
    let lost = reasons.filter(|it| it.code == Code::LostReplica.number());
    let first = lost.filter_map(|it| it.group).min();
    first.map_or(Verdict::Done, |group| {
        Verdict::Then(Job::Replace(ReplicaReplace {
            group,
            node,
            replica: None,
            intent: Intent::Begin,
        }))
    })
}

/// Evaluates a refusal of `Job::Replace`. The job is either retried or abandoned, and no refusal counts as a bug.
fn evaluate_refusal(refusal: ReplaceRefusal) -> Verdict {
    match refusal {
        ReplaceRefusal::QuorumLost { .. } | ReplaceRefusal::ChangeUnderWay => Verdict::Retry,
        ReplaceRefusal::NoReplica
        | ReplaceRefusal::RulesNeeded(_)
        | ReplaceRefusal::TooManyMembers => Verdict::Done,
    }
}

/// Returns whether `versions` shows that the upgrade `raise` is complete.
fn is_in_force(raise: &Raise, versions: &Upgrade) -> bool {
    let is_raised = |(name, version): &(String, u32)| {
        let mut machines = versions.machines.iter();
        let offer = machines.find(|offer| offer.name == *name);
        offer.is_some_and(|offer| offer.in_force >= Some(*version))
    };
    versions.rules_in_force == raise.rules && raise.machines.iter().all(is_raised)
}

fn answer_of<R: Request>(output: &[u8]) -> Option<R::Answer> {
    read_answer::<R>(output).ok()
}
