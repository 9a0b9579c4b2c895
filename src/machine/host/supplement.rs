//! Writes and reads the parts that checkpoints have since format 3: the unacknowledged events of sessions, the timers,
//! and the calls into the state machine that an operator has skipped. `checkpoint.rs` shows the rest of the layout.
//!
//! An *event* is a message from the machine to sessions. It is identified by the index of its log entry and by its
//! *ordinal*, which numbers the events of that entry. Its payload is written only at its first occurrence, however many
//! sessions have yet to receive it.
//!
//! ```text
//! After each cached output of a command:
//!     u32   count of receivers: the sessions that must receive the command's events before it is answered
//!     u32   digest of the command (0 before cluster version 12)
//!     if the count is not 0:
//!         u64   log time
//!         for each receiver: session u64, event number u64
//!
//! After each session:
//!     u32   overflow policy (whether the session ends if its events must be dropped)
//!     u32   flags: revoked, owned (0 before cluster version 9)
//!     u64   count of events
//!     u64   the owner (only if owned)
//!     for each event:
//!         index u64, ordinal u64
//!         only at its first occurrence: log time u64, length u64, payload
//!
//! After all sessions:
//!     u64   number of timers ever set
//!     u64   count of timers
//!     for each timer: key (16 bytes), deadline u64, period u64, creation number u64
//!     u64   count of skipped calls
//!     for each call: index u64, number within that entry u64
//! ```

use crate::encoding::pieces::{DecodeError, Sink, Stream};
use crate::encoding::trial;
use crate::entries::command_digest::CommandDigest;
use crate::entries::payload::Callback;
use crate::host::skips::Skips;
use crate::interface::timers::{Timer, Timers};
use crate::results::event::{Awaited, Event};
use crate::sessions::session::{CachedOutput, Session};
use alloc::boxed::Box;
use alloc::collections::btree_map::Entry;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use margay_types::mutant::{self, Mutant};
use margay_types::{Index, LogTime, Overflow, PrincipalId, SessionId};

/// The flag for a session that an operator has revoked. The code handles the overflow policy and the flags as one
/// `u64`, with the flags in the upper half.
const REVOKED: u64 = 1 << 32;
/// The flag for a session that is owned by a principal (an authenticated identity).
const OWNED: u64 = 1 << 33;

/// Writes or reads the events of sessions. It remembers the events so far, by index and ordinal, because only the first
/// occurrence of an event has its payload.
#[derive(Default)]
pub(super) struct EventCodec {
    written: BTreeSet<(Index, u64)>,
    read: BTreeMap<(Index, u64), ReadEvent>,
}

/// The log time and the bytes of an event.
type ReadEvent = (LogTime, Arc<[u8]>);

impl EventCodec {
    /// Writes the part that follows a session: its overflow policy, flags, owner and events.
    pub(super) fn write(
        &mut self,
        session: &Session,
        owner: Option<PrincipalId>,
        sink: &mut dyn Sink,
    ) {
        let flags = owner.map_or(0, |_| OWNED) | if session.is_revoked { REVOKED } else { 0 };
        let count = session.events_after(0).count() as u64;
        put_u64s(sink, [session.overflow as u64 | flags, count]);
        if let Some(owner) = owner {
            put_u64s(sink, [owner.number()]);
        }
        for (_, event) in session.events_after(0) {
            put_u64s(sink, [event.index.number(), event.ordinal]);
            if self.written.insert((event.index, event.ordinal)) {
                put_u64s(sink, [event.time.number(), event.bytes.len() as u64]);
                sink.put(event.bytes);
            }
        }
    }

    /// Reads the part that follows a session into `session`, and returns the session's owner.
    pub(super) fn read(
        &mut self,
        session: &mut Session,
        bytes: &mut Stream,
    ) -> Result<Option<PrincipalId>, DecodeError> {
        let [overflow, count] = take_u64s(bytes)?;
        let owner = (overflow & OWNED != 0).then(|| bytes.u64()).transpose()?;
        session.is_revoked = overflow & REVOKED != 0;
        let overflow = u32::try_from(overflow & !(REVOKED | OWNED))
            .ok()
            .and_then(Overflow::from_number);
        session.overflow = overflow.ok_or(DecodeError)?;
        if count > session.event_counter - session.events_received {
            return Err(DecodeError);
        }
        for _ in 0..count {
            let (index, ordinal) = (Index::new(bytes.u64()?), bytes.u64()?);
            let (time, payload) = match self.read.entry((index, ordinal)) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(vacant) => {
                    let (time, payload) = (LogTime::new(bytes.u64()?), bytes.bytes()?);
                    // A *trial* only checks that the checkpoint can be decoded, so it discards the payload.
                    let stored = if trial::is_active() {
                        &payload[..0]
                    } else {
                        payload
                    };
                    vacant.insert((time, Arc::from(stored)))
                }
            };
            if mutant::is(Mutant::EventsNotRestored) {
                continue;
            }
            let event = Event {
                index,
                time: *time,
                ordinal,
                bytes: payload,
            };
            let pending = session.pending.get_or_insert_default();
            pending.push(&event, Some(payload));
        }
        Ok(owner.map(PrincipalId::new))
    }
}

