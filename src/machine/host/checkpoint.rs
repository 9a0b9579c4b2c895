//! Writes a checkpoint, which is a snapshot of a group's state at one index. `thawed.rs` reads it back.
//!
//! A checkpoint begins with the state of the host (the runner of the state machine), such as the sessions and timers.
//! Every replica writes the same bytes for this part at the same index. The *residual* follows: the part of the state
//! that the machine serialises itself.
//!
//! The state may be large, so there are two steps. `Host::freeze` takes a cheap copy, in which the large collections
//! are copy-on-write. `FrozenHost::encode_to` can then run on another thread, and writes the bytes piece by piece.
//!
//! A newer binary does not by itself write a newer format. The group's *rules* (its cluster version) must allow that
//! format first. So a node can go back to an older binary until the rules are raised.
//!
//! A checkpoint has these parts, in this order. Each part marked "list of" begins with its length, a `u32`.
//!
//! ```text
//!  formats  part
//!  all      magic "MGCP", format u16, name of the machine
//!  1        machine version, options, limits
//!  2-5      settings, see `settings.rs`
//!  all      index u64, term u32, log time u64
//!  5        the log entries that the machine keeps as part of its state, see `live_set.rs`
//!  all      effect chain (a running hash of all results), 16 bytes
//!  all      list of earlier values of the effect chain: index u64, 16 bytes
//!  all      list of the indexes of skipped entries: u64
//!  all      time at which the timeouts of all sessions were last restarted, u64
//!  all      list of ended sessions, in the order in which they ended
//!  all      list of open sessions with their cached outputs, by ascending id
//!  3-5      timers and skipped callbacks, see `supplement.rs`
//!  4-5      time at which a new leader last postponed the expiry of all sessions, u64
//!  4-5      base that is added to an index to get a serial number, u64
//!  1        length of the residual, u64
//!  all      residual, up to the end
//! ```

use crate::encoding::pieces::{CountingSink, Sink};
use crate::entries::limits::{Limits, LimitsLayout};
use crate::host::host::Host;
use crate::host::registry::Registry;
use crate::host::stopped::{StopReason, Stopped};
use crate::host::supplement::{self, EventCodec, Supplement};
use crate::interface::operations::Frozen;
use crate::kept::live_set::LiveSet;
use crate::sessions::session_table::SessionTable;
use crate::shared;
use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;
use margay_types::{Index, LogTime, Rules, Term};
use zerocopy::IntoBytes;

pub(super) const MAGIC: [u8; 4] = *b"MGCP";
/// The format that groups at `Rules::FIRST` write.
pub(super) const FORMAT_1: u16 = 1;
/// Adds all settings, and omits the length of the residual, so that its size need not be known before it is written.
pub(super) const FORMAT_2: u16 = 2;
/// Adds events, timers and skipped callbacks.
pub(super) const FORMAT_3: u16 = 3;
/// Adds the time at which a new leader last postponed the expiry of all sessions, and the base of serial numbers.
pub(super) const FORMAT_4: u16 = 4;
/// Adds the list of log entries that the machine keeps as part of its state. This format is written only once the
/// machine has kept an entry. Before that, some replicas may run a binary that lacks this format, and all replicas must
/// write the same bytes.
pub(super) const FORMAT_5: u16 = 5;

/// A copy of a host's state at one index, which can be encoded as a checkpoint (a snapshot) later and on another
/// thread.
pub struct FrozenHost {
    name: Arc<str>,
    /// The group's settings at this index.
    stored_settings: StoredSettings,
    position: Position,
    /// The effect chain, which is the running hash of the results of all entries.
    chain: [u8; 16],
    /// Earlier values of the effect chain.
    chain_history: VecDeque<(Index, [u8; 16])>,
    /// The indexes of the entries that were skipped. An index stays here until the later entry that orders the skip is
    /// applied.
    skipped: shared::Map<u64, ()>,
    sessions: SessionTable,
    /// The timers and skipped callbacks. `None` before `Rules::EVENTS`.
    supplement: Option<Supplement>,
    /// The base that is added to an index to get a serial number, such as a fencing token. `None` before
    /// `Rules::READERS`.
    serial_base: Option<u64>,
    /// The log entries that the machine keeps as part of its state. `None` if it has never kept an entry, and before
    /// `Rules::KEEPING`.
    live: Option<LiveSet>,
    residual: Box<dyn Frozen>,
}

