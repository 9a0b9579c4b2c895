//! The state that a restore installs in one group. It is either read from the files of a backup, or built in memory
//! from a snapshot of etcd.

use super::manifest::SavedGroup;
use super::pacer::AttemptError;
use super::saved::{ChunkConsumer, Chunks};
use margay_machine::{FrozenHost, Outline};
use margay_types::GroupId;
use std::path::PathBuf;

/// The verified state of one group.
pub(super) struct Source {
    pub(super) content: Content,
    /// The summary at the beginning of the state, such as its index, term and state machine.
    pub(super) outline: Outline,
    /// The hash by which the new group recognises the state that it expects. For a backup it covers the compressed
    /// file, and for an import the encoded state.
    pub(super) hash: u128,
}

pub(super) enum Content {
    /// A group in the backup at this path.
    Saved(PathBuf, Box<SavedGroup>),
    /// A state in memory, and its encoded size in bytes.
    #[cfg_attr(
        not(feature = "etcd"),
        expect(dead_code, reason = "only an import makes one")
    )]
    Frozen(Box<FrozenHost>, u64),
}

impl Source {
    /// Returns the uncompressed size of the state, without its kept entries (the log entries that the state machine
    /// keeps as part of its state).
    pub(super) fn state_bytes(&self) -> u64 {
        match &self.content {
            Content::Saved(_, saved) => saved.state.plain_bytes,
            Content::Frozen(_, bytes) => *bytes,
        }
    }

    pub(super) fn plain_bytes(&self) -> u64 {
        self.saved()
            .map_or(self.state_bytes(), SavedGroup::plain_bytes)
    }

    pub(super) fn saved(&self) -> Option<&SavedGroup> {
        match &self.content {
            Content::Saved(_, saved) => Some(saved),
            Content::Frozen(..) => None,
        }
    }

    /// Passes the state to `take` in chunks, adapted to the new group `to`.
    pub(super) fn read_state(
        &self,
        to: GroupId,
        take: &mut ChunkConsumer<'_>,
    ) -> Result<(), AttemptError> {
        match &self.content {
            Content::Saved(directory, saved) => saved.read_state(directory, to, take),
            Content::Frozen(state, _) => {
                let mut chunks = Chunks::new(take);
                state.encode_to(&mut chunks);
                chunks.finish()
            }
        }
    }

    /// Passes the kept entries to `take` in batches, adapted to the new group `to`. An imported state has no kept
    /// entries.
    pub(super) fn read_entries(
        &self,
        to: GroupId,
        take: &mut ChunkConsumer<'_>,
    ) -> Result<(), AttemptError> {
        match &self.content {
            Content::Saved(directory, saved) => saved.read_entries(directory, to, take),
            Content::Frozen(..) => Ok(()),
        }
    }
}
