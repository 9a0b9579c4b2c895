//! The state that a restore installs in one Raft group. It is either read from the files of a backup, or built in
//! memory from a snapshot of etcd.
//!
//! A state from a backup can have *kept entries*: log entries that the state machine keeps as part of its state. They
//! are stored and sent separately.

use super::manifest::SavedGroup;
use super::pacer::AttemptError;
use super::saved::{ChunkConsumer, ChunkSink};
use margay_machine::{FrozenHost, Outline};
use margay_types::GroupId;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

/// The verified state of one group.
pub(super) struct Source {
    pub(super) content: Content,
    /// The summary at the beginning of the state. It includes the index, the term and the name of the state machine.
    pub(super) outline: Outline,
    /// Identifies the state, so that the restored group can check that it is sent the expected one. For a backup, this
    /// is the hash of the compressed state file. For etcd, it is the hash of the encoded state.
    pub(super) hash: u128,
}

pub(super) enum Content {
    /// The directory of a backup, and the group's entry in that backup's manifest.
    Saved(PathBuf, Box<SavedGroup>),
    /// A state that was built in memory from a snapshot of etcd, and its encoded size in bytes. The lock lets a worker
    /// thread borrow the state, which is not `Sync`.
    #[cfg_attr(
        not(feature = "etcd"),
        expect(dead_code, reason = "only an import makes one")
    )]
    Frozen(Box<Mutex<FrozenHost>>, u64),
}

impl Source {
    /// Returns the uncompressed size of the state, without its kept entries.
    pub(super) fn state_bytes(&self) -> u64 {
        match &self.content {
            Content::Saved(_, saved) => saved.state.plain_bytes,
            Content::Frozen(_, bytes) => *bytes,
        }
    }

    /// Returns the uncompressed size of the state, including its kept entries.
    pub(super) fn plain_bytes(&self) -> u64 {
        self.saved()
            .map_or(self.state_bytes(), SavedGroup::plain_bytes)
    }

    /// Returns the group's entry in the manifest, or `None` for a state from etcd.
    pub(super) fn saved(&self) -> Option<&SavedGroup> {
        match &self.content {
            Content::Saved(_, saved) => Some(saved),
            Content::Frozen(..) => None,
        }
    }

    /// Returns the directory of the group's backup, or `None` for a state from etcd.
    pub(super) fn directory(&self) -> Option<&Path> {
        match &self.content {
            Content::Saved(directory, _) => Some(directory),
            Content::Frozen(..) => None,
        }
    }

    /// Passes the state to `consume` in chunks. The checksums of the kept entries depend on the group's id, so those
    /// that the state lists are recomputed for the group `new_group`.
    pub(super) fn read_state(
        &self,
        new_group: GroupId,
        consume: &mut ChunkConsumer<'_>,
    ) -> Result<(), AttemptError> {
        match &self.content {
            Content::Saved(directory, saved) => saved.read_state(directory, new_group, consume),
            Content::Frozen(state, _) => {
                let mut chunks = ChunkSink::new(consume);
                let state = state.lock().unwrap_or_else(PoisonError::into_inner);
                state.encode_to(&mut chunks);
                chunks.finish()
            }
        }
    }

    /// Passes the kept entries to `consume` in batches, rewritten for the group `new_group`. A state from etcd has no
    /// kept entries.
    pub(super) fn read_entries(
        &self,
        new_group: GroupId,
        consume: &mut ChunkConsumer<'_>,
    ) -> Result<(), AttemptError> {
        match &self.content {
            Content::Saved(directory, saved) => saved.read_entries(directory, new_group, consume),
            Content::Frozen(..) => Ok(()),
        }
    }
}