/// The group's settings, either as the separate fields of format 1 or as the encoded `Settings` of later formats.
pub(super) enum StoredSettings {
    Format1 {
        version: u32,
        options: Arc<[u8]>,
        limits: Limits,
    },
    Settings(Vec<u8>),
}

/// The index, term and log time (replicated clock) of the last applied entry.
#[derive(Clone, Copy)]
pub(super) struct Position {
    pub(super) index: Index,
    pub(super) term: Term,
    pub(super) time: LogTime,
}

const _: () = {
    const fn is_send<T: Send>() {}
    is_send::<FrozenHost>();
    is_send::<Registry>();
};

impl Host {
    /// Takes a copy of the current state for a checkpoint (a snapshot). The cost depends mainly on the state machine's
    /// own `freeze`.
    ///
    /// # Errors
    /// Fails if the host has stopped, if an entry is only partly applied, or if the state machine panics.
    ///
    /// For a machine that keeps log entries as part of its state, this also fails in two more cases:
    ///
    /// * The machine was restored from a checkpoint, and has not got all its kept entries back yet.
    /// * The machine has released a kept entry in a read-only call.
    pub fn freeze(&self) -> Result<FrozenHost, Stopped> {
        if let Some(stopped) = self.stopped() {
            return Err(stopped.clone());
        }
        if self.is_paused() {
            return Err(Stopped {
                index: self.applied_index.next(),
                operation: None,
                reason: StopReason::Refused,
                message: "an entry is only partly applied".into(),
            });
        }
        let machine = self
            .machine
            .as_ref()
            .expect("a host that has not stopped has its machine");
        self.check_readable("a query")?;
        let mut residual = None;
        (self.guard)(&mut || residual = Some(machine.freeze(self.version))).map_err(|message| {
            Stopped {
                index: self.applied_index,
                operation: None,
                reason: StopReason::Panicked,
                message,
            }
        })?;
        self.check_readable("`freeze`")?;
        let stored_settings = if self.rules == Rules::FIRST {
            StoredSettings::Format1 {
                version: self.version,
                options: self.options.clone(),
                limits: self.limits,
            }
        } else {
            StoredSettings::Settings(self.settings())
        };
        Ok(FrozenHost {
            name: self.name.clone(),
            stored_settings,
            position: Position {
                index: self.applied_index,
                term: self.term,
                time: self.log_time,
            },
            chain: self.chain.value(),
            chain_history: self.chain.history().clone(),
            skipped: self.skipped.clone(),
            sessions: self.sessions.clone(),
            supplement: (self.rules >= Rules::EVENTS).then(|| Supplement {
                timers: self.timers.clone(),
                skips: self.skips.clone(),
            }),
            serial_base: (self.rules >= Rules::READERS).then_some(self.serial_base),
            live: self
                .live()
                .filter(|live| live.has_ever_kept() && self.rules >= Rules::KEEPING)
                .cloned(),
            residual: residual.expect("a guard calls what it is given"),
        })
    }
}

impl FrozenHost {
    /// Returns the index of the last entry that was applied to this state.
    #[must_use]
    pub fn index(&self) -> Index {
        self.position.index
    }

    /// Appends the encoded checkpoint to `out`. This may run on any thread. The caller must catch panics of the state
    /// machine's encoder.
    pub fn encode(&self, out: &mut Vec<u8>) {
        self.encode_to(out);
    }

