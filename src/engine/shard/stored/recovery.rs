//! Turns what storage recovered into what a shard starts with: reads the checkpoint and the last log time of every
//! group.

use crate::limits::DEFERRED_BUILD_SHARE;
use crate::shard::stored::checkpoint_format::DecodedStream;
use crate::shard::stored::identity::Description;
use crate::storage::payload::CreatedRecord;
use crate::storage::recovery::{FoundCheckpoint, GroupStatus, LogDamage, Peers, RecoveredGroup};
use crate::storage::{Disk, Log, StorageError, memory_left_for_states, record};
use margay_machine::Outline;
use margay_raft::{Configuration, Position, Standing, TermRun};
use margay_types::{GroupId, Index, LogTime, ReplicaNumber, Stamp};
use std::collections::VecDeque;
use xxhash_rust::xxh3::Xxh3;

/// The creation, the members and the log time of a group are within the first chunks of its checkpoint.
const HEADER_CHUNKS: usize = 2;

/// Why a replica cannot start although storage found it intact.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ReplicaError {
    /// Its records cannot be read back.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// This version cannot decode its birth, its checkpoint or a change of its members. Run the version that wrote it.
    #[error("this version cannot read {what} of group {group}")]
    Unreadable {
        /// The affected group.
        group: GroupId,
        /// The part that cannot be read.
        what: &'static str,
    },
    /// Each chunk of its checkpoint is intact, but together they are not the checkpoint that the pointer names. Treat
    /// it as damage.
    #[error("the checkpoint of group {group} differs from what was written")]
    OtherCheckpoint {
        /// The affected group.
        group: GroupId,
    },
}

/// How much stops when a replica cannot start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FailureScope {
    /// Only the replica. The other replicas on this node do not depend on it.
    Replica,
    /// The start of the whole node.
    Start,
}

impl ReplicaError {
    /// A group that this binary cannot read stops alone, and so does a group with damaged records. There are two
    /// exceptions: a cluster of one node has no other copy of damaged data, and a disk that does not answer says
    /// nothing about a replica. Both need a decision of the operator.
    fn scope(&self, peers: Peers) -> FailureScope {
        match (self, peers) {
            (Self::Unreadable { .. }, Peers::Some | Peers::None)
            | (
                Self::OtherCheckpoint { .. }
                | Self::Storage(
                    StorageError::Record { .. }
                    | StorageError::Misplaced { .. }
                    | StorageError::Absent { .. },
                ),
                Peers::Some,
            ) => FailureScope::Replica,
            (Self::OtherCheckpoint { .. } | Self::Storage(_), Peers::Some | Peers::None) => {
                FailureScope::Start
            }
        }
    }
}

/// A replica as recovered from the log, ready to start.
#[derive(Debug)]
pub struct RecoveredReplica {
    pub(crate) group: GroupId,
    pub(crate) created: CreatedRecord,
    pub(crate) description: Description,
    pub(crate) raft: margay_raft::RecoveredState,
    /// The machine's host part of the checkpoint. `None` if the group has only its birth.
    pub(crate) host: Option<VecDeque<Vec<u8>>>,
    /// `host` has only the beginning of the checkpoint: there was no memory for the rest, or that is read later.
    pub(crate) is_truncated: bool,
    pub(crate) is_built_later: bool,
    pub(crate) checkpoint_bytes: u64,
    pub(crate) log_time_max: LogTime,
}

/// A replica that takes no part in its group until its damage is repaired or another binary runs.
#[derive(Clone, Debug)]
pub struct DamagedGroup {
    /// The affected group.
    pub group: GroupId,
    /// What it lost, for operators.
    pub reason: String,
    /// Is something lost? Otherwise another version can read it.
    pub is_lost: bool,
    /// Its number in the group, if it is known.
    pub replica: Option<ReplicaNumber>,
    /// For group 0: the genesis, if it can still be read.
    pub genesis: Option<Vec<u8>>,
    /// The entry of group 0 that created the group, and the group's stamp, if they can still be read.
    pub origin: Option<(Index, Stamp)>,
    /// Its group's members as it knew them last.
    pub(crate) members: Option<Configuration>,
    /// What its log says of it, whatever can be read of its state.
    pub(crate) logged: LoggedReplica,
    /// What a repair needs.
    pub(crate) damage: Option<Box<LogDamage>>,
}

/// What decides whether a damaged replica may be erased.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LoggedReplica {
    pub(crate) last: Position,
    pub(crate) recovery_number: u32,
    pub(crate) standing: Standing,
}

