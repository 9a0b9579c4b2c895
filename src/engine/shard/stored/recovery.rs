//! Reads the replicas of a shard from its log at startup.
//!
//! `storage::recovery` has already checked the log, and has found the records of each group. This module decodes those
//! records into the state that a replica starts with: its Raft state, its newest checkpoint, and its latest *log time*
//! (the replicated clock that entries carry). A replica that cannot start is normally reported as damaged, so that the
//! other replicas can still run.
//!
//! A checkpoint is stored as a *stream* of chunks. It has a header, followed by the *host part*: the encoded state
//! machine with its sessions and timers. The host part can be large, so it is not always read here.
//!
//! *Group 0* is the group that stores the cluster's metadata.

use crate::limits::DEFERRED_BUILD_DIVISOR;
use crate::shard::stored::checkpoint_format::DecodedStream;
use crate::shard::stored::identity::Description;
use crate::storage::payload::CreatedRecord;
use crate::storage::recovery::{FoundCheckpoint, GroupStatus, LogDamage, Peers, RecoveredGroup};
use crate::storage::{Disk, Log, StorageError, memory_left_for_group, record};
use margay_machine::Outline;
use margay_raft::{Configuration, Position, Standing, TermRun};
use margay_types::{GroupId, Index, LogTime, ReplicaNumber, Stamp};
use std::collections::VecDeque;
use xxhash_rust::xxh3::Xxh3;

/// The number of chunks at the start of a checkpoint that contain its creation record, its configuration and its log
/// time.
const HEADER_CHUNKS: usize = 2;

/// The reason why a replica cannot start, although `storage::recovery` found its records intact.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ReplicaError {
    /// The replica's records cannot be read from the disk.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// This version of Margay cannot decode the replica's creation record, its checkpoint or a membership change. Run
    /// the version that wrote the data.
    #[error("this version cannot read {what} of group {group}")]
    Unreadable {
        /// The affected group.
        group: GroupId,
        /// The part that cannot be read.
        what: &'static str,
    },
    /// Each chunk of the replica's checkpoint is intact, but the hash of all chunks differs from the hash that the log
    /// has recorded. This counts as damage.
    #[error("the checkpoint of group {group} differs from what was written")]
    CheckpointMismatch {
        /// The affected group.
        group: GroupId,
    },
}

/// What fails if a replica cannot start: only the replica, or the whole node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FailureScope {
    /// Only this replica is stopped. The other replicas on the node do not depend on it.
    Replica,
    /// The whole node fails to start.
    Node,
}

