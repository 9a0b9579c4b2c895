//! Restores a `Host` (the runner of a Raft group's state machine) from a checkpoint, which is a snapshot of the group's
//! state. `checkpoint.rs` shows the formats.
//!
//! The state may be large, and decoding it must not block the group's thread. So there are two steps:
//!
//! 1. `ThawedHost::read` decodes (*thaws*) the bytes piece by piece. It is slow, and may run on any thread.
//! 2. `ThawedHost::restore` creates the machine from the decoded values. It is quick, and runs on the group's thread.
//!
//! Step 2 can be slow for a state in an older version's format. If only `Residual::restore_old` can read that format,
//! the state is decoded in step 2.
//!
//! Terms:
//!
//! * The *residual* is the last part of a checkpoint, which the machine serialises itself.
//! * The *live set* lists the log entries that the machine keeps as part of its state. A checkpoint contains only this
//!   list, and the machine is given the entries after the restore (see `keeping.rs`).
//! * A *trial* decodes a checkpoint only to check that this is possible, and discards the values.
//! * The *position* is the index, term and log time (replicated clock) of the last applied entry.

use crate::encoding::pieces::{DecodeError, Stream};
use crate::encoding::trial;
use crate::entries::limits::{ENDED_SESSIONS_MAX, LimitsLayout};
use crate::entries::serials::{ERA_SERIALS, serial_base};
use crate::entries::settings::Settings;
use crate::host::any_machine::MachineResult;
use crate::host::checkpoint::{
    FORMAT_1, FORMAT_2, FORMAT_3, FORMAT_4, FORMAT_5, MAGIC, Position, StoredSettings,
};
use crate::host::handles::KeptState;
use crate::host::host::Host;
use crate::host::host_error::HostError;
use crate::host::registry::Registry;
use crate::host::supplement::{self, EventCodec, Supplement};
use crate::interface::operations::Thawed;
use crate::kept::live_set::LiveSet;
use crate::results::code::Code;
use crate::results::effect_chain::{CHAIN_HISTORY_COUNT, EffectChain};
use crate::sessions::session::{CachedOutput, Session};
use crate::sessions::session_table::{End, EndedSession, SessionTable};
use crate::shared;
use alloc::collections::VecDeque;
use alloc::string::ToString;
use alloc::sync::Arc;
use margay_types::{ClientId, Index, LogTime, Rules, SequenceNumber, SessionId, Term};
use zerocopy::FromBytes;

/// A decoded checkpoint, which can be sent to the group's thread and turned into a `Host` there.
pub struct ThawedHost {
    name: Arc<str>,
    /// The group's settings at the checkpoint.
    stored_settings: StoredSettings,
    rules: Rules,
    parts: CheckpointParts,
    residual: Thawed,
}

const _: () = {
    const fn is_send<T: Send>() {}
    is_send::<ThawedHost>();
};

impl Host {
    /// Restores a host from a checkpoint, including the limits and options that the checkpoint contains.
    ///
    /// # Errors
    /// Returns a [`HostError`] if the checkpoint is damaged, or this binary cannot run the group.
    pub fn restore(registry: &Registry, bytes: &[u8]) -> Result<Self, HostError> {
        Self::restore_from(registry, &mut Stream::of(bytes.to_vec()))
    }

    /// Restores a host from a checkpoint that is read piece by piece.
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::restore`].
    pub fn restore_from(registry: &Registry, bytes: &mut Stream) -> Result<Self, HostError> {
        ThawedHost::read(registry, bytes)?.restore(registry)
    }

    /// Checks that a checkpoint can be decoded. Call this before deleting the entries that the checkpoint replaces.
    ///
    /// The decoded values are discarded immediately, to save memory. So the check may reject a valid checkpoint in two
    /// cases:
    ///
    /// * The state machine's decoder looks at values that it has read earlier.
    /// * An older version of the machine wrote the checkpoint.
    ///
    /// Only [`Self::restore_from`] can determine whether such a checkpoint is valid.
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::restore`].
    pub fn try_checkpoint(registry: &Registry, bytes: &mut Stream) -> Result<(), HostError> {
        let (host, ..) = trial::run(|| CheckpointParts::read(registry, bytes))?;
        let mut result = Ok(());
        let work = &mut || result = (host.machine_type.try_state)(host.version, bytes);
        (registry.guard)(work).map_err(|message| HostError::Panicked { message })?;
        result.map_err(|DecodeError| HostError::Checkpoint)
    }
}

