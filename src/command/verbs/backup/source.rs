//! The state of one group that a restore installs: in the files of a backup, or made from a snapshot of etcd.

use super::manifest::SavedGroup;
use super::pacer::AttemptError;
use super::saved::{ChunkConsumer, Chunks};
use margay_machine::{FrozenHost, Outline};
use margay_types::GroupId;
use std::path::PathBuf;

/// A state that was checked.
pub(super) struct Source {
    pub(super) content: Content,
    pub(super) outline: Outline,
    /// The hash by which the new group knows it.
    pub(super) hash: u128,
}

pub(super) enum Content {
    /// In this directory.
    Saved(PathBuf, Box<SavedGroup>),
    /// In memory. Its encoding has so many bytes.
    #[cfg_attr(
        not(feature = "etcd"),
        expect(dead_code, reason = "only an import makes one")
    )]
    Frozen(Box<FrozenHost>, u64),
}

impl Source {
    /// The size of the state, without its kept entries.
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

    /// Reads the state in chunks, as the group `to` needs it.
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

    /// The same for its kept entries.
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