/// All replicas of a log, sorted by whether they can start.
#[derive(Default)]
pub struct RecoveredReplicas {
    /// Replicas that start.
    pub intact: Vec<RecoveredReplica>,
    /// Replicas that are only reported.
    pub damaged: Vec<DamagedGroup>,
}

impl RecoveredReplicas {
    /// Reads the replicas that storage recovered. The log's restart batch is already durable, and nothing was promised
    /// yet. A replica that cannot start is reported, and the others start.
    ///
    /// # Errors
    /// If the disk fails to return data that recovery found intact; or if data is damaged and there are no `peers` to
    /// repair it from.
    pub async fn read<D: Disk>(
        log: &Log<D>,
        mut groups: Vec<RecoveredGroup>,
        peers: Peers,
    ) -> Result<Self, ReplicaError> {
        let mut found = Self::default();
        // If not all states fit, a large one must not keep out many small ones.
        groups.sort_by_key(|it| it.checkpoint.as_ref().map(|it| it.pointer.stream_bytes));
        for mut group in groups {
            let mut is_lost = true;
            let reason = match &group.status {
                GroupStatus::Serves => match read_group(log, &group).await {
                    Ok(intact) => {
                        found.intact.push(intact);
                        continue;
                    }
                    Err(error) => match error.scope(peers) {
                        FailureScope::Replica => {
                            is_lost = !matches!(error, ReplicaError::Unreadable { .. });
                            error.to_string()
                        }
                        FailureScope::Start => return Err(error),
                    },
                },
                GroupStatus::Damaged { range, reason } => {
                    format!("entries {} to {}: {reason}", range.start(), range.end())
                }
            };
            let base = read_base(log, &group, ReadExtent::Full).await.ok();
            let members = base.as_ref().and_then(|base| {
                let known = (base.configuration.0, base.configuration.1.clone());
                let all = configurations_from(group.group, known, &group.configurations);
                all.ok()?.pop().map(|(_, members)| members)
            });
            let description = base.map(|base| base.description);
            found.damaged.push(DamagedGroup {
                group: group.group,
                reason,
                is_lost,
                replica: group.identity.map(|identity| identity.replica),
                origin: description.as_ref().map(Description::origin),
                // It names the nodes; without it the other groups here could not find their members.
                genesis: description
                    .filter(|_| group.group == GroupId::SYSTEM)
                    .map(|description| description.options().to_vec()),
                members,
                logged: LoggedReplica {
                    last: group.last,
                    recovery_number: group.identity.map_or(0, |it| it.recovery_number),
                    standing: group.hard_state.standing,
                },
                damage: group.damage.take(),
            });
        }
        found.intact.sort_by_key(|it| it.group);
        found.damaged.sort_by_key(|it| it.group);
        Ok(found)
    }
}

/// The state below all entries of a group that the log still has: its newest checkpoint, or its birth.
pub(crate) struct BaseState {
    pub(crate) created: CreatedRecord,
    pub(crate) description: Description,
    pub(crate) configuration: (Index, Configuration),
    /// The machine's host part. `None` for a birth.
    pub(crate) host: Option<VecDeque<Vec<u8>>>,
    is_truncated: bool,
    checkpoint_bytes: u64,
}

/// How much of a checkpoint is read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ReadExtent {
    Header,
    Full,
}

impl ReadExtent {
    /// Without group 0 a node can do nothing. A state that cannot fit has its own way to get a machine.
    fn of<D: Disk>(log: &Log<D>, found: &RecoveredGroup) -> Self {
        let bytes = found
            .checkpoint
            .as_ref()
            .map_or(0, |it| it.pointer.stream_bytes);
        let is_large = bytes > log.segment_bytes() / DEFERRED_BUILD_SHARE;
        let may_fit = memory_left_for_states(log.disk(), found.group) > bytes;
        match is_large && may_fit && found.group != GroupId::SYSTEM {
            true => Self::Header,
            false => Self::Full,
        }
    }
}

