//! Operators create, restore, delete and list keyspaces. The leader of group 0 checks a request, and the machine of
//! group 0 (`src/engine/admin/creation.rs`) decides it.

use crate::shard::links::seams::Seams;
use crate::shard::requests::requester::Requester;
use crate::shard::shard::Shard;
use margay_machine::Settings;
use margay_types::{Ballot, Rules};
use margay_wire::admin::backup::{KeyspaceRestore, KeyspaceRestored, RestorePlace};
use margay_wire::admin::placement::{KeyspacePlace, KeyspacePlaceSpread};
use margay_wire::admin::system::{
    BirthSettings, Creations, Directory, KeyspaceFound, KeyspaceFoundSpread, SystemQuery,
};
use margay_wire::admin::{
    Intent, KeyspaceCreate, KeyspaceCreateSpread, KeyspaceCreated, KeyspaceDelete, KeyspaceDeleted,
    KeyspaceDetails, KeyspaceDetailsRequest, KeyspaceList, KeyspaceListRequest, KeyspaceRefusal,
    Spread, SpreadCreated,
};
use margay_wire::refusal::Refusal;

/// How a keyspace is created.
enum Creating {
    /// On the nodes that this leader chose.
    Placed(KeyspacePlace),
    /// Under older rules: apply takes consecutive nodes.
    InRing(KeyspaceFound),
}

impl<S: Seams> Shard<S> {
    /// Proposes the creation of a keyspace to group 0. The answer is sent when the entry is applied.
    pub(crate) fn on_keyspace_create(
        &mut self,
        to: Requester,
        asked: KeyspaceCreate,
    ) -> Result<(), Refusal> {
        match self.plan_creation(asked)? {
            Ok(Creating::Placed(place)) => self.propose_to_system(Some(to), &place),
            Ok(Creating::InRing(found)) if self.rules() == Rules::FIRST => {
                self.propose_to_system(Some(to), &found.asked)
            }
            Ok(Creating::InRing(found)) => self.propose_to_system(Some(to), &found),
            Err(refusal) => {
                self.send_answer::<KeyspaceCreate>(to, &KeyspaceCreated::Refused(refusal))
            }
        }
    }

    /// The same for a keyspace whose keys are spread. Under older rules, the machine of group 0 does not know this
    /// command.
    pub(crate) fn on_keyspace_create_spread(
        &mut self,
        to: Requester,
        KeyspaceCreateSpread { asked, spread }: KeyspaceCreateSpread,
    ) -> Result<(), Refusal> {
        let Spread::Even = spread;
        self.demand_system_leader()?;
        let answer = if self.rules() < Rules::SLOTS {
            SpreadCreated::RulesNeeded(Rules::SLOTS)
        } else {
            match self.plan_creation(asked)? {
                Ok(Creating::Placed(place)) => {
                    return self.propose_to_system(Some(to), &KeyspacePlaceSpread(place));
                }
                Ok(Creating::InRing(found)) => {
                    return self.propose_to_system(Some(to), &KeyspaceFoundSpread(found));
                }
                Err(refusal) => SpreadCreated::Answered(KeyspaceCreated::Refused(refusal)),
            }
        };
        self.send_answer::<KeyspaceCreateSpread>(to, &answer)
    }

    /// Proposes a keyspace whose groups wait for the states of a backup, unless it is there already.
    pub(crate) fn on_keyspace_restore(
        &mut self,
        to: Requester,
        restore: KeyspaceRestore,
    ) -> Result<(), Refusal> {
        self.demand_system_leader()?;
        if restore.states.len() != restore.asked.groups as usize {
            return Err(Refusal::BadRequest);
        }
        let refused = |refusal| KeyspaceRestored::Answered(KeyspaceCreated::Refused(refusal));
        let answer = match (
            self.ask_system(&restore)?,
            self.restored_settings(&restore.asked),
        ) {
            _ if self.rules() < Rules::RESTORING => KeyspaceRestored::RulesNeeded(Rules::RESTORING),
            (Some(answer), _) => answer,
            (None, Err(refusal)) => refused(refusal),
            (None, Ok(_)) if restore.intent != Intent::Begin => KeyspaceRestored::Possible,
            (None, Ok(settings)) => {
                let asked = restore.asked.clone();
                match self.place_keyspace(KeyspaceFound { asked, settings })? {
                    Ok(place) => {
                        return self
                            .propose_to_system(Some(to), &RestorePlace::new(place, restore));
                    }
                    Err(refusal) => refused(refusal),
                }
            }
        };
        self.send_answer::<KeyspaceRestore>(to, &answer)
    }

    /// The settings of a restored keyspace. It has the version of its backup, which must not be ahead of the cluster.
    fn restored_settings(&self, asked: &KeyspaceCreate) -> Result<Vec<u8>, KeyspaceRefusal> {
        let (registry, unknown) = (&self.context.registry, |_| KeyspaceRefusal::UnknownMachine);
        let (oldest, newest) = registry.versions(&asked.machine).map_err(unknown)?;
        let newest = self.context.versions.of(&asked.machine).unwrap_or(newest);
        if !(oldest..=newest).contains(&asked.machine_version) {
            return Err(KeyspaceRefusal::UnknownMachine);
        }
        let wanted = (self.rules(), asked.machine_version);
        let settings = registry.first_settings(&asked.machine, &asked.options, wanted);
        settings
            .map_err(unknown)?
            .ok_or(KeyspaceRefusal::BadOptions)
    }

