//! Creates keyspaces that are restored from a backup, in the state machine of group 0 (the metadata group).
//!
//! A group hands out serial numbers, such as fencing tokens and the versions of keys. The high part of these numbers is
//! the *era*. A restored keyspace opens for clients in a later era, so that its numbers stay above the earlier ones.
//!
//! The request names the backed-up state of each group by its hash. That hash and the era form the group's *seed*, and
//! the group waits until it receives that state. A group without a named state begins empty. Group 0 does not track the
//! progress of a restore, because only the groups themselves know it.

use super::eras;
use super::keyspace_creation::KeyDistribution;
use super::system::System;
use margay_machine::{Answer, Apply, Commit, Context, Host, Settings, View, era_of};
use margay_wire::admin::backup::{KeyspaceRestore, KeyspaceRestored, RestorePlace, Seed};
use margay_wire::admin::{KeyspaceCreated, KeyspaceRefusal};

fn distribution_of(restore: &KeyspaceRestore) -> KeyDistribution {
    restore
        .spread
        .map_or(KeyDistribution::InFirstGroup, |_| KeyDistribution::Spread)
}

impl System {
    /// Returns the answer to a request whose keyspace name is taken, or `None` if the name is free.
    ///
    /// The answer `Existed` lets the request resume an earlier restore. It is given only if the existing keyspace was
    /// seeded with the same state hashes, opens in a late enough era, and distributes its keys as requested. If the
    /// request names a number of replicas, that must match too.
    fn answer_if_taken(&self, restore: &KeyspaceRestore) -> Option<KeyspaceRestored> {
        let asked = &restore.asked;
        let known = self.keyspaces.get(&asked.name)?;
        let creations = || {
            known
                .groups
                .iter()
                .filter_map(|it| self.groups.get(&it.number()))
        };
        let seeds = || creations().map(|it| Seed::of_options(&it.options));
        let states = seeds().map(|it| it.map(|seed| seed.state));
        let has_states = states.eq(restore.states.iter().copied());
        let Some(seed) = seeds().flatten().next().filter(|_| has_states) else {
            return Some(KeyspaceRestored::Answered(KeyspaceCreated::Refused(
                KeyspaceRefusal::Exists,
            )));
        };
        let replicas = creations().next().map_or(0, |it| it.members.len());
        let replicas = u16::try_from(replicas).unwrap_or(u16::MAX);
        let are_spread = distribution_of(restore).are_spread_over(asked.groups);
        Some(
            if seed.era < restore.era.saturating_add(Host::CLOSED_ERAS) {
                KeyspaceRestored::EarlierEra
            } else if self.slots.contains_key(&known.name) != are_spread {
                KeyspaceRestored::OtherKeys
            } else if asked.replicas != 0 && asked.replicas != replicas {
                KeyspaceRestored::OtherReplicas(replicas)
            } else {
                KeyspaceRestored::Answered(KeyspaceCreated::Existed(known.clone()))
            },
        )
    }

    /// Returns the era in which a restored keyspace opens for clients.
    ///
    /// Any other keyspace, existing or deleted, may be the original or an earlier restore of the same data. The era
    /// must therefore be above the eras of all of them.
    ///
    /// The exception is that keyspaces from one run of the restore command hold different data, and may share an era.
    /// `restore.beside` names one of them. Its first era is reused if that is high enough, ignoring all existing
    /// keyspaces with the same first era.
    ///
    /// The keyspace starts `CLOSED_ERAS` eras earlier, closed to clients, so that a forced recovery (which advances the
    /// era by one) does not open it. The closed eras may overlap with the eras of other keyspaces, because no client
    /// gets a fencing token in them.
    fn opening_era(&self, restore: &KeyspaceRestore) -> u32 {
        let own = self.eras.next_era_for(&restore.asked.name).max(restore.era);
        let least = own
            .saturating_add(Host::CLOSED_ERAS)
            .max(self.eras.next_era_for_any());
        let above_all_but = |spared: Option<u32>| {
            let living = self
                .keyspaces
                .iter()
                .map(|(name, it)| (self.first_era_of(name), it));
            let others = living.filter(|(first, _)| Some(*first) != spared);
            others
                .map(|(first, it)| eras::first_era_after(first, self.recovery_count_of(it)))
                .fold(least, u32::max)
        };
        let shared = restore.beside.as_ref().map(|name| self.first_era_of(name));
        shared
            .filter(|era| *era >= above_all_but(shared))
            .unwrap_or_else(|| above_all_but(None))
    }

    fn first_era_of(&self, name: &str) -> u32 {
        let settings = self
            .creation_settings
            .get(name)
            .and_then(|it| Settings::decode(&it.settings));
        settings.map_or(0, |it| it.era())
    }
}

impl Answer<KeyspaceRestore> for System {
    type Output<'a> = Option<KeyspaceRestored>;

    fn answer(&self, restore: KeyspaceRestore, _: &View) -> Option<KeyspaceRestored> {
        self.answer_if_taken(&restore)
    }
}

impl Apply<RestorePlace> for System {
    type Output = KeyspaceRestored;
    const OUTPUT_BYTES_MAX: usize = 16 << 10;
    const SINCE: u32 = 9;

    fn apply(
        &mut self,
        commit: Commit<RestorePlace>,
        context: &mut Context<Self>,
    ) -> KeyspaceRestored {
        let RestorePlace {
            mut place, restore, ..
        } = commit.command;
        let refused = |refusal| KeyspaceRestored::Answered(KeyspaceCreated::Refused(refusal));
        if let Some(answer) = self.answer_if_taken(&restore) {
            return answer;
        }
        let Some(settings) = Settings::decode(&place.found.settings) else {
            return refused(KeyspaceRefusal::BadOptions);
        };
        let era = self.opening_era(&restore);
        if era >= era_of(u64::MAX) {
            return KeyspaceRestored::NoEraLeft;
        }
        place.found.settings = settings.encode_in_era(era);
        let (keys, version) = (distribution_of(&restore), context.version());
        let created = self.create_with_members(commit.index, commit.time, place, keys, version);
        if let KeyspaceCreated::Created(keyspace) = &created {
            for (group, state) in keyspace.groups.iter().zip(restore.states) {
                if let (Some(state), Some(mut creation)) =
                    (state, self.groups.get(&group.number()).cloned())
                {
                    creation.options = Seed::new(state, era).to_options();
                    self.groups.insert(group.number(), creation);
                }
            }
        }
        KeyspaceRestored::Answered(created)
    }
}