/// Reads a replica that storage found whole. The log is needed only to make the future.
pub(crate) fn read_group<D: Disk>(
    log: &Log<D>,
    found: &RecoveredGroup,
) -> impl Future<Output = Result<RecoveredReplica, ReplicaError>> + use<D> {
    let group = found.group;
    let checkpoint = found.checkpoint.as_ref().map(|it| it.pointer.at);
    let checkpoint = checkpoint.unwrap_or(Position::ZERO);
    let extent = ReadExtent::of(log, found);
    let base = read_base(log, found, extent);
    let last_entry = last_log_time(log, group, checkpoint.index, found.last.index);
    let changes = found.configurations.clone();
    let term_runs = found.term_runs.iter().map(|run| TermRun {
        first: run.first,
        term: run.term,
    });
    let raft = margay_raft::RecoveredState {
        hard_state: found.hard_state,
        floor: found.floor,
        term_runs: term_runs.collect(),
        last_index: found.last.index,
        commit_index: checkpoint.index,
        configurations: Vec::new(),
        memory: found.recollections.clone(),
    };
    async move {
        let base = base.await?;
        let configurations = configurations_from(group, base.configuration, &changes)?;
        let log_time_max = match last_entry.await? {
            LogTime::ZERO => base_log_time(base.host.as_ref()),
            time => time,
        };
        Ok(RecoveredReplica {
            group,
            created: base.created,
            description: base.description,
            raft: margay_raft::RecoveredState {
                configurations,
                ..raft
            },
            host: base.host,
            is_truncated: base.is_truncated,
            is_built_later: extent == ReadExtent::Header,
            checkpoint_bytes: base.checkpoint_bytes,
            log_time_max,
        })
    }
}

fn read_base<D: Disk>(
    log: &Log<D>,
    found: &RecoveredGroup,
    extent: ReadExtent,
) -> impl Future<Output = Result<BaseState, ReplicaError>> + use<D> {
    let (group, own) = (found.group, found.identity);
    let created = found.created.as_ref().map(|(created, _)| created.clone());
    let checkpoint = found.checkpoint.as_ref();
    let stream =
        checkpoint.map(|it| (read_stream(log, group, it, extent), it.pointer.stream_bytes));
    async move {
        let Some((stream, stream_bytes)) = stream else {
            return BaseState::of_creation(group, created);
        };
        let mut base = BaseState::of_checkpoint(group, stream.await?)?;
        base.is_truncated =
            std::mem::replace(&mut base.checkpoint_bytes, stream_bytes) < stream_bytes;
        // Another replica may have written the stream.
        if let Some(own) = own {
            base.created.incarnation = own.incarnation;
            base.created.replica = own.replica;
            base.created.recovery_number = own.recovery_number;
        }
        Ok(base.completed(created.as_ref()))
    }
}

impl BaseState {
    /// Decodes the stream of a checkpoint.
    pub(crate) fn of_checkpoint(
        group: GroupId,
        chunks: VecDeque<Vec<u8>>,
    ) -> Result<Self, ReplicaError> {
        let checkpoint_bytes = chunks.iter().map(|chunk| chunk.len() as u64).sum();
        let stream = DecodedStream::decode(chunks).ok_or(ReplicaError::Unreadable {
            group,
            what: "the checkpoint",
        })?;
        Ok(Self {
            created: stream.header.created,
            description: stream.header.description,
            configuration: stream.header.configuration,
            host: Some(stream.host),
            is_truncated: false,
            checkpoint_bytes,
        })
    }

    /// Adds the settings of the birth, which a checkpoint leaves out, if the log still has the birth. A new replica
    /// that is filled from the first entry begins with them.
    fn completed(self, created: Option<&CreatedRecord>) -> Self {
        let description = created.and_then(|created| Description::decode(&created.description));
        match (created, description) {
            (Some(created), Some(description)) if created.replica == self.created.replica => Self {
                created: created.clone(),
                description,
                ..self
            },
            (Some(_) | None, _) => self,
        }
    }

    /// Decodes a birth. Fails if there is none.
    pub(crate) fn of_creation(
        group: GroupId,
        created: Option<CreatedRecord>,
    ) -> Result<Self, ReplicaError> {
        let unreadable = ReplicaError::Unreadable {
            group,
            what: "the creation record",
        };
        let read = created.and_then(|created| {
            let description = Description::decode(&created.description)?;
            let configuration = (Index::ZERO, description.configuration()?);
            Some(Self {
                created,
                description,
                configuration,
                host: None,
                is_truncated: false,
                checkpoint_bytes: 0,
            })
        });
        read.ok_or(unreadable)
    }
}

