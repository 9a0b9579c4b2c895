//! Requests from operators, and requests from clients about the cluster. The shard that receives a request answers it.

use crate::limits::NOT_READY_RETRY_MS;
use crate::shard::links::outbox::Outbox;
use crate::shard::links::question::Question;
use crate::shard::links::seams::Seams;
use crate::shard::requests::requester::{Purpose, Requester};
use crate::shard::shard::Shard;
use margay_machine::{CommandHeader, Settings};
use margay_raft::EntryKind;
use margay_types::{GroupId, NodeId, Rules};
use margay_wire::admin::system::{
    BirthSettings, Creations, Directory, DirectoryAnswer, KeyspaceFound, KeyspaceFoundSpread,
    SpreadKeyspaces, SystemCommand, SystemQuery,
};
use margay_wire::admin::{
    Chain, ChainLink, ClusterMap, Formation, KeyspaceCreate, KeyspaceCreateSpread, KeyspaceCreated,
    KeyspaceDelete, KeyspaceDeleted, KeyspaceDetails, KeyspaceDetailsRequest, KeyspaceList,
    KeyspaceListRequest, KeyspaceRefusal, LeaderHint, Map, MapFields, MapGroup, NodeInfo,
    OperatorRequest, Request, Spread, SpreadCreated, write_answer,
};
use margay_wire::client::{OUTPUT_BYTES_MAX, ResponseHead, write_done};
use margay_wire::refusal::Refusal;
use std::collections::BTreeMap;