    /// Proposes the deletion of a keyspace to group 0. The answer is sent when the entry is applied.
    pub(crate) fn on_keyspace_delete(
        &mut self,
        to: Requester,
        asked: KeyspaceDelete,
    ) -> Result<(), Refusal> {
        self.demand_system_leader()?;
        if self.rules() >= Rules::HEALING {
            return self.propose_to_system(Some(to), &asked);
        }
        let needed = KeyspaceDeleted::RulesNeeded(Rules::HEALING);
        self.send_answer::<KeyspaceDelete>(to, &needed)
    }

    /// The command for a new keyspace. Refuses if the nodes cannot hold its groups, or if a different keyspace has the
    /// same name.
    fn plan_creation(
        &mut self,
        asked: KeyspaceCreate,
    ) -> Result<Result<Creating, KeyspaceRefusal>, Refusal> {
        let settings = match self.settings_of(&asked) {
            Ok(settings) => settings,
            Err(refusal) => return Ok(Err(refusal)),
        };
        self.demand_system_leader()?;
        // Its kept commands would be refused.
        let version = Settings::decode(&settings).map_or(1, |it| it.machine_version);
        if self.rules() < Rules::KEEPING && self.context.registry.keeps(&asked.machine, version) {
            return Ok(Err(KeyspaceRefusal::UnknownMachine));
        }
        if self.find_other_replicas(&asked)? {
            return Ok(Err(KeyspaceRefusal::Exists));
        }
        let known = self.options_of_keyspace(&asked.name)?;
        // Under the first rules, the machine does not compare the options if the keyspace exists already.
        if self.rules() == Rules::FIRST && known.as_ref().is_some_and(|it| *it != asked.options) {
            return Ok(Err(KeyspaceRefusal::Exists));
        }
        let found = KeyspaceFound { asked, settings };
        if self.rules() >= Rules::MEMBERS {
            return Ok(match known {
                Some(_) => Ok(Creating::Placed(KeyspacePlace::new(
                    found,
                    Ballot::default(),
                ))),
                None => self.place_keyspace(found)?.map(Creating::Placed),
            });
        }
        let log = &self.context.log;
        // The groups of a keyspace are spread over the shards evenly.
        let room = (log.groups_max() - log.group_count()) * usize::from(self.facts.shard_count);
        let max = u32::try_from(room).unwrap_or(u32::MAX);
        let checked = match known {
            Some(_) => Ok(()),
            None if found.asked.groups > max => Err(KeyspaceRefusal::BadGroupCount { max }),
            None => self.check_ring(&found.asked)?,
        };
        Ok(checked.map(|()| Creating::InRing(found)))
    }

    /// The settings for the groups of a new keyspace: the requested version or else the one that groups of this machine
    /// have, and the options with their defaults.
    fn settings_of(&self, asked: &KeyspaceCreate) -> Result<Vec<u8>, KeyspaceRefusal> {
        let unknown = |_| KeyspaceRefusal::UnknownMachine;
        let (oldest, newest) = self
            .context
            .registry
            .versions(&asked.machine)
            .map_err(unknown)?;
        let in_force = self.context.versions.of(&asked.machine);
        // Other nodes may have an older binary. A caller that has checked them names a version that all have.
        let is_safe = self.context.registry.can_begin_with(&asked.machine, oldest);
        let first = if is_safe { oldest } else { newest };
        // Clients send 1 if no version was named.
        let version = match asked.machine_version {
            0 | 1 => in_force.unwrap_or(first),
            named => named,
        };
        let is_known = (oldest..=in_force.unwrap_or(newest)).contains(&version);
        if !is_known
            || !self
                .context
                .registry
                .can_begin_with(&asked.machine, version)
        {
            return Err(KeyspaceRefusal::UnknownMachine);
        }
        let settings_of = |version| {
            let wanted = (self.rules(), version);
            let settings =
                self.context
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

    /// Does a keyspace of this name exist whose groups have a different number of members than requested?
    fn find_other_replicas(&mut self, asked: &KeyspaceCreate) -> Result<bool, Refusal> {
        let directory = self.ask_system(&Directory)?;
        let mut keyspaces = directory.keyspaces.iter();
        let known = keyspaces.find(|known| known.name == asked.name);
        let first = known.and_then(|known| known.groups.first());
        let Some(first) = first.copied().filter(|_| asked.replicas != 0) else {
            return Ok(false);
        };
        if self.rules() >= Rules::MEMBERS {
            return Ok(self.wanted_replicas(first)? != Some(asked.replicas));
        }
        let group = directory.groups.iter().find(|group| group.group == first);
        Ok(group.is_some_and(|group| group.members.len() != usize::from(asked.replicas)))
    }

    /// All keyspaces. Only the leader answers, so that the list contains a keyspace that was just created.
    pub(crate) fn keyspaces(
        &mut self,
        asked: KeyspaceListRequest,
    ) -> Result<KeyspaceList, Refusal> {
        self.demand_system_leader()?;
        let mut list = self.ask_system(&KeyspaceListAsked(asked))?;
        for keyspace in &mut list.keyspaces {
            let in_force = self.context.versions.of(&keyspace.machine);
            keyspace.machine_version = keyspace.machine_version.max(in_force.unwrap_or(0));
        }
        Ok(list)
    }

    /// One keyspace, with the options that its groups were created with.
    pub(crate) fn keyspace_details(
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
}

/// The query for the list of keyspaces. It gives the operator's request type to the machine of group 0.
#[derive(serde::Serialize, serde::Deserialize)]
struct KeyspaceListAsked(KeyspaceListRequest);

impl SystemQuery for KeyspaceListAsked {
    const OPERATION: margay_types::OperationId = margay_types::OperationId::new(3);
    type Output = KeyspaceList;
}
