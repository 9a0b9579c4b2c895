//! Describes the log entry of a *kept* command. Such an entry may stay on disk as part of a state machine's state.
//!
//! The `Host`, which runs the machine, receives the entry as a `KeepingEntry`. When the machine is rebuilt from a
//! checkpoint, it receives each entry that is still kept as a `Live`.

use crate::entries::command_header::CommandView;
use crate::entries::input::InputError;
use margay_types::{Index, LogTime, SessionId, Term};

/// The log entry of a kept command, which is a command that is implemented with [`ApplyKept`](crate::ApplyKept). The
/// machine may keep this entry on disk as part of its state.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct KeepingEntry<'a> {
    /// The index of the entry.
    pub index: Index,
    /// The log time (the group's replicated clock) of the entry.
    pub time: LogTime,
    /// The term of the entry.
    pub term: Term,
    /// The checksum of the entry's log record. It distinguishes the entry from other entries that have had the same
    /// index.
    pub checksum: u32,
    /// The size of the entry's log record, in bytes.
    pub bytes: u32,
    /// The command in the entry's payload.
    pub command: CommandView<'a>,
}

impl<'a> KeepingEntry<'a> {
    /// Decodes the payload of a log record. The two tuples supply the other fields of the entry.
    ///
    /// # Errors
    /// Fails if the payload is not a command.
    pub fn decode(
        (index, time, term): (Index, LogTime, Term),
        (checksum, bytes): (u32, u32),
        payload: &'a [u8],
    ) -> Result<Self, InputError> {
        Ok(Self {
            index,
            time,
            term,
            checksum,
            bytes,
            command: CommandView::decode(payload)?,
        })
    }
}

/// A command whose log entry is still kept. `ApplyKept::reinstate` receives it while a machine is rebuilt from a
/// checkpoint.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Live<'a, C> {
    /// The index of the command's entry.
    pub index: Index,
    /// The log time (the group's replicated clock) of the command's entry.
    pub time: LogTime,
    /// The session that sent the command. It may have ended long ago.
    pub session: Option<SessionId>,
    /// The version of the machine that applied the command.
    pub version: u32,
    /// The numbers of the parts that are still kept, in ascending order. A *part* is an effect of the command that can
    /// be released separately (see `Keep::part`). `reinstate` must keep exactly these parts.
    pub parts: &'a [u16],
    /// The command.
    pub command: C,
}

impl<'a, C> Live<'a, C> {
    /// Replaces the command, for example an encoded command with the decoded one.
    pub(crate) fn with_command<D>(self, command: D) -> Live<'a, D> {
        Live {
            index: self.index,
            time: self.time,
            session: self.session,
            version: self.version,
            parts: self.parts,
            command,
        }
    }
}