impl LiveSet {
    /// Reads from a checkpoint the set of log entries that its state machine keeps. This works even if this binary does
    /// not have the machine.
    ///
    /// # Errors
    /// Fails if the checkpoint has a newer format, or is damaged in the part up to and including the set.
    pub fn of_checkpoint(bytes: &mut Stream) -> Result<Self, DecodeError> {
        let format = read_format(bytes)?;
        bytes.bytes()?;
        StoredSettings::read(format, bytes)?;
        Ok(read_position(format, bytes)?.1)
    }
}

impl Position {
    pub(super) fn read(bytes: &mut Stream) -> Result<Self, DecodeError> {
        Ok(Self {
            index: Index::new(bytes.u64()?),
            term: Term::new(bytes.u32()?),
            time: LogTime::new(bytes.u64()?),
        })
    }
}

impl ThawedHost {
    /// Decodes a checkpoint. This takes time in proportion to the size of the state, and may run on any thread.
    ///
    /// # Errors
    /// Returns a [`HostError`] if the checkpoint is damaged, or this binary cannot run the group.
    pub fn read(registry: &Registry, bytes: &mut Stream) -> Result<Self, HostError> {
        let (host, stored_settings, parts) = CheckpointParts::read(registry, bytes)?;
        let mut residual = None;
        let thaw = &mut || residual = Some((host.machine_type.thaw)(host.version, bytes));
        (registry.guard)(thaw).map_err(|message| HostError::Panicked { message })?;
        let residual = residual.expect("a guard calls what it is given");
        Ok(Self {
            name: host.name.clone(),
            stored_settings,
            rules: host.rules,
            parts,
            residual: residual.map_err(|DecodeError| HostError::Checkpoint)?,
        })
    }

    /// Returns the index of the last entry that was applied to this state.
    #[must_use]
    pub fn index(&self) -> Index {
        self.parts.position.index
    }

    /// Returns the rules (the cluster version) that the group used at the checkpoint.
    #[must_use]
    pub fn rules(&self) -> Rules {
        self.rules
    }

    /// Returns the set of log entries that the state machine kept at the checkpoint.
    #[must_use]
    pub fn live(&self) -> &LiveSet {
        &self.parts.live
    }

