//! The errands of an operator: the frame that requests each one, and what its answers mean.
//!
//! A new kind of errand is a new variant here: which node to ask, how to write the request, and how to read each
//! answer. An errand may be added at any time of a run ([`crate::users::operator::Operator::add`]). While it is
//! refused, it does not delay the others.

use crate::faults::mistaken::MISTAKEN;
use crate::network::Place;
use crate::users::limiting::Limiting;
use crate::users::moving::Moving;
use crate::users::reshaping::Reshaping;
use margay_engine::codes::Code;
use margay_engine::limits::REPLICAS_DEFAULT;
use margay_types::{GroupId, Index, NodeId};
use margay_wire::WireError;
use margay_wire::admin::{
    Bootstrap, BootstrapAnswer, ChangeRefusal, ClusterSetting, Intent, KeyspaceCreate,
    KeyspaceCreated, KeyspaceDelete, KeyspaceDeleted, KeyspaceListRequest, KeyspaceRefusal, Raise,
    ReplaceRefusal, Replacement, ReplicaReplace, Request, SettingsRequest, StatusRequest, Upgrade,
    UpgradeRequest, read_answer, write_request,
};

/// Under older rules, a keyspace is refused while some of its groups would have no quorum.
const TOO_FEW_ANSWER: KeyspaceCreated =
    KeyspaceCreated::Refused(KeyspaceRefusal::BadReplicaCount { max: 0 });

/// Something that the operator must get done. Each errand is safe to repeat.
#[derive(Clone, Debug)]
pub enum Errand {
    /// Give the genesis to this node.
    Bootstrap(Place),
    /// Create this keyspace, unless it exists.
    Keyspace(KeyspaceCreate),
    /// Find out whether an earlier request, whose answer was lost, has created this keyspace.
    Doubted(KeyspaceCreate),
    /// Bring these versions into force.
    Raise(Raise),
    /// Give a node a new replica of a group.
    Replace(ReplicaReplace),
    /// Ask the node at this place for its health, and replace a replica that it reports as lost.
    Examine(Place, NodeId),
    /// Change the members of groups.
    Moving(Moving),
    /// Change the options of a map.
    Limiting(Limiting),
    /// Change the nodes of the cluster.
    Reshaping(Reshaping),
    /// Create this keyspace and delete it again.
    Passing(Passing),
    /// Give a setting of the cluster this value, or its default.
    Set(ClusterSetting, Option<u64>),
}

/// A keyspace that exists only for a while.
#[derive(Clone, Debug)]
pub struct Passing {
    /// The request that creates it.
    pub create: KeyspaceCreate,
    /// The entry that created it, while it exists.
    pub created: Option<Index>,
    /// How often it is still created.
    pub left: u32,
}

/// A keyspace that exists in the cluster.
#[derive(Clone, Debug)]
pub struct Made {
    /// The request that created it.
    pub asked: KeyspaceCreate,
    /// The groups that hold its keys.
    pub groups: Vec<GroupId>,
}

/// What an answer means for the errand.
#[derive(Debug)]
pub enum Verdict {
    /// The errand is done.
    Done,
    /// Ask again: this node may answer otherwise later, or another node now.
    Again,
    /// It has begun: go on with this one.
    Then(Errand),
    /// The errand is done, and this keyspace exists.
    Made(Made),
    /// The answer is a mistake of the product. The text says why.
    Wrong(String),
}

impl Errand {
    /// The node that must be asked; `None` if any node will do.
    pub(crate) fn place(&self) -> Option<Place> {
        match self {
            Self::Bootstrap(node) | Self::Examine(node, _) => Some(*node),
            Self::Reshaping(reshaping) => reshaping.place(),
            Self::Keyspace(_)
            | Self::Doubted(_)
            | Self::Raise(_)
            | Self::Replace(_)
            | Self::Moving(_)
            | Self::Limiting(_)
            | Self::Set(..)
            | Self::Passing(_) => None,
        }
    }