    /// Writes the encoded checkpoint to `sink`, piece by piece. In format 1, the state machine's state is encoded
    /// twice: once to measure its length, and once to write it.
    pub fn encode_to(&self, sink: &mut dyn Sink) {
        sink.put(&MAGIC);
        match &self.stored_settings {
            StoredSettings::Format1 {
                version,
                options,
                limits,
            } => {
                sink.put(&FORMAT_1.to_le_bytes());
                put_bytes(sink, self.name.as_bytes());
                sink.put(&version.to_le_bytes());
                put_bytes(sink, options);
                sink.put(LimitsLayout::from(*limits).as_bytes());
            }
            StoredSettings::Settings(settings) => {
                let format = self.supplement.as_ref().map_or(FORMAT_2, |_| FORMAT_3);
                let format = self.serial_base.map_or(format, |_| FORMAT_4);
                let format = self.live.as_ref().map_or(format, |_| FORMAT_5);
                sink.put(&format.to_le_bytes());
                put_bytes(sink, self.name.as_bytes());
                put_bytes(sink, settings);
            }
        }
        put_u64(sink, self.position.index.number());
        sink.put(&self.position.term.number().to_le_bytes());
        put_u64(sink, self.position.time.number());
        if let Some(live) = &self.live {
            live.write(sink);
        }
        sink.put(&self.chain);
        put_count(sink, self.chain_history.len());
        for (index, value) in &self.chain_history {
            put_u64(sink, index.number());
            sink.put(value);
        }
        put_count(sink, self.skipped.len());
        for (index, ()) in self.skipped.iter() {
            put_u64(sink, *index);
        }
        let events = self.supplement.as_ref().map(|_| EventCodec::default());
        encode_sessions(&self.sessions, events, sink);
        if let Some(supplement) = &self.supplement {
            supplement.write(sink);
        }
        if let Some(serial_base) = self.serial_base {
            put_u64(sink, self.sessions.floors().extended.number());
            put_u64(sink, serial_base);
        }
        if let StoredSettings::Format1 { .. } = self.stored_settings {
            let mut length = CountingSink::default();
            self.residual.write_to(&mut length);
            put_u64(sink, length.0);
        }
        self.residual.write_to(sink);
    }
}

fn put_u64(sink: &mut dyn Sink, number: u64) {
    sink.put(&number.to_le_bytes());
}

fn put_count(sink: &mut dyn Sink, count: usize) {
    let count = u32::try_from(count).expect("every list of a checkpoint is limited below 2^32");
    sink.put(&count.to_le_bytes());
}

/// Writes `bytes` with a length prefix, as `Stream::bytes` expects.
pub(super) fn put_bytes(sink: &mut dyn Sink, bytes: &[u8]) {
    put_u64(sink, bytes.len() as u64);
    sink.put(bytes);
}

/// Writes the ended and the open sessions. `events` writes each session's pending events, and is `None` before format
/// 3.
fn encode_sessions(sessions: &SessionTable, mut events: Option<EventCodec>, sink: &mut dyn Sink) {
    put_u64(sink, sessions.floors().refreshed.number());
    put_count(sink, sessions.ended_count());
    for ended in sessions.ended() {
        put_u64(sink, ended.session.number());
        sink.put(&ended.client.bytes());
        put_u64(sink, ended.attempt);
        sink.put(&[ended.end as u8]);
    }
    put_count(sink, sessions.len());
    for session in sessions.iter() {
        put_u64(sink, session.id.number());
        sink.put(&session.client.bytes());
        put_u64(sink, session.attempt);
        put_u64(sink, session.timeout_ns);
        put_u64(sink, session.active_at.number());
        put_u64(sink, session.events_received);
        put_u64(sink, session.event_counter);
        put_u64(sink, session.acknowledged_below().number());
        put_count(sink, session.outputs().len());
        for output in session.outputs() {
            put_u64(sink, output.index.number());
            put_u64(sink, output.event_counter);
            sink.put(&output.code.number().to_le_bytes());
            put_bytes(sink, output.bytes());
            if events.is_some() {
                supplement::write_output_trailer(output, sink);
            }
        }
        if let Some(events) = &mut events {
            events.write(session, sessions.owners.owner_of(session.id), sink);
        }
    }
}