    /// Creates the state machine and its host. Call this on the thread that will run them.
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::read`].
    pub fn restore(self, registry: &Registry) -> Result<Host, HostError> {
        let Self {
            name,
            stored_settings,
            parts,
            residual,
            ..
        } = self;
        let mut host = stored_settings.host(registry, &name)?;
        let (version, options) = (host.version, host.options.clone());
        let restore = host.machine_type.restore;
        let (mut residual, mut machine): (_, Option<MachineResult>) = (Some(residual), None);
        let make = &mut || machine = residual.take().map(|it| restore(version, &options, it));
        (registry.guard)(make).map_err(|message| HostError::Panicked { message })?;
        let machine = machine.expect("a guard calls what it is given");
        host.machine = Some(machine.map_err(|DecodeError| {
            match registry.refuses_options(&name, version, &options) {
                true => HostError::Options,
                false => HostError::Checkpoint,
            }
        })?);
        if let Some(kept_state) = &mut host.kept_state {
            **kept_state = KeptState::restored(parts.live);
        }
        host.sessions = parts.sessions;
        host.chain = EffectChain::restore(parts.chain, parts.history);
        host.skipped = parts.skipped;
        host.timers = parts.supplement.timers;
        host.skips = parts.supplement.skips;
        host.serial_base = parts.serial_base;
        host.applied_index = parts.position.index;
        host.log_time = parts.position.time;
        host.term = parts.position.term;
        host.expiry.rebuild(&host.sessions);
        Ok(host)
    }
}

impl StoredSettings {
    /// Reads the group's settings as the given checkpoint format stores them.
    pub(super) fn read(format: u16, bytes: &mut Stream) -> Result<Self, DecodeError> {
        if format >= FORMAT_2 {
            return Ok(Self::Settings(bytes.bytes()?.to_vec()));
        }
        let version = bytes.u32()?;
        let options = Arc::from(bytes.bytes()?);
        let layout = bytes.take(size_of::<LimitsLayout>())?;
        let layout = LimitsLayout::read_from_bytes(layout).map_err(|_| DecodeError)?;
        Ok(Self::Format1 {
            version,
            options,
            limits: layout.limits().ok_or(DecodeError)?,
        })
    }

    /// Creates a host that has these settings but no machine yet. Fails if this binary does not support the settings.
    fn host(&self, registry: &Registry, name: &str) -> Result<Host, HostError> {
        let mut host = Host::for_registered_type(registry, name)?;
        match self {
            Self::Format1 {
                version,
                options,
                limits,
            } => {
                if !host.machine_type.supports_version(*version) {
                    return Err(HostError::Version {
                        checkpoint: *version,
                        binary: host.machine_type.version,
                    });
                }
                host.version = *version;
                host.options = options.clone();
                host.limits = *limits;
            }
            Self::Settings(settings) => {
                let settings = Settings::decode(settings).ok_or(HostError::Checkpoint)?;
                host.check_settings(&settings)?;
                host.adopt_settings(&settings);
            }
        }
        Ok(host)
    }
}

/// The decoded parts of a checkpoint between the settings and the residual.
pub(super) struct CheckpointParts {
    pub(super) position: Position,
    pub(super) live: LiveSet,
    /// The running hash of the results of all entries.
    chain: [u8; 16],
    /// Earlier values of `chain`.
    history: VecDeque<(Index, [u8; 16])>,
    /// The indexes of entries that an operator has skipped. Each stays here until the later log entry that requested
    /// the skip is applied.
    skipped: shared::Map<u64, ()>,
    /// The session table. In a trial it contains no open sessions, which are only counted.
    sessions: SessionTable,
    pub(super) session_count: usize,
    /// The timers, and the calls into the machine that an operator has skipped.
    supplement: Supplement,
    pub(super) serial_base: u64,
}

impl CheckpointParts {
    /// Reads everything that precedes the residual, and creates a host that has no machine yet.
    fn read(
        registry: &Registry,
        bytes: &mut Stream,
    ) -> Result<(Host, StoredSettings, Self), HostError> {
        let damaged = |DecodeError| HostError::Checkpoint;
        let format = read_format(bytes).map_err(damaged)?;
        let name = bytes.bytes().map_err(damaged)?;
        let name = core::str::from_utf8(name).map_err(|_| HostError::Checkpoint)?;
        let name = name.to_string();
        registry.lookup(&name)?;
        let stored_settings = StoredSettings::read(format, bytes).map_err(damaged)?;
        let host = stored_settings.host(registry, &name)?;
        let parts = Self::decode(format, bytes).map_err(damaged)?;
        let mut live = parts.live.operations();
        let machine_type = host.machine_type;
        if let Some(unsupported) = live.find(|it| {
            !machine_type.supports_version(it.oldest_version) || !(machine_type.keeps)(it.operation)
        }) {
            return Err(HostError::Version {
                checkpoint: unsupported.oldest_version,
                binary: machine_type.version,
            });
        }
        drop(live);
        if format == FORMAT_1 {
            // Skip the length of the residual, which extends to the end of the checkpoint anyway.
            bytes.u64().map_err(damaged)?;
        }
        Ok((host, stored_settings, parts))
    }

    /// Decodes the parts between the settings and the residual.
    pub(super) fn decode(format: u16, bytes: &mut Stream) -> Result<Self, DecodeError> {
        let (position, live) = read_position(format, bytes)?;
        let chain = bytes.array()?;
        let history = decode_history(bytes)?;
        let mut skipped = shared::Map::new();
        for _ in 0..bytes.u32()? {
            skipped.insert(bytes.u64()?, ());
        }
        let events = (format >= FORMAT_3).then(EventCodec::default);
        let (mut sessions, session_count) = decode_sessions(bytes, position, events)?;
        let supplement = match format >= FORMAT_3 {
            true => Supplement::read(bytes)?,
            false => Supplement::default(),
        };
        let (extension_floor, base) = match format >= FORMAT_4 {
            true => (LogTime::new(bytes.u64()?), bytes.u64()?),
            false => (LogTime::ZERO, 0),
        };
        if extension_floor > position.time || base != serial_base(base / ERA_SERIALS) {
            return Err(DecodeError);
        }
        sessions.floors_mut().extended = extension_floor;
        Ok(Self {
            position,
            live,
            chain,
            history,
            skipped,
            sessions,
            session_count,
            supplement,
            serial_base: base,
        })
    }
}

/// Reads the magic bytes, and returns the number of the checkpoint's format. Fails for an unknown format.
pub(super) fn read_format(bytes: &mut Stream) -> Result<u16, DecodeError> {
    let (magic, format) = (bytes.array()?, bytes.u16()?);
    if magic == MAGIC && (FORMAT_1..=FORMAT_5).contains(&format) {
        Ok(format)
    } else {
        Err(DecodeError)
    }
}

/// Reads the position of the last applied entry, and the live set.
fn read_position(format: u16, bytes: &mut Stream) -> Result<(Position, LiveSet), DecodeError> {
    let position = Position::read(bytes)?;
    let live = match format >= FORMAT_5 {
        true => LiveSet::read(bytes, position.index)?,
        false => LiveSet::default(),
    };
    Ok((position, live))
}

fn decode_history(bytes: &mut Stream) -> Result<VecDeque<(Index, [u8; 16])>, DecodeError> {
    let mut history = VecDeque::new();
    for _ in 0..bytes.u32()? {
        history.push_back((Index::new(bytes.u64()?), bytes.array()?));
    }
    if history.len() > CHAIN_HISTORY_COUNT {
        Err(DecodeError)
    } else {
        Ok(history)
    }
}

/// Decodes the session table, and returns it with the number of open sessions. A trial validates each open session, and
/// then drops it.
fn decode_sessions(
    bytes: &mut Stream,
    position: Position,
    mut events: Option<EventCodec>,
) -> Result<(SessionTable, usize), DecodeError> {
    let refresh_floor = LogTime::new(bytes.u64()?);
    let mut table = SessionTable::default();
    table.floors_mut().refreshed = refresh_floor;
    let ended_count = bytes.u32()?;
    if refresh_floor > position.time || ended_count as usize > ENDED_SESSIONS_MAX {
        return Err(DecodeError);
    }
    for _ in 0..ended_count {
        let ended = EndedSession {
            session: SessionId::new(bytes.u64()?),
            client: ClientId::new(bytes.array()?),
            attempt: bytes.u64()?,
            end: End::from_number(bytes.byte()?).ok_or(DecodeError)?,
        };
        let is_inconsistent = ended.session.number() > position.index.number();
        if is_inconsistent || table.why_unusable(ended.session) != Code::UnknownSession {
            return Err(DecodeError);
        }
        table.restore_ended(ended);
    }
    let (count, mut previous_id) = (bytes.u32()?, None);
    for _ in 0..count {
        let mut session = decode_session(bytes, position, events.is_some())?;
        let owner = events.as_mut().map(|it| it.read(&mut session, bytes));
        let owner = owner.transpose()?.flatten();
        let is_in_order = previous_id.replace(session.id) < Some(session.id);
        let has_ended = table.why_unusable(session.id) != Code::UnknownSession;
        if session.id.number() > position.index.number() || !is_in_order || has_ended {
            return Err(DecodeError);
        }
        if !trial::is_active() {
            if let Some(owner) = owner {
                table.owners.assign(session.id, owner);
            }
            table.restore_open(session);
        }
    }
    Ok((table, count as usize))
}

/// Decodes an open session. Validates the invariants that the host relies on, because the bytes come from a disk or
/// from another node.
fn decode_session(
    bytes: &mut Stream,
    position: Position,
    has_events: bool,
) -> Result<Session, DecodeError> {
    let id = SessionId::new(bytes.u64()?);
    let client = ClientId::new(bytes.array()?);
    let (attempt, timeout_ns) = (bytes.u64()?, bytes.u64()?);
    let refreshed = LogTime::new(bytes.u64()?);
    let mut session = Session::new(id, client, attempt, timeout_ns, refreshed);
    session.events_received = bytes.u64()?;
    session.event_counter = bytes.u64()?;
    let acknowledged_below = bytes.u64()?;
    let output_count = bytes.u32()?;
    let next_sequence = acknowledged_below.checked_add(u64::from(output_count));
    let is_inconsistent =
        refreshed > position.time || session.events_received > session.event_counter;
    if acknowledged_below == 0 || next_sequence.is_none() || is_inconsistent {
        return Err(DecodeError);
    }
    let mut session = session.starting_at(SequenceNumber::new(acknowledged_below));
    let mut previous_index = Index::ZERO;
    for _ in 0..output_count {
        let (index, event_counter) = (Index::new(bytes.u64()?), bytes.u64()?);
        if index <= previous_index || index > position.index {
            return Err(DecodeError);
        }
        previous_index = index;
        let code = Code::from_number(bytes.u16()?).ok_or(DecodeError)?;
        let output = CachedOutput::new(index, event_counter, code, bytes.bytes()?);
        session.cache_output(match has_events {
            true => supplement::read_output_trailer(output, bytes)?,
            false => output,
        });
    }
    Ok(session)
}

#[cfg(test)]
#[cfg(feature = "std")]
mod tests {
    use super::*;
    use alloc::vec::Vec;

    /// Decodes a table of two sessions with these ids. Returns how many sessions the table holds, and how many were
    /// counted.
    fn decode(ids: [u64; 2]) -> Option<(usize, usize)> {
        let mut bytes = Vec::from([0_u8; 8 + 4]);
        bytes.extend(2_u32.to_le_bytes());
        for id in ids {
            bytes.extend(id.to_le_bytes());
            bytes.extend([id.to_le_bytes()[0]; size_of::<ClientId>()]);
            bytes.extend(
                [1, 1_000, 0, 0, 0, 1]
                    .into_iter()
                    .flat_map(u64::to_le_bytes),
            );
            bytes.extend(0_u32.to_le_bytes());
        }
        let position = Position {
            index: Index::new(9),
            term: Term::new(1),
            time: LogTime::ZERO,
        };
        let (table, count) = decode_sessions(&mut Stream::of(bytes), position, None).ok()?;
        Some((table.len(), count))
    }

    #[test]
    fn a_trial_checks_and_counts_sessions_and_keeps_none() {
        assert_eq!(decode([1, 2]), Some((2, 2)));
        assert_eq!(trial::run(|| decode([1, 2])), Some((0, 2)));
        assert_eq!(trial::run(|| decode([2, 1])), None);
    }
}
