//! Replicas from an earlier life of the process. Each continues where it ended, or is refused by name.

use crate::shard::disk::recovery::{Base, RecoveredReplica};
use crate::shard::group::Hosted;
use crate::shard::links::seams::Seams;
use crate::shard::membership::identity::{Birth, Description, Identity};
use crate::shard::shard::Shard;
use crate::storage::payload::Created;
use margay_machine::{Host, HostError, Registry, Stream};
use margay_raft::Replica;
use margay_types::GroupId;
use std::collections::VecDeque;
use std::sync::Arc;

impl<S: Seams> Shard<S> {
    /// Adds a replica that recovery found on the disk.
    pub(crate) fn add_recovered(&mut self, found: RecoveredReplica) {
        let group = found.group;
        let is_first = found.description.is_first_member(found.created.replica);
        if is_first && found.description.created > self.membership.manifest.created_up_to {
            self.membership.births.on_interrupted(Birth {
                group,
                created: found.created,
                description: found.description,
            });
            return;
        }
        let machine = found.created.machine.clone();
        let birth = (&found.created, &found.description);
        let host = host_of(&self.means.registry, birth, found.host);
        // If this binary lacks what the group needs, it refuses only this group and serves the others. The replica
        // still stores entries and votes.
        let host =
            host.unwrap_or_else(|error| Host::refused(&machine, found.raft.commit_index, &error));
        let checkpoint = host.applied_index();
        let applied_configuration = found
            .raft
            .configurations
            .iter()
            .rfind(|(index, _)| *index <= checkpoint)
            .cloned()
            .unwrap_or_default();
        let number = found.created.replica;
        let options = Arc::clone(&self.raft_options);
        let replica = Replica::new(number, options, found.raft, self.seed_of(group));
        let identity = Identity {
            group,
            created: found.created,
            description: found.description,
        };
        let mut hosted = Hosted::new(
            identity,
            replica,
            host,
            applied_configuration,
            found.log_time_max,
        );
        hosted
            .checkpoints
            .on_restored(checkpoint, found.checkpoint_bytes);
        self.adopt(hosted);
    }

    /// Adds a replica to the shard, and starts its time and its upkeep.
    pub(super) fn adopt(&mut self, mut hosted: Hosted) {
        if let Some(stopped) = hosted.machine.host.stopped().cloned() {
            hosted.on_stopped(&mut self.means, stopped);
        }
        hosted.count_ticks_from(self.means.alarms.tick());
        if let Some(home) = hosted.home() {
            hosted.replica.prefer(home);
        }
        hosted.begin_healing(&mut self.means);
        hosted.set_alarm(&mut self.means);
        if hosted.replica.commit_index() > hosted.machine.host.applied_index() {
            hosted.touch(&mut self.means);
        }
        hosted.arrange_upkeep(&mut self.means);
        self.membership.origins.adopted.push(hosted.group());
        self.groups.insert(hosted.group(), Box::new(hosted));
    }

    /// A random seed that is different for each replica of a group.
    pub(super) fn seed_of(&self, group: GroupId) -> u64 {
        self.facts.seed ^ (u64::from(group.number()) << 32)
    }
}

/// Makes the host of a replica from its checkpoint, or else from its birth.
///
/// # Errors
/// If this binary cannot run the group.
fn host_of(
    registry: &Registry,
    (created, description): (&Created, &Description),
    checkpoint: Option<VecDeque<Vec<u8>>>,
) -> Result<Host, HostError> {
    match checkpoint {
        Some(pieces) => Host::restore_from(registry, &mut Stream::new(pieces.into_iter())),
        None => description.host_of(registry, created),
    }
}

/// Why this binary would refuse an undamaged group, if it would. Checks the stream of its checkpoint or, without one,
/// its birth.
#[must_use]
pub fn refusal_of(
    registry: &Registry,
    group: GroupId,
    created: Option<Created>,
    checkpoint: Option<VecDeque<Vec<u8>>>,
) -> Option<String> {
    let base = match checkpoint {
        Some(chunks) => Base::of_checkpoint(group, chunks),
        None => Base::of_birth(group, created),
    };
    let host = match base {
        Ok(base) => host_of(registry, (&base.created, &base.description), base.host),
        Err(error) => return Some(error.to_string()),
    };
    host.err().map(|error| error.to_string())
}
