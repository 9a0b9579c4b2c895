//! Reads and copies a checkpoint without its machine, and without keeping it in memory. Backups need that.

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

/// The size of index, term and log time in a checkpoint.
const POSITION_BYTES: usize = 8 + 4 + 8;

/// What a checkpoint says before the machine's own part.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Outline {
    /// The name of the machine.
    pub machine: String,
    /// Its version in force.
    pub version: u32,
    /// The oldest version that a binary must have: that one, or one that has kept an entry.
    pub version_oldest: u32,
    /// Its options.
    pub options: Vec<u8>,
    /// The rules in force.
    pub rules: Rules,
    /// The last entry that was applied.
    pub index: Index,
    /// The term of that entry.
    pub term: Term,
    /// The era of serial numbers.
    pub era: u32,
    /// The number of open sessions.
    pub sessions: usize,
}

impl Outline {
    /// Reads the beginning of a checkpoint.
    ///
    /// # Errors
    /// If it is damaged, or of a newer format.
    pub fn read(bytes: &mut Stream) -> Result<Self, DecodeError> {
        let format = read_format(bytes)?;
        let machine = String::from_utf8(bytes.bytes()?.to_vec()).map_err(|_| DecodeError)?;
        let (rules, version, options) = match StoredSettings::read(format, bytes)? {
            StoredSettings::First {
                version, options, ..
            } => (Rules::FIRST, version, options.to_vec()),
            StoredSettings::Settings(settings) => {
                let it = Settings::decode(&settings).ok_or(DecodeError)?;
                (it.rules, it.machine_version, it.options.to_vec())
            }
        };
        let parts = trial::run(|| CheckpointParts::decode(format, bytes))?;
        let keepers = parts.live.operations().map(|it| it.oldest_version);
        Ok(Self {
            machine,
            version,
            version_oldest: keepers.fold(version, u32::min),
            options,
            rules,
            index: parts.position.index,
            term: parts.position.term,
            era: era_of(parts.serial_base),
            sessions: parts.session_count,
        })
    }

    /// Reads only the log time of a checkpoint. Its settings are all that comes before.
    ///
    /// # Errors
    /// If it is damaged, or of a newer format.
    pub fn read_log_time(bytes: &mut Stream) -> Result<LogTime, DecodeError> {
        let format = read_format(bytes)?;
        bytes.bytes()?;
        StoredSettings::read(format, bytes)?;
        Ok(Position::read(bytes)?.time)
    }

    /// Copies a checkpoint up to the end of its live set. The rest stays in `bytes`. Each kept entry gets the checksum
    /// that `checksum_of` returns: that of a record covers its group, so it is another one in another group.
    ///
    /// # Errors
    /// If the checkpoint is damaged or of a newer format, or `checksum_of` returns `None`.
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
