//! Creates keyspaces that are restored from a backup, in the state machine of group 0 (the metadata group). A keyspace
//! is a named set of Raft groups.
//!
//! A group hands out serial numbers, such as fencing tokens and the versions of keys. The high part of these numbers is
//! the *era*. A restored keyspace opens for clients in a later era, so that its numbers stay above the earlier ones.
//!
//! The request names the backed-up state of each group by its hash. That hash and the opening era form the group's
//! *seed*. The group waits until it receives the state with that hash. A group for which the request has no hash begins
//! empty. Group 0 does not track the progress of a restore, because only the groups themselves know it.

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
        let asked = &restore.request;
        let known = self.keyspaces.get(&asked.name)?;
        let creations = || {
            known
                .groups
                .iter()
                .filter_map(|it| self.groups.get(&it.number()))
        };
        let seeds = || creations().map(|it| Seed::of_options(&it.options));
        let states = seeds().map(|it| it.map(|seed| seed.state));
        let has_same_states = states.eq(restore.states.iter().copied());
        let Some(seed) = seeds().flatten().next().filter(|_| has_same_states) else {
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
    /// The era must be above the eras of all other keyspaces, existing or deleted. Any of them may be the original of
    /// the backup, or an earlier restore of it.
    ///
    /// There is one exception. The keyspaces that one run of the restore command creates hold different data, so they
    /// may share an era. `restore.beside` names such a keyspace. The new keyspace opens in the era in which that
    /// keyspace began, if that era is high enough. This check ignores all existing keyspaces that began in that era.
    ///
    /// Until it opens, the keyspace runs `CLOSED_ERAS` eras below the opening era. The gap is needed because a forced
    /// recovery after the loss of a quorum advances the era, and must not open the keyspace. The eras in the gap may
    /// overlap with those of other keyspaces, because no client gets a fencing token in them.
    fn opening_era(&self, restore: &KeyspaceRestore) -> u32 {
        let lowest_for_name = self
            .eras
            .next_era_for(&restore.request.name)
            .max(restore.era);
        let floor = lowest_for_name
            .saturating_add(Host::CLOSED_ERAS)
            .max(self.eras.next_era_for_any());
        let era_above_all_except = |ignored_era: Option<u32>| {
            let existing = self
                .keyspaces
                .iter()
                .map(|(name, it)| (self.first_era_of(name), it));
            let others = existing.filter(|(first, _)| Some(*first) != ignored_era);
            others
                .map(|(first, it)| eras::first_era_after(first, self.recovery_count_of(it)))
                .fold(floor, u32::max)
        };
        let shared_era = restore.beside.as_ref().map(|name| self.first_era_of(name));
        shared_era
            .filter(|era| *era >= era_above_all_except(shared_era))
            .unwrap_or_else(|| era_above_all_except(None))
    }

    /// Returns the era in the settings with which the keyspace `name` was created, or 0 if it has no such settings.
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
        self.answer_if_taken(&restore).or_else(|| {
            let was_used = self.eras.next_era_for(&restore.request.name) > 0;
            (restore.era == KeyspaceRestore::KEEPS_NUMBERS && was_used)
                .then_some(KeyspaceRestored::EarlierEra)
        })
    }
}

impl Apply<RestorePlace> for System {
    type Output = KeyspaceRestored;
    const OUTPUT_BYTES_MAX: usize = 16 << 10;
    const SINCE: u32 = 9;

    /// Creates the keyspace and gives its groups their seeds. In the command, `restore` is the operator's request, and
    /// `place` has the settings and the members that the leader chose.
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