impl<S: Seams> Shard<S> {
    /// A frame from an operator, or a client's request for the map.
    pub(crate) fn on_operator_frame(
        &mut self,
        to: Requester,
        request: OperatorRequest,
    ) -> Result<(), Refusal> {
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
            OperatorRequest::Chain(asked) => {
                self.answer_with(to, asked, |shard, asked| shard.chain(asked.group))
            }
            OperatorRequest::KeyspaceDelete(asked) => self.on_keyspace_delete(to, asked),
            OperatorRequest::Map(fields) => self.on_map(to, fields),
            OperatorRequest::Upgrade(asked) => self.on_upgrade(to, &asked),
            OperatorRequest::ReplicaReplace(asked) => {
                self.answer_with(to, asked, |shard, asked| {
                    let (hosted, means) = shard.enter(asked.group)?;
                    hosted.replace(means, &asked)
                })
            }
            OperatorRequest::GroupSkip(asked) => self.answer_with(to, asked, |shard, asked| {
                let (hosted, means) = shard.enter(asked.group)?;
                hosted.skip(means, &asked)
            }),
            OperatorRequest::NodeReplace(asked) => self.on_node_replace(to, asked),
            OperatorRequest::ReplicaRecover(asked) => {
                self.answer_with(to, asked, Self::recover_replica)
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
        self.means.send_client(to.connection, &bytes);
        Ok(())
    }

    pub(crate) fn formation(&self) -> Formation {
        let manifest = &self.manifest;
        if manifest.cluster.is_zero() {
            return Formation::Blank;
        }
        Formation::Member {
            cluster: manifest.cluster,
            name: manifest.cluster_name.clone(),
            node: manifest.node,
        }
    }

    fn node_info(&self) -> NodeInfo {
        NodeInfo {
            version: self.facts.version.clone(),
            incarnation: self.facts.incarnation,
            life: self.facts.life,
            formation: self.formation(),
            address: self.facts.address.clone(),
            shards: self.facts.shard_count,
            shard_ports: self.facts.shard_ports.clone(),
        }
    }

    /// Proposes the creation of a keyspace to group 0. The answer is sent when the entry is applied.
    fn on_keyspace_create(&mut self, to: Requester, asked: KeyspaceCreate) -> Result<(), Refusal> {
        let settings = match self.settings_of_new(&asked)? {
            Ok(settings) => settings,
            Err(refusal) => {
                let refused = KeyspaceCreated::Refused(refusal);
                return self.send_answer::<KeyspaceCreate>(to, &refused);
            }
        };
        if self.rules() == Rules::FIRST {
            return self.propose_to_system(Some(to), &asked);
        }
        self.propose_to_system(Some(to), &KeyspaceFound { asked, settings })
    }

    /// The same for a keyspace whose keys are spread. Under older rules, the machine of group 0 does not know this
    /// command.
    fn on_keyspace_create_spread(
        &mut self,
        to: Requester,
        KeyspaceCreateSpread { asked, spread }: KeyspaceCreateSpread,
    ) -> Result<(), Refusal> {
        let Spread::Even = spread;
        self.demand_system_leader()?;
        let answer = if self.rules() < Rules::SLOTS {
            SpreadCreated::RulesNeeded(Rules::SLOTS)
        } else {
            match self.settings_of_new(&asked)? {
                Ok(settings) => {
                    let found = KeyspaceFoundSpread(KeyspaceFound { asked, settings });
                    return self.propose_to_system(Some(to), &found);
                }
                Err(refusal) => SpreadCreated::Answered(KeyspaceCreated::Refused(refusal)),
            }
        };
        self.send_answer::<KeyspaceCreateSpread>(to, &answer)
    }

    /// Proposes the deletion of a keyspace to group 0. The answer is sent when the entry is applied.
    fn on_keyspace_delete(&mut self, to: Requester, asked: KeyspaceDelete) -> Result<(), Refusal> {
        self.demand_system_leader()?;
        if self.rules() >= Rules::HEALING {
            return self.propose_to_system(Some(to), &asked);
        }
        let needed = KeyspaceDeleted::RulesNeeded(Rules::HEALING);
        self.send_answer::<KeyspaceDelete>(to, &needed)
    }

    /// The settings for the groups of a new keyspace. Refuses if there is no room for the groups, or if a different
    /// keyspace has the same name.
    fn settings_of_new(
        &mut self,
        asked: &KeyspaceCreate,
    ) -> Result<Result<Vec<u8>, KeyspaceRefusal>, Refusal> {
        let settings = match self.settings_of(asked) {
            Ok(settings) => settings,
            Err(refusal) => return Ok(Err(refusal)),
        };
        let log = &self.means.log;
        // The groups of a keyspace are spread over the shards evenly.
        let room = (log.groups_max() - log.group_count()) * usize::from(self.facts.shard_count);
        let max = u32::try_from(room).unwrap_or(u32::MAX);
        if self.find_other_replicas(asked)? {
            return Ok(Err(KeyspaceRefusal::Exists));
        }
        let known = self.options_of_keyspace(&asked.name)?;
        if known.is_none() && asked.groups > max {
            return Ok(Err(KeyspaceRefusal::BadGroupCount { max }));
        }
        // Under the first rules, the machine does not compare the options if the keyspace exists already.
        if self.rules() == Rules::FIRST && known.is_some_and(|known| known != asked.options) {
            return Ok(Err(KeyspaceRefusal::Exists));
        }
        Ok(Ok(settings))
    }

    /// The settings for the groups of a new keyspace: the requested version or else the one that groups of this machine
    /// have, and the options with their defaults.
    fn settings_of(&self, asked: &KeyspaceCreate) -> Result<Vec<u8>, KeyspaceRefusal> {
        let unknown = |_| KeyspaceRefusal::UnknownMachine;
        let (oldest, newest) = self.registry.versions(&asked.machine).map_err(unknown)?;
        let in_force = self.means.versions.of(&asked.machine);
        // Other nodes may have an older binary. Who asks can look, and then names the version that all have.
        let is_safe = self.registry.can_begin_with(&asked.machine, oldest);
        let first = if is_safe { oldest } else { newest };
        // Clients send 1 if no version was named.
        let version = match asked.machine_version {
            0 | 1 => in_force.unwrap_or(first),
            named => named,
        };
        let is_known = (oldest..=in_force.unwrap_or(newest)).contains(&version);
        if !is_known || !self.registry.can_begin_with(&asked.machine, version) {
            return Err(KeyspaceRefusal::UnknownMachine);
        }
        let settings_of = |version| {
            let wanted = (self.rules(), version);
            let settings = self
                .registry
                .first_settings(&asked.machine, &asked.options, wanted);
            settings.map_err(unknown)
        };
        let settings = match settings_of(version)? {
            // Only a newer version may have these options.
            None if asked.machine_version <= 1 && in_force.is_none() => settings_of(newest)?,
            settings => settings,
        };
        settings.ok_or(KeyspaceRefusal::BadOptions)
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
        let (hosted, means) = self.enter_system()?;
        if C::IS_UPKEEP {
            hosted.admit_with_reserve(means, payload.len())?;
        } else {
            hosted.admit(means, payload.len())?;
        }
        let index = hosted.append(means, EntryKind::CommandPlain, &payload)?;
        let reign = hosted.reign.as_mut().expect("a replica that appends leads");
        if let Some(to) = to {
            reign.waiters.push(index, to, payload.len(), means.now_ns);
        }
        Ok(())
    }

    /// Checks that this replica leads group 0 and has applied everything that was committed before its term.
    pub(crate) fn demand_system_leader(&mut self) -> Result<(), Refusal> {
        let (hosted, _) = self.enter_system()?;
        hosted.check_serving()?;
        if hosted.has_applied_own_term() {
            return Ok(());
        }
        Err(Refusal::NotReady {
            retry_after_ms: NOT_READY_RETRY_MS,
        })
    }

    /// Does a keyspace of this name exist whose groups have a different number of members than requested?
    fn find_other_replicas(&mut self, asked: &KeyspaceCreate) -> Result<bool, Refusal> {
        let directory = self.ask_system(&Directory)?;
        let mut keyspaces = directory.keyspaces.iter();
        let known = keyspaces.find(|known| known.name == asked.name);
        let first = known.and_then(|known| known.groups.first());
        let mut groups = directory.groups.iter();
        let group = first.and_then(|first| groups.find(|group| group.group == *first));
        let is_other = |members: usize| members != usize::from(asked.replicas);
        Ok(asked.replicas != 0 && group.is_some_and(|group| is_other(group.members.len())))
    }

    /// All keyspaces. Only the leader answers, so that the list contains a keyspace that was just created.
    fn keyspaces(&mut self, asked: KeyspaceListRequest) -> Result<KeyspaceList, Refusal> {
        self.demand_system_leader()?;
        let mut list = self.ask_system(&KeyspaceListAsked(asked))?;
        for keyspace in &mut list.keyspaces {
            let in_force = self.means.versions.of(&keyspace.machine);
            keyspace.machine_version = keyspace.machine_version.max(in_force.unwrap_or(0));
        }
        Ok(list)
    }

    /// One keyspace, with the options that its groups were created with.
    fn keyspace_details(
        &mut self,
        asked: &KeyspaceDetailsRequest,
    ) -> Result<Option<KeyspaceDetails>, Refusal> {
        let name = &asked.name;
        let list = self.keyspaces(KeyspaceListRequest)?;
        let Some(keyspace) = list.keyspaces.into_iter().find(|it| it.name == *name) else {
            return Ok(None);
        };
        let born = BirthSettings {
            keyspace: name.clone(),
        };
        let born = self.ask_system(&born)?;
        let born = born.as_deref().and_then(Settings::decode);
        let (options, options_version) = match born {
            Some(born) => (born.options.to_vec(), born.machine_version),
            None => (self.options_of_keyspace(name)?.unwrap_or_default(), 1),
        };
        Ok(Some(KeyspaceDetails {
            keyspace,
            options,
            options_version,
        }))
    }

    /// The options that a keyspace was created with under the first rules. `None` if it does not exist.
    fn options_of_keyspace(&mut self, name: &str) -> Result<Option<Vec<u8>>, Refusal> {
        let directory = self.ask_system(&Directory)?;
        let mut keyspaces = directory.keyspaces.iter();
        let Some(known) = keyspaces.find(|known| known.name == name) else {
            return Ok(None);
        };
        let above = known.created.previous();
        let list = self.ask_system(&Creations { above })?;
        let mut creations = list.creations.into_iter();
        let first = creations.find(|creation| creation.keyspace == name);
        Ok(first.map(|first| first.options))
    }

    /// Sends a query to this node's replica of group 0. The answer reflects what this replica has applied.
    pub(crate) fn ask_system<Q: SystemQuery>(&mut self, query: &Q) -> Result<Q::Output, Refusal> {
        let mut payload = Vec::new();
        margay_wire::admin::encode(&mut payload, query).map_err(|_| Refusal::BadRequest)?;
        let (hosted, _) = self.enter_system()?;
        let mut output = Vec::new();
        hosted
            .host
            .answer(Q::OPERATION, &payload, None, &mut output)
            .map_err(|_| Refusal::StoppedMachine)?;
        margay_wire::admin::decode("answer of group 0", &output)
            .map_err(|_| Refusal::StoppedMachine)
    }

    fn chain(&mut self, group: GroupId) -> Result<Chain, Refusal> {
        let (hosted, _) = self.enter(group)?;
        let link = |(index, hash)| ChainLink { index, hash };
        Ok(Chain {
            applied: link((hosted.host.applied_index(), hosted.host.chain())),
            samples: hosted.host.chain_history().map(link).collect(),
        })
    }

    /// Starts to answer a request for the map. Group 0 knows the members; the leaders are known only by all shards
    /// together.
    fn on_map(&mut self, to: Requester, fields: MapFields) -> Result<(), Refusal> {
        let purpose = Purpose::Map(fields);
        let (hosted, means) = self.enter_system()?;
        hosted.confirm_map(means, Requester { purpose, ..to });
        Ok(())
    }

    /// Answers the requests for the map that are ready. The shards are asked only once for the leaders, for all
    /// requests.
    pub(crate) fn answer_maps(&mut self) {
        let due = std::mem::take(&mut self.means.maps_due);
        if !due.is_empty() {
            self.survey_for(due, Question::Leaders);
        }
    }

    /// Sends the same map to all requesters, each with the fields that it asked for.
    pub(crate) fn send_maps(&mut self, to: &[Requester], map: Map) -> Result<(), Refusal> {
        let mut map = ClusterMap::from(map);
        map.slots = self.ask_system(&SpreadKeyspaces)?;
        let mut by_fields: BTreeMap<MapFields, Vec<Requester>> = BTreeMap::new();
        for to in to {
            if let Purpose::Map(fields) = to.purpose {
                by_fields.entry(fields).or_default().push(*to);
            }
        }
        for (fields, to) in by_fields.into_iter().rev() {
            self.send_map(&to, &map, fields);
        }
        Ok(())
    }

    /// Sends the same bytes to all requesters.
    fn send_map(&mut self, to: &[Requester], map: &ClusterMap, fields: MapFields) {
        let (mut output, mut frame, head) = (Vec::new(), Vec::new(), ResponseHead::default());
        let is_encoded = map.encode(&mut output, fields).is_ok();
        let fits = is_encoded && output.len() <= OUTPUT_BYTES_MAX;
        for to in to {
            if !fits {
                self.means.refuse(*to, head, &Refusal::OutputTooLarge);
            } else if self.means.outbox.has_room(to.connection, output.len()) {
                frame.clear();
                write_done(&mut frame, to.request, head, &output);
                self.means.send_client(to.connection, &frame);
            } else {
                let retry_after_ms = NOT_READY_RETRY_MS;
                self.means
                    .refuse(*to, head, &Refusal::NotReady { retry_after_ms });
            }
        }
    }

    pub(crate) fn map(&mut self, leaders: &BTreeMap<GroupId, LeaderHint>) -> Result<Map, Refusal> {
        let directory: DirectoryAnswer = self.ask_system(&Directory)?;
        let version = self.enter_system()?.0.host.applied_index();
        let all_nodes: Vec<NodeId> = directory.nodes.iter().map(|node| node.node).collect();
        let system = MapGroup {
            group: GroupId::SYSTEM,
            incarnation: 0,
            members: all_nodes,
            leader: leaders.get(&GroupId::SYSTEM).copied(),
        };
        let others = directory.groups.into_iter().map(|known| MapGroup {
            group: known.group,
            incarnation: known.incarnation,
            members: known.members,
            leader: leaders.get(&known.group).copied(),
        });
        Ok(Map {
            cluster: self.manifest.cluster,
            version,
            nodes: directory.nodes,
            keyspaces: directory.keyspaces,
            groups: std::iter::once(system).chain(others).collect(),
        })
    }

    /// The leaders that this shard knows.
    pub(crate) fn leader_hints(&self) -> Vec<(GroupId, LeaderHint)> {
        let hints = self.groups.iter().filter_map(|(group, hosted)| {
            let term = hosted.replica.term();
            let hint = |node| (group, LeaderHint { node, term });
            hosted.leader_node().map(hint)
        });
        hints.collect()
    }
}

/// The query for the list of keyspaces. It gives the operator's request type to the machine of group 0.
#[derive(serde::Serialize, serde::Deserialize)]
struct KeyspaceListAsked(KeyspaceListRequest);

impl SystemQuery for KeyspaceListAsked {
    const OPERATION: margay_types::OperationId = margay_types::OperationId::new(3);
    type Output = KeyspaceList;
}
