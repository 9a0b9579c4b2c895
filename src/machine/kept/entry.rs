//! An entry that may stay in the log, as the host takes it, and as a machine meets it again.

use crate::entries::command_header::CommandView;
use crate::entries::input::InputError;
use margay_types::{Index, LogTime, SessionId, Term};

/// The entry of a command of [`ApplyKept`](crate::ApplyKept).
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct KeepingEntry<'a> {
    /// Its index.
    pub index: Index,
    /// Its log time.
    pub time: LogTime,
    /// Its term.
    pub term: Term,
    /// The checksum of its record. It tells the entry from others that have had this index.
    pub checksum: u32,
    /// The size of its record.
    pub bytes: u32,
    /// Its payload.
    pub command: CommandView<'a>,
}

impl<'a> KeepingEntry<'a> {
    /// Decodes the payload of a record with this checksum and size.
    ///
    /// # Errors
    /// If the payload is not a command.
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

/// A command whose entry is still kept, when a machine is rebuilt.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Live<'a, C> {
    /// Index of its entry.
    pub index: Index,
    /// Log time of its entry.
    pub time: LogTime,
    /// The session of the command. It may have ended long ago.
    pub session: Option<SessionId>,
    /// The version of the machine that applied it.
    pub version: u32,
    /// The parts that still live, in ascending order. Keep exactly these.
    pub parts: &'a [u16],
    /// The command.
    pub command: C,
}

impl<'a, C> Live<'a, C> {
    pub(crate) fn with<D>(self, command: D) -> Live<'a, D> {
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