    /// How long the operator waits before it repeats the request. It asks the nodes in turn, so with equal pauses each
    /// of three errands would always meet the same node.
    pub(crate) fn pause_ns(&self) -> u64 {
        match self {
            Self::Bootstrap(_)
            | Self::Examine(..)
            | Self::Keyspace(_)
            | Self::Doubted(_)
            | Self::Raise(_) => 50_000_000,
            Self::Replace(replace) => {
                let (group, node) = (replace.group.number(), replace.node.number());
                (60 + 11 * u64::from(group) + 3 * u64::from(node)) * 1_000_000
            }
            Self::Moving(moving) => moving.pause_ns(),
            Self::Limiting(limiting) => limiting.pause_ns(),
            Self::Reshaping(_) => 13_000_000,
            // At an equal pace, two values would replace each other before either is confirmed.
            Self::Set(_, Some(_)) => 37_000_000,
            Self::Set(_, None) => 410_000_000,
            Self::Passing(passing) => (20 + 70 * u64::from(passing.left)) * 1_000_000,
        }
    }

    /// Appends the frame that requests it.
    pub(crate) fn write(&self, out: &mut Vec<u8>, genesis: &[u8]) -> Result<(), WireError> {
        match self {
            Self::Bootstrap(_) => {
                let genesis = genesis.to_vec();
                write_request(out, 1, &Bootstrap { genesis })
            }
            Self::Reshaping(reshaping) => reshaping.write(out),
            Self::Keyspace(create) => write_request(out, 1, create),
            Self::Doubted(_) => write_request(out, 1, &KeyspaceListRequest),
            Self::Replace(replace) => write_request(out, 1, replace),
            Self::Examine(..) => {
                let request = StatusRequest {
                    from_group: GroupId::SYSTEM,
                    groups_max: 1,
                };
                write_request(out, 1, &request)
            }
            Self::Moving(moving) => moving.write(out),
            Self::Limiting(limiting) => limiting.write(out),
            Self::Passing(passing) => match passing.deletion() {
                Some(delete) => write_request(out, 1, &delete),
                None => write_request(out, 1, &passing.create),
            },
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

    /// Whether this answer refuses a keyspace because the nodes that answer are too few for its replicas.
    pub(crate) fn lacks_nodes(&self, output: &[u8]) -> bool {
        let (Self::Keyspace(create)
        | Self::Passing(Passing {
            create,
            created: None,
            ..
        })) = self
        else {
            return false;
        };
        let wanted = match create.replicas {
            0 => REPLICAS_DEFAULT,
            named => named,
        };
        matches!(
            answer_of::<KeyspaceCreate>(output),
            Some(KeyspaceCreated::Refused(KeyspaceRefusal::BadReplicaCount { max })) if max < wanted
        )
    }

    /// Judges an answer that is not a refusal. After a refusal, the request is repeated.
    pub(crate) fn judge(&self, output: &[u8]) -> Verdict {
        match self {
            Self::Bootstrap(node) => match answer_of::<Bootstrap>(output) {
                Some(BootstrapAnswer::Formed | BootstrapAnswer::SameAttempt) => Verdict::Done,
                other => Verdict::Wrong(format!("node {node} answers the genesis with {other:?}")),
            },
            Self::Set(..) => match answer_of::<SettingsRequest>(output) {
                Some(Ok(_)) => Verdict::Done,
                Some(Err(ChangeRefusal::RulesNeeded)) => Verdict::Again,
                other => Verdict::Wrong(format!("{self:?} is answered with {other:?}")),
            },
            Self::Keyspace(create) => match answer_of::<KeyspaceCreate>(output) {
                Some(KeyspaceCreated::Created(keyspace) | KeyspaceCreated::Existed(keyspace)) => {
                    Verdict::Made(Made {
                        asked: create.clone(),
                        groups: keyspace.groups,
                    })
                }
                Some(TOO_FEW_ANSWER) => Verdict::Again,
                // Another operator has altered it since the first attempt, whose answer was lost.
                Some(KeyspaceCreated::Refused(KeyspaceRefusal::Exists)) => {
                    Verdict::Then(Self::Doubted(create.clone()))
                }
                // The leader's node cannot create the machine of this keyspace.
                Some(KeyspaceCreated::Refused(_)) if create.machine == MISTAKEN => {
                    Verdict::Then(Self::Doubted(create.clone()))
                }
                other => Verdict::Wrong(format!("keyspace {} is answered {other:?}", create.name)),
            },
            Self::Doubted(create) => judge_list(create, output),
            // Versions are raised step by step, and the raise waits for nodes that are away.
            Self::Raise(raise) => match answer_of::<UpgradeRequest>(output) {
                Some(versions) if is_in_force(raise, &versions) => Verdict::Done,
                Some(_) => Verdict::Again,
                None => Verdict::Wrong("an answer about versions cannot be read".to_owned()),
            },
            Self::Replace(replace) => match answer_of::<ReplicaReplace>(output) {
                Some(Replacement::Done { .. }) => Verdict::Done,
                // From now on it is about this replica, and not about the one that takes its place.
                Some(Replacement::UnderWay { old, .. }) if replace.replica.is_none() => {
                    let replica = Some(old);
                    Verdict::Then(Self::Replace(ReplicaReplace {
                        replica,
                        ..*replace
                    }))
                }
                Some(Replacement::UnderWay { .. }) => Verdict::Again,
                Some(Replacement::Refused(refusal)) => judge_refusal(refusal),
                other => Verdict::Wrong(format!("a replacement is answered {other:?}")),
            },
            Self::Examine(_, node) => judge_health(*node, output),
            Self::Moving(moving) => match moving.after(output) {
                Ok(next) => next.map_or(Verdict::Done, |it| Verdict::Then(Self::Moving(it))),
                Err(what) => Verdict::Wrong(what),
            },
            Self::Limiting(limiting) => match limiting.after(output) {
                Ok(next) => next.map_or(Verdict::Done, |it| Verdict::Then(Self::Limiting(it))),
                Err(what) => Verdict::Wrong(what),
            },
            Self::Reshaping(reshaping) => match reshaping.after(output) {
                Ok(next) => next.map_or(Verdict::Done, |it| Verdict::Then(Self::Reshaping(it))),
                Err(what) => Verdict::Wrong(what),
            },
            Self::Passing(passing) => passing.judge(output),
        }
    }
}

impl Passing {
    fn deletion(&self) -> Option<KeyspaceDelete> {
        let name = self.create.name.clone();
        self.created.map(|created| KeyspaceDelete { name, created })
    }

    fn judge(&self, output: &[u8]) -> Verdict {
        let then = |created, left| {
            let create = self.create.clone();
            Verdict::Then(Errand::Passing(Self {
                create,
                created,
                left,
            }))
        };
        if self.created.is_none() {
            return match answer_of::<KeyspaceCreate>(output) {
                Some(KeyspaceCreated::Created(it) | KeyspaceCreated::Existed(it)) => {
                    then(Some(it.created), self.left)
                }
                Some(TOO_FEW_ANSWER) => Verdict::Again,
                other => Verdict::Wrong(format!("a passing keyspace is answered {other:?}")),
            };
        }
        match answer_of::<KeyspaceDelete>(output) {
            Some(KeyspaceDeleted::Deleted(_) | KeyspaceDeleted::Gone) if self.left > 1 => {
                then(None, self.left - 1)
            }
            Some(KeyspaceDeleted::Deleted(_) | KeyspaceDeleted::Gone) => Verdict::Done,
            // The rules are raised later in the run.
            Some(KeyspaceDeleted::RulesNeeded(_)) => Verdict::Again,
            None => Verdict::Wrong("an answer about a deletion cannot be read".to_owned()),
        }
    }
}

fn judge_list(asked: &KeyspaceCreate, output: &[u8]) -> Verdict {
    let Some(list) = answer_of::<KeyspaceListRequest>(output) else {
        return Verdict::Wrong("a list of keyspaces cannot be read".to_owned());
    };
    let found = list.keyspaces.into_iter().find(|it| it.name == asked.name);
    found.map_or(Verdict::Done, |keyspace| {
        Verdict::Made(Made {
            asked: asked.clone(),
            groups: keyspace.groups,
        })
    })
}

/// Group 0 comes first, as the manual says.
fn judge_health(node: NodeId, output: &[u8]) -> Verdict {
    let Some(status) = answer_of::<StatusRequest>(output) else {
        return Verdict::Wrong("the status of a node cannot be read".to_owned());
    };
    let reasons = status.health.iter();
    let lost = reasons.filter(|it| it.code == Code::LostReplica.number());
    let first = lost.filter_map(|it| it.group).min();
    first.map_or(Verdict::Done, |group| {
        Verdict::Then(Errand::Replace(ReplicaReplace {
            group,
            node,
            replica: None,
            intent: Intent::Begin,
        }))
    })
}

fn judge_refusal(refusal: ReplaceRefusal) -> Verdict {
    match refusal {
        ReplaceRefusal::QuorumLost { .. } | ReplaceRefusal::ChangeUnderWay => Verdict::Again,
        ReplaceRefusal::NoReplica
        | ReplaceRefusal::RulesNeeded(_)
        | ReplaceRefusal::TooManyMembers => Verdict::Done,
    }
}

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
