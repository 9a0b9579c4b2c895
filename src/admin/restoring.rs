//! Creates keyspaces whose groups begin with states from a backup. Each group is told which one, and in which era it
//! opens. Group 0 does not follow how far they are: only they can know.

use super::creation::Keys;
use super::system::System;
use margay_machine::{Apply, Commit, Context, Host, Settings};
use margay_wire::admin::backup::{KeyspaceRestored, RestorePlace, Seed};
use margay_wire::admin::{KeyspaceCreated, KeyspaceRefusal};

impl Apply<RestorePlace> for System {
    type Output = KeyspaceRestored;
    const OUTPUT_BYTES_MAX: usize = 16 << 10;
    const SINCE: u32 = 9;

    fn apply(&mut self, commit: Commit<RestorePlace>, _: &mut Context<Self>) -> KeyspaceRestored {
        let RestorePlace {
            mut place, restore, ..
        } = commit.command;
        let refused = |refusal| KeyspaceRestored::Answered(KeyspaceCreated::Refused(refusal));
        let name = &place.found.asked.name;
        if let Some(known) = self.keyspaces.get(name) {
            let creations = known
                .groups
                .iter()
                .filter_map(|it| self.groups.get(&it.number()));
            return match restore.has_made(creations) {
                true => KeyspaceRestored::Answered(KeyspaceCreated::Existed(known.clone())),
                false => refused(KeyspaceRefusal::Exists),
            };
        }
        let Some(settings) = Settings::decode(&place.found.settings) else {
            return refused(KeyspaceRefusal::BadOptions);
        };
        let era = self.eras.next_of(name).max(restore.era);
        let era = era.saturating_add(Host::CLOSED_ERAS);
        place.found.settings = settings.encode_in_era(era);
        let keys = restore.spread.map_or(Keys::InFirstGroup, |_| Keys::Spread);
        let created = self.place((commit.index, commit.time), place, keys);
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