/// The configuration in force at the base, and the later changes, oldest first.
fn configurations_from(
    group: GroupId,
    base: (Index, Configuration),
    changes: &[(Index, Vec<u8>)],
) -> Result<Vec<(Index, Configuration)>, ReplicaError> {
    let mut configurations = vec![base];
    for (index, payload) in changes {
        let configuration =
            Configuration::decode(payload).map_err(|_| ReplicaError::Unreadable {
                group,
                what: "a membership change",
            })?;
        if configurations.last().is_some_and(|(last, _)| last < index) {
            configurations.push((*index, configuration));
        }
    }
    Ok(configurations)
}

/// Reads a checkpoint. Of one that does not fit into the memory, only the opening is returned.
fn read_stream<D: Disk>(
    log: &Log<D>,
    group: GroupId,
    checkpoint: &FoundCheckpoint,
    extent: ReadExtent,
) -> impl Future<Output = Result<VecDeque<Vec<u8>>, ReplicaError>> + use<D> {
    let pointer = checkpoint.pointer;
    let at = (group, pointer.at.index);
    let stored = (0..pointer.chunks).map(|number| (number, checkpoint.chunk(number)));
    let stored = stored.map(|(number, location)| log.load_chunk_at(at, number, location));
    let (stored, disk): (Vec<_>, D) = (stored.collect(), log.disk().clone());
    async move {
        let (mut chunks, mut hash) = (VecDeque::new(), Xxh3::new());
        let is_wanted = extent == ReadExtent::Full
            && memory_left_for_states(&disk, group) > pointer.stream_bytes;
        for chunk in stored {
            if chunks.len() >= HEADER_CHUNKS
                && !(is_wanted && memory_left_for_states(&disk, group) > 0)
            {
                chunks.truncate(HEADER_CHUNKS);
                return Ok(chunks);
            }
            let chunk = chunk.await?;
            hash.update(&chunk);
            chunks.push_back(chunk);
        }
        if hash.digest128().to_le_bytes() != pointer.stream_hash {
            return Err(ReplicaError::OtherCheckpoint { group });
        }
        Ok(chunks)
    }
}

/// The log time of the last entry above the checkpoint, where a leader continues. Zero if there is none.
fn last_log_time<D: Disk>(
    log: &Log<D>,
    group: GroupId,
    checkpoint: Index,
    last: Index,
) -> impl Future<Output = Result<LogTime, ReplicaError>> + use<D> {
    let entry = (last > checkpoint).then(|| log.load(group, last, last, 1));
    async move {
        let Some(entry) = entry else {
            return Ok(LogTime::ZERO);
        };
        let loaded = entry.await?;
        let record = record::records(&loaded.bytes).next().and_then(Result::ok);
        Ok(record
            .and_then(|record| record.log_time())
            .unwrap_or(LogTime::ZERO))
    }
}

/// The log time of a checkpoint. A replica may lead although it cannot make a machine of that state, and its first
/// entry must not go back in time.
fn base_log_time(host: Option<&VecDeque<Vec<u8>>>) -> LogTime {
    let header: Vec<Vec<u8>> = host
        .into_iter()
        .flatten()
        .take(HEADER_CHUNKS)
        .cloned()
        .collect();
    Outline::read_log_time(&mut margay_machine::Stream::new(header.into_iter()))
        .unwrap_or(LogTime::ZERO)
}

#[cfg(test)]
mod tests {
    use super::*;

    const GROUP: GroupId = GroupId::new(3);

    /// The data of another version is intact, and that version can read it. So only the group waits for it.
    #[test]
    fn what_this_version_cannot_read_is_a_matter_of_its_group() {
        let unreadable = ReplicaError::Unreadable {
            group: GROUP,
            what: "the creation record",
        };
        for peers in [Peers::Some, Peers::None] {
            assert_eq!(unreadable.scope(peers), FailureScope::Replica);
        }
    }

    #[test]
    fn damage_ends_a_start_where_there_is_no_other_copy() {
        let absent = StorageError::Absent {
            group: GROUP,
            index: Index::new(7),
        };
        let other = ReplicaError::OtherCheckpoint { group: GROUP };
        for damage in [other, absent.into()] {
            assert_eq!(damage.scope(Peers::Some), FailureScope::Replica);
            assert_eq!(damage.scope(Peers::None), FailureScope::Start);
        }
    }

    #[test]
    fn a_disk_that_does_not_answer_says_nothing_about_a_replica() {
        let cause = std::io::Error::from_raw_os_error(libc::EMFILE);
        let failed = StorageError::io("read", "segment".as_ref(), cause);
        assert_eq!(
            ReplicaError::from(failed).scope(Peers::Some),
            FailureScope::Start
        );
    }
}
