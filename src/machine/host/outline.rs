//! Reads and copies the beginning of a checkpoint (a snapshot of a Raft group's state). Backups need to do this without
//! the code of the state machine, and without holding the state in memory.
//!
//! A state machine can *keep* log entries as part of its state. A checkpoint only lists those entries, in its *live
//! set*.

use crate::encoding::pieces::{DecodeError, Sink, Stream};
use crate::encoding::trial;
use crate::entries::limits::LimitsLayout;
use crate::entries::serials::era_of;
use crate::entries::settings::Settings;
use crate::host::checkpoint::{FORMAT_1, FORMAT_5, MAGIC, Position, StoredSettings, put_bytes};
use crate::host::thawed::{CheckpointParts, read_format};
use crate::kept::live_set::{self, LiveEntry};
use alloc::string::String;
use alloc::vec::Vec;
use margay_types::{Index, LogTime, Rules, Term};

/// The encoded size of a checkpoint's *position*: the index, term and log time of its last applied entry.
const POSITION_BYTES: usize = 8 + 4 + 8;

/// A summary of a checkpoint, read from the part that precedes the state machine's own state.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Outline {
    /// The name of the state machine.
    pub machine: String,
    /// The version of the state machine that the group uses.
    pub version: u32,
    /// The oldest version of the state machine that a binary must support to restore the checkpoint. It normally equals
    /// `version`. It is lower if the machine still keeps a log entry that an older version applied.
    pub version_oldest: u32,
    /// The state machine's encoded options.
    pub options: Vec<u8>,
    /// The cluster version that the group uses.
    pub rules: Rules,
    /// The index of the last applied entry.
    pub index: Index,
    /// The term of the last applied entry.
    pub term: Term,
    /// The group's era. Each era has its own range of the serial numbers that the machine issues, for example as
    /// fencing tokens.
    pub era: u32,
    /// The number of open sessions.
    pub sessions: usize,
}

impl Outline {
    /// Reads the summary from the beginning of a checkpoint.
    ///
    /// # Errors
    /// Fails if that part of the checkpoint is damaged, or if its format is too new.
    pub fn read(bytes: &mut Stream) -> Result<Self, DecodeError> {
        let format = read_format(bytes)?;
        let machine = String::from_utf8(bytes.bytes()?.to_vec()).map_err(|_| DecodeError)?;
        let (rules, version, options) = match StoredSettings::read(format, bytes)? {
            StoredSettings::Format1 {
                version, options, ..
            } => (Rules::FIRST, version, options.to_vec()),
            StoredSettings::Settings(settings) => {
                let it = Settings::decode(&settings).ok_or(DecodeError)?;
                (it.rules, it.machine_version, it.options.to_vec())
            }
        };
        let parts = trial::run(|| CheckpointParts::decode(format, bytes))?;
        let kept_versions = parts.live.operations().map(|it| it.oldest_version);
        Ok(Self {
            machine,
            version,
            version_oldest: kept_versions.fold(version, u32::min),
            options,
            rules,
            index: parts.position.index,
            term: parts.position.term,
            era: era_of(parts.serial_base),
            sessions: parts.session_count,
        })
    }

    /// Reads only the log time (the group's replicated clock) of a checkpoint. This stops earlier than `read`, right
    /// after the machine's name, the settings and the position of the last applied entry.
    ///
    /// # Errors
    /// Fails if that part of the checkpoint is damaged, or if its format is too new.
    pub fn read_log_time(bytes: &mut Stream) -> Result<LogTime, DecodeError> {
        let format = read_format(bytes)?;
        bytes.bytes()?;
        StoredSettings::read(format, bytes)?;
        Ok(Position::read(bytes)?.time)
    }

    /// Copies a checkpoint to `sink`, up to and including the list of log entries that the state machine keeps. The
    /// rest stays in `bytes`.
    ///
    /// The checksum of each listed entry is replaced by the result of `checksum_of`. An entry's checksum covers the id
    /// of its group, so it changes when the entry is restored into another group.
    ///
    /// # Errors
    /// Fails if that part of the checkpoint is damaged, if its format is too new, or if `checksum_of` returns `None`.
    pub fn copy_head(
        bytes: &mut Stream,
        sink: &mut dyn Sink,
        checksum_of: &mut dyn FnMut(LiveEntry) -> Option<u32>,
    ) -> Result<(), DecodeError> {
        let format = read_format(bytes)?;
        sink.put(&MAGIC);
        sink.put(&format.to_le_bytes());
        put_bytes(sink, bytes.bytes()?);
        if format == FORMAT_1 {
            sink.put(bytes.take(size_of::<u32>())?);
            put_bytes(sink, bytes.bytes()?);
            sink.put(bytes.take(size_of::<LimitsLayout>())?);
        } else {
            put_bytes(sink, bytes.bytes()?);
        }
        sink.put(bytes.take(POSITION_BYTES)?);
        if format >= FORMAT_5 {
            live_set::copy(bytes, sink, checksum_of)?;
        }
        Ok(())
    }
}