/// Writes the part that follows a cached output. The count of receivers and the digest share one `u64`.
pub(super) fn write_output_trailer(output: &CachedOutput, sink: &mut dyn Sink) {
    let digest = u64::from(output.digest.0) << 32;
    let Some(awaited) = output.awaited() else {
        return put_u64s(sink, [digest]);
    };
    put_u64s(
        sink,
        [
            digest | awaited.receivers.len() as u64,
            awaited.time.number(),
        ],
    );
    for (session, number) in &awaited.receivers {
        put_u64s(sink, [session.number(), *number]);
    }
}

/// Reads the part that follows a cached output, and adds it to `output`.
pub(super) fn read_output_trailer(
    mut output: CachedOutput,
    bytes: &mut Stream,
) -> Result<CachedOutput, DecodeError> {
    let count = bytes.u32()?;
    output.digest = CommandDigest(bytes.u32()?);
    if count == 0 {
        return Ok(output);
    }
    let (time, mut receivers) = (LogTime::new(bytes.u64()?), Vec::new());
    for _ in 0..count {
        receivers.push((SessionId::new(bytes.u64()?), bytes.u64()?));
    }
    Ok(output.with_awaited(Awaited {
        time,
        receivers: receivers.into(),
    }))
}

/// The part of a checkpoint that follows all sessions: the timers and the skipped callbacks.
#[derive(Default)]
pub(super) struct Supplement {
    pub(super) timers: Option<Box<Timers>>,
    pub(super) skips: Option<Box<Skips>>,
}

impl Supplement {
    pub(super) fn write(&self, sink: &mut dyn Sink) {
        let timers = self.timers.clone().unwrap_or_default();
        put_u64s(sink, [timers.created_count, timers.len() as u64]);
        timers
            .iter()
            .for_each(|timer| put_u64s(sink, timer.as_array()));
        let skipped = self.skips.clone().unwrap_or_default().skipped;
        put_u64s(sink, [skipped.len() as u64]);
        for callback in skipped {
            put_u64s(sink, [callback.index().number(), callback.number()]);
        }
    }

    /// Reads the timers and the skipped callbacks. The timers must be sorted by deadline and creation number.
    pub(super) fn read(bytes: &mut Stream) -> Result<Self, DecodeError> {
        let (mut timers, mut previous_rank) = (Timers::default(), None);
        timers.created_count = bytes.u64()?;
        for _ in 0..bytes.u64()? {
            let timer = Timer::from_array(take_u64s(bytes)?);
            let rank = Some((timer.deadline, timer.creation));
            if rank <= previous_rank
                || timer.creation > timers.created_count
                || timers.contains(timer.key)
            {
                return Err(DecodeError);
            }
            previous_rank = rank;
            if mutant::is(Mutant::TimersNotRestored) {
                continue;
            }
            let timer = match mutant::is(Mutant::TimerTwiceAfterRestart) {
                true => Timer {
                    deadline: LogTime::new(timer.deadline.number().saturating_sub(timer.period_ns)),
                    ..timer
                },
                false => timer,
            };
            timers.put(timer);
        }
        let mut skips: Option<Box<Skips>> = None;
        for _ in 0..bytes.u64()? {
            let callback = Callback::new(Index::new(bytes.u64()?), bytes.u64()?);
            skips.get_or_insert_default().skipped.insert(callback);
        }
        let timers = (timers.created_count > 0).then(|| Box::new(timers));
        Ok(Self { timers, skips })
    }
}

fn put_u64s<const N: usize>(sink: &mut dyn Sink, numbers: [u64; N]) {
    sink.put(numbers.map(u64::to_le_bytes).as_flattened());
}

fn take_u64s<const N: usize>(bytes: &mut Stream) -> Result<[u64; N], DecodeError> {
    let mut numbers = [0; N];
    for number in &mut numbers {
        *number = bytes.u64()?;
    }
    Ok(numbers)
}