impl ReplicaError {
    /// Returns whether this error stops only the replica, or the whole node. `peers` says whether the cluster has other
    /// nodes.
    ///
    /// Normally only the replica stops. In two cases the node fails to start, and the operator must decide what to do:
    ///
    /// * Data is damaged, and the cluster has no other node that could have a copy.
    /// * The storage error does not prove that the replica is damaged. A failed disk operation is an example.
    fn scope(&self, peers: Peers) -> FailureScope {
        match (self, peers) {
            (Self::Unreadable { .. }, Peers::Some | Peers::None)
            | (
                Self::CheckpointMismatch { .. }
                | Self::Storage(
                    StorageError::Record { .. }
                    | StorageError::Misplaced { .. }
                    | StorageError::Absent { .. },
                ),
                Peers::Some,
            ) => FailureScope::Replica,
            (Self::CheckpointMismatch { .. } | Self::Storage(_), Peers::Some | Peers::None) => {
                FailureScope::Node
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
    /// The host part of the checkpoint, in chunks. `None` if the replica has no checkpoint, only its creation record.
    pub(crate) host: Option<VecDeque<Vec<u8>>>,
    /// Whether `host` has only its first chunks. Either the rest did not fit into memory, or `is_built_later` is set.
    pub(crate) is_truncated: bool,
    /// Whether a background task reads the rest of the checkpoint and builds the state machine after startup.
    pub(crate) is_built_later: bool,
    pub(crate) checkpoint_bytes: u64,
    pub(crate) log_time_max: LogTime,
}

/// A replica that takes no part in its group until its damage is repaired, or until a binary runs that can read it.
#[derive(Clone, Debug)]
pub struct DamagedGroup {
    /// The affected group.
    pub group: GroupId,
    /// A description of the problem, for operators.
    pub reason: String,
    /// Whether data is lost. `false` means that this version of Margay cannot decode the replica's data.
    pub is_lost: bool,
    /// The replica's number in its group, if it is known.
    pub replica: Option<ReplicaNumber>,
    /// The encoded *genesis*, the record that lists the first nodes of the cluster. It is set only for group 0 (the
    /// cluster's metadata group), and only if it can still be read.
    pub genesis: Option<Vec<u8>>,
    /// The index of the entry in group 0 that created this group, and this group's stamp. A *stamp* distinguishes
    /// groups that have had the same id. `None` if the group's description cannot be read.
    pub origin: Option<(Index, Stamp)>,
    /// The last Raft configuration that the replica knew, if it can be read.
    pub(crate) members: Option<Configuration>,
    /// The facts about the replica that the log provides even if the replica's checkpoint cannot be read.
    pub(crate) logged: LoggedReplica,
    /// The details of the damage, which a repair needs.
    pub(crate) damage: Option<Box<LogDamage>>,
}

/// The facts from the log that decide whether a damaged replica may be erased.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LoggedReplica {
    /// The position of the replica's last log entry.
    pub(crate) last: Position,
    /// Changes at each forced recovery, in which an operator lets the group continue without its quorum.
    pub(crate) recovery_number: u32,
    /// Whether the replica counts towards quorums.
    pub(crate) standing: Standing,
}

/// All replicas of a shard's log, divided into those that can start and those that cannot.
#[derive(Default)]
pub struct RecoveredReplicas {
    /// The replicas that can start.
    pub intact: Vec<RecoveredReplica>,
    /// The replicas that cannot start.
    pub damaged: Vec<DamagedGroup>,
}

impl RecoveredReplicas {
    /// Reads the replicas in `groups`, which `storage::recovery` has found in `log`. A replica that cannot start is
    /// normally listed as damaged, and does not prevent the others from starting.
    ///
    /// Call this after the log has durably recorded the restart, and before any replica votes or acknowledges an entry.
    ///
    /// # Errors
    /// Fails if a disk operation fails while an intact replica is being read. Also fails if such a replica turns out to
    /// be damaged, and `peers` says that no other node has a copy. Damage that `storage::recovery` has already found
    /// causes no error.
    pub async fn read<D: Disk>(
        log: &Log<D>,
        mut groups: Vec<RecoveredGroup>,
        peers: Peers,
    ) -> Result<Self, ReplicaError> {
        let mut found = Self::default();
        // Read small checkpoints first. If not all states fit into memory, one large state must not crowd out many
        // small ones.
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
                        FailureScope::Node => return Err(error),
                    },
                },
                GroupStatus::Damaged { range, reason } => {
                    format!("entries {} to {}: {reason}", range.start(), range.end())
                }
            };
            let base = read_base(log, &group, ReadExtent::Full).await.ok();
            let members = base.as_ref().and_then(|base| {
                let base_members = (base.configuration.0, base.configuration.1.clone());
                let all = configurations_from(group.group, base_members, &group.configurations);
                all.ok()?.pop().map(|(_, members)| members)
            });
            let description = base.map(|base| base.description);
            found.damaged.push(DamagedGroup {
                group: group.group,
                reason,
                is_lost,
                replica: group.identity.map(|identity| identity.replica),
                origin: description.as_ref().map(Description::origin),
                // Keep the genesis even if group 0 is damaged. It lists the nodes, which this node's other groups need
                // in order to reach their members.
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

/// The state to which a replica applies the entries of its log: its newest checkpoint, or else its creation record.
pub(crate) struct BaseState {
    pub(crate) created: CreatedRecord,
    pub(crate) description: Description,
    pub(crate) configuration: (Index, Configuration),
    /// The host part of the checkpoint. `None` if the base is the creation record.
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
    /// Chooses how much of a group's checkpoint to read at startup. A large checkpoint gets `Header`, and its state
    /// machine is built later in the background. A small checkpoint gets `Full`. So does a large one in two cases:
    ///
    /// * It belongs to group 0, without which the node can do nothing.
    /// * It does not fit into memory. `Header` would schedule a background build that cannot succeed. With `Full`,
    ///   `read_stream` notices the lack of memory and stops after the header.
    fn of<D: Disk>(log: &Log<D>, found: &RecoveredGroup) -> Self {
        let bytes = found
            .checkpoint
            .as_ref()
            .map_or(0, |it| it.pointer.stream_bytes);
        let is_large = bytes > log.segment_bytes() / DEFERRED_BUILD_DIVISOR;
        let may_fit = memory_left_for_group(log.disk(), found.group) > bytes;
        match is_large && may_fit && found.group != GroupId::SYSTEM {
            true => Self::Header,
            false => Self::Full,
        }
    }
}

/// Reads a replica whose records `storage::recovery` found intact. The returned future does not borrow `log`.
pub(crate) fn read_group<D: Disk>(
    log: &Log<D>,
    found: &RecoveredGroup,
) -> impl Future<Output = Result<RecoveredReplica, ReplicaError>> + use<D> {
    let group = found.group;
    let checkpoint = found.checkpoint.as_ref().map(|it| it.pointer.at);
    let checkpoint = checkpoint.unwrap_or(Position::ZERO);
    let extent = ReadExtent::of(log, found);
    let base = read_base(log, found, extent);
    let last_entry_time = last_log_time(log, group, checkpoint.index, found.last.index);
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
        let log_time_max = match last_entry_time.await? {
            LogTime::ZERO => checkpoint_log_time(base.host.as_ref()),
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

/// Reads the base state of a replica from its newest checkpoint, or from its creation record if it has no checkpoint.
fn read_base<D: Disk>(
    log: &Log<D>,
    found: &RecoveredGroup,
    extent: ReadExtent,
) -> impl Future<Output = Result<BaseState, ReplicaError>> + use<D> {
    let (group, identity) = (found.group, found.identity);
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
        // The checkpoint may have been received from another replica, so take this replica's identity from the log.
        if let Some(identity) = identity {
            base.created.incarnation = identity.incarnation;
            base.created.replica = identity.replica;
            base.created.recovery_number = identity.recovery_number;
        }
        Ok(base.with_creation_settings(created.as_ref()))
    }
}

impl BaseState {
    /// Decodes the base state from the chunks of a checkpoint.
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

    /// Adds the group's initial settings, which a checkpoint leaves out. They are taken from the creation record, if
    /// the log still has the record of this replica. A new member needs these settings to apply the log from the first
    /// entry.
    fn with_creation_settings(self, created: Option<&CreatedRecord>) -> Self {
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

    /// Decodes the base state from a creation record. Fails if there is no record, or if it cannot be decoded.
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

/// Returns the configuration of the base state, followed by the later configurations, oldest first.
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

/// Reads the chunks of a checkpoint, and verifies their hash.
///
/// If `extent` is `Header`, or if the checkpoint does not fit into memory, stops after `HEADER_CHUNKS` chunks. The hash
/// of such a partial read is not verified.
fn read_stream<D: Disk>(
    log: &Log<D>,
    group: GroupId,
    checkpoint: &FoundCheckpoint,
    extent: ReadExtent,
) -> impl Future<Output = Result<VecDeque<Vec<u8>>, ReplicaError>> + use<D> {
    let pointer = checkpoint.pointer;
    let at = (group, pointer.at.index);
    let stored = (0..pointer.chunk_count).map(|number| (number, checkpoint.chunk(number)));
    let stored = stored.map(|(number, location)| log.load_chunk_at(at, number, location));
    let (stored, disk): (Vec<_>, D) = (stored.collect(), log.disk().clone());
    async move {
        let (mut chunks, mut hash) = (VecDeque::new(), Xxh3::new());
        let reads_all = extent == ReadExtent::Full
            && memory_left_for_group(&disk, group) > pointer.stream_bytes;
        for chunk in stored {
            if chunks.len() >= HEADER_CHUNKS
                && !(reads_all && memory_left_for_group(&disk, group) > 0)
            {
                chunks.truncate(HEADER_CHUNKS);
                return Ok(chunks);
            }
            let chunk = chunk.await?;
            hash.update(&chunk);
            chunks.push_back(chunk);
        }
        if hash.digest128().to_le_bytes() != pointer.stream_hash {
            return Err(ReplicaError::CheckpointMismatch { group });
        }
        Ok(chunks)
    }
}

/// Returns the log time of the entry at index `last`. If the replica becomes leader, its clock continues from that
/// time. Returns zero if the log has no entry after `checkpoint`.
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

/// Returns the log time of a checkpoint, or zero if it cannot be read.
///
/// The time is read from the first chunks, without building the state machine. A replica that cannot build its machine
/// may still become leader, and must then keep the log time from going backwards.
fn checkpoint_log_time(host: Option<&VecDeque<Vec<u8>>>) -> LogTime {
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
    fn unreadable_data_stops_only_its_replica() {
        let unreadable = ReplicaError::Unreadable {
            group: GROUP,
            what: "the creation record",
        };
        for peers in [Peers::Some, Peers::None] {
            assert_eq!(unreadable.scope(peers), FailureScope::Replica);
        }
    }

    #[test]
    fn damage_fails_the_node_if_there_is_no_other_copy() {
        let absent = StorageError::Absent {
            group: GROUP,
            index: Index::new(7),
        };
        let other = ReplicaError::CheckpointMismatch { group: GROUP };
        for damage in [other, absent.into()] {
            assert_eq!(damage.scope(Peers::Some), FailureScope::Replica);
            assert_eq!(damage.scope(Peers::None), FailureScope::Node);
        }
    }

    #[test]
    fn an_io_error_fails_the_node_and_not_only_the_replica() {
        let cause = std::io::Error::from_raw_os_error(libc::EMFILE);
        let failed = StorageError::io("read", "segment".as_ref(), cause);
        assert_eq!(
            ReplicaError::from(failed).scope(Peers::Some),
            FailureScope::Node
        );
    }
}
