//! The newest checkpoint of a replica, and the one that is being written.

mod decoding;
mod encoders;
mod encoding;
mod format;
mod incoming;
mod installing;
mod outgoing;
mod receiving;
mod release;
mod sending;
mod writing;

use crate::limits::{
    CHECKPOINT_TRIGGER_BYTES, CHECKPOINT_TRIGGER_BYTES_PER_SESSION, CHECKPOINT_TRIGGER_FACTOR,
};
use margay_raft::Position;
use margay_types::Index;
use std::cell::Cell;
use std::collections::VecDeque;
use std::rc::Rc;
use xxhash_rust::xxh3::Xxh3;

pub(crate) use decoding::{Arrived, NotRead};
pub(crate) use encoders::Encoders;
pub(crate) use encoding::Piece;
pub(crate) use format::Stream;
pub(crate) use incoming::Incoming;
pub(crate) use outgoing::{Latecomers, Outgoing};

/// Shared by a checkpoint and the task that delivers its pieces.
#[derive(Debug, Default)]
pub(crate) struct Flow {
    /// Is the latest piece not in the log yet? Then the task delivers no more.
    pub(crate) is_full: Cell<bool>,
    /// Must pieces come faster, because the group appends quickly, room is short or another group waits for the
    /// encoder?
    pub(crate) is_hurried: Cell<bool>,
    /// Has the checkpoint been given up?
    pub(crate) is_given_up: Cell<bool>,
}

/// A checkpoint that is being written to the log.
pub(crate) struct Writing {
    pub(crate) at: Position,
    pub(crate) effect_chain: [u8; 16],
    pub(crate) configuration: Index,
    pub(crate) pieces: VecDeque<Piece>,
    pub(crate) flow: Rc<Flow>,
    pub(crate) stream_hash: Xxh3,
    pub(crate) stream_bytes: u64,
    pub(crate) chunks_written: u32,
    /// The time since which there is no room for the next piece.
    pub(crate) without_room_ns: Option<u64>,
    /// See [`Checkpoints::is_versioned`].
    pub(crate) is_versioned: bool,
}

/// The checkpoints of one replica.
#[derive(Default)]
pub(crate) struct Checkpoints {
    pub(crate) writing: Option<Box<Writing>>,
    /// The index of the newest complete checkpoint. `newest_bytes` is its size.
    pub(crate) newest: Index,
    pub(crate) newest_bytes: u64,
    /// The size at which a checkpoint was given up for lack of room. The next one needs more than this.
    pub(crate) outgrew_bytes: u64,
    /// Does the checkpoint or birth that a start begins with record the versions that are in force? Under the first
    /// rules it records none.
    pub(crate) is_versioned: bool,
    /// Was a skip applied since the last checkpoint began?
    pub(crate) is_due_after_skip: bool,
    /// Since when a checkpoint waits for a backlog of timers.
    pub(crate) delayed_since_ns: Option<u64>,
}

impl Checkpoints {
    /// The newest checkpoint whose pointer is in the log.
    pub(crate) fn index(&self) -> Index {
        self.newest
    }

    /// The estimated size of the next checkpoint.
    pub(crate) fn bytes(&self) -> u64 {
        self.newest_bytes.max(self.outgrew_bytes)
    }

    /// The state of a replica without a checkpoint: a start begins with its birth.
    pub(crate) fn of_birth(is_versioned: bool) -> Self {
        Self {
            is_versioned,
            ..Self::default()
        }
    }

    /// Other versions are in force now. Until the next checkpoint, a restart needs a binary that has the old ones.
    pub(crate) fn on_raised(&mut self) {
        self.is_versioned = false;
        if let Some(writing) = &mut self.writing {
            writing.is_versioned = false;
        }
    }

    /// The replica was recovered from the checkpoint at `newest`, or from its birth if that is `ZERO`.
    pub(crate) fn on_restored(&mut self, newest: Index, bytes: u64) {
        self.newest = newest;
        self.newest_bytes = bytes;
    }

    /// When this many bytes of entries were appended, a checkpoint is due.
    pub(crate) fn trigger_bytes(&self, session_count: usize) -> u64 {
        CHECKPOINT_TRIGGER_BYTES
            .max(self.newest_bytes * CHECKPOINT_TRIGGER_FACTOR)
            .max(session_count as u64 * CHECKPOINT_TRIGGER_BYTES_PER_SESSION)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_sessions_make_checkpoints_rarer() {
        let trigger_mib = |sessions| Checkpoints::default().trigger_bytes(sessions) >> 20;
        assert_eq!([0, 16_384, 65_536].map(trigger_mib), [64, 64, 256]);
    }
}
