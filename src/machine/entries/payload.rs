//! Defines the fixed payload layouts of the log entries that Margay itself appends, such as those that manage client
//! sessions. The layout of commands is in `command_header.rs`.
//!
//! ```text
//!  open      client id (16 bytes) | attempt u64 | timeout ms u32 | overflow policy u32
//!  close     session u64
//!  expire    a list of: session u64
//!  refresh   a list of: session u64 | acknowledged below u64 | events received u64
//!  skip      index u64                           to skip a whole entry
//!            index u64 | callback number u64     to skip one call into the state machine
//!  settings  only the limits (see `limits.rs`), or all settings (see `settings.rs`)
//!  no-op, configuration, tick, checkpoint: this crate does not read their payloads
//! ```
//!
//! An expire entry whose list begins with 0 instead assigns a session's owner (`host/owning.rs`) or revokes a session
//! (`host/revoking.rs`).

use margay_types::Overflow;
use margay_types::{ClientId, Index, SequenceNumber, SessionId};
use zerocopy::little_endian::{U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// The maximum number of sessions that one entry expires. Further sessions are left for a later entry. An entry with a
/// longer list is invalid.
pub const EXPIRIES_PER_ENTRY_MAX: usize = 256;
/// The maximum number of sessions whose keep-alives one entry records. Further sessions are left for a later entry. An
/// entry with a longer list is invalid.
pub const REFRESHES_PER_ENTRY_MAX: usize = 16_384;
/// The shortest allowed session timeout, in milliseconds.
pub const SESSION_TIMEOUT_MS_MIN: u32 = 1_000;
/// The longest allowed session timeout, in milliseconds.
pub const SESSION_TIMEOUT_MS_MAX: u32 = 600_000;
/// The session timeout of a client that does not choose one, in milliseconds.
pub const SESSION_TIMEOUT_MS_DEFAULT: u32 = 5_000;

const _: () = assert!(size_of::<Open>() == 32, "decided layout");
const _: () = assert!(size_of::<Refresh>() == 24, "decided layout");
const _: () = assert!(size_of::<SessionNumber>() == 8, "decided layout");
const _: () = assert!(size_of::<Skip>() == 8, "decided layout");

/// The payload of an entry that opens a session.
#[derive(Clone, Copy, Debug, FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
pub struct Open {
    client: [u8; 16],
    attempt: U64,
    timeout_ms: U32,
    overflow: U32,
}

impl Open {
    /// Creates the payload that opens a session for `client`.
    ///
    /// The client numbers its attempts to open a session. Repeating an attempt returns the same session, as long as
    /// that session is open. A higher attempt replaces the client's previous session. There are two exceptions:
    ///
    /// * A session that an operator has revoked is neither returned nor replaced.
    /// * An attempt number from `keyed_attempt` replaces no session.
    ///
    /// # Panics
    /// Panics if the timeout is out of range.
    #[must_use]
    pub fn new(client: ClientId, attempt: u64, timeout_ms: u32) -> Self {
        assert!(
            (SESSION_TIMEOUT_MS_MIN..=SESSION_TIMEOUT_MS_MAX).contains(&timeout_ms),
            "a session timeout of {timeout_ms} ms is out of range"
        );
        Self {
            client: client.bytes(),
            attempt: attempt.into(),
            timeout_ms: timeout_ms.into(),
            overflow: U32::ZERO,
        }
    }

    /// Returns this payload with the given policy for a session that has too many unacknowledged events. Only groups at
    /// cluster version [`Rules::EVENTS`](margay_types::Rules::EVENTS) or later support a policy other than the default.
    #[must_use]
    pub fn with_overflow(self, overflow: Overflow) -> Self {
        let overflow = U32::new(overflow as u32);
        Self { overflow, ..self }
    }

    /// Returns the attempt number for a request that has an idempotency key.
    ///
    /// Each idempotency key gets a session of its own, whose attempt number identifies the request. The low 56 bits of
    /// the number come from `fingerprint`, a hash of the request. The top eight bits are the marker `0xA5`. An ordinary
    /// client counts its attempts, and never reaches such a large number.
    #[must_use]
    pub const fn keyed_attempt(fingerprint: u64) -> u64 {
        0xA5 << 56 | fingerprint >> 8
    }

    /// Returns whether `attempt` has the marker of [`Self::keyed_attempt`]. The marker denotes an idempotency key only
    /// since cluster version [`Rules::TRUST`](margay_types::Rules::TRUST).
    #[must_use]
    pub const fn is_keyed(attempt: u64) -> bool {
        attempt >> 56 == 0xA5
    }

    /// Returns the policy that applies when the session has too many unacknowledged events.
    #[must_use]
    pub fn overflow(&self) -> Overflow {
        Overflow::from_number(self.overflow.get()).unwrap_or_default()
    }

    /// Returns the id of the client that opens the session.
    #[must_use]
    pub fn client(&self) -> ClientId {
        ClientId::new(self.client)
    }

    /// Returns the attempt number. A client numbers its attempts to open a session.
    #[must_use]
    pub fn attempt(&self) -> u64 {
        self.attempt.get()
    }

    /// Returns how long the session stays open while its client is silent, in nanoseconds of log time (the group's
    /// replicated clock).
    #[must_use]
    pub fn timeout_ns(&self) -> u64 {
        u64::from(self.timeout_ms.get()) * 1_000_000
    }

    /// Returns whether the timeout is in range and the overflow policy is known.
    #[must_use]
    pub fn is_legal(&self) -> bool {
        let timeout_ms = self.timeout_ms.get();
        Overflow::from_number(self.overflow.get()).is_some()
            && (SESSION_TIMEOUT_MS_MIN..=SESSION_TIMEOUT_MS_MAX).contains(&timeout_ms)
    }
}

/// One session's keep-alive in a refresh entry, with the client's acknowledgements of outputs and events.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned,
)]
#[repr(C)]
pub struct Refresh {
    session: U64,
    acknowledged_below: U64,
    events_received: U64,
}

impl Refresh {
    /// Creates the record of a keep-alive of `session`.
    #[must_use]
    pub fn new(
        session: SessionId,
        acknowledged_below: SequenceNumber,
        events_received: u64,
    ) -> Self {
        Self {
            session: session.number().into(),
            acknowledged_below: acknowledged_below.number().into(),
            events_received: events_received.into(),
        }
    }

    /// Returns the session that sent the keep-alive.
    #[must_use]
    pub fn session(&self) -> SessionId {
        SessionId::new(self.session.get())
    }

    /// Returns the sequence number below which the client no longer needs the outputs of its commands.
    #[must_use]
    pub fn acknowledged_below(&self) -> SequenceNumber {
        SequenceNumber::new(self.acknowledged_below.get())
    }

    /// Returns the number of the last event that the client has received.
    #[must_use]
    pub fn events_received(&self) -> u64 {
        self.events_received.get()
    }
}

/// A session id as it is encoded in a close or expire entry.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned,
)]
#[repr(C)]
pub struct SessionNumber(U64);

impl SessionNumber {
    /// Encodes a session id.
    #[must_use]
    pub fn new(session: SessionId) -> Self {
        Self(session.number().into())
    }

    /// Returns the session id.
    #[must_use]
    pub fn session(&self) -> SessionId {
        SessionId::new(self.0.get())
    }
}

/// The payload of an entry that declares an earlier entry skipped, because the state machine could not apply it.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned,
)]
#[repr(C)]
pub struct Skip(U64);

/// Identifies one call into the state machine. Such a call applies a command, fires a timer, or reports the start or
/// end of a session.
///
/// This is also the payload of a skip entry that omits only this call. The rest of the entry that makes the call is
/// still applied.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    FromBytes,
    IntoBytes,
    Immutable,
    KnownLayout,
    Unaligned,
)]
#[repr(C)]
pub struct Callback {
    index: U64,
    number: U64,
}

impl Callback {
    /// Identifies call `number` of the entry at `index`. The calls of each entry are numbered from 1.
    #[must_use]
    pub fn new(index: Index, number: u64) -> Self {
        Self {
            index: index.number().into(),
            number: number.into(),
        }
    }

    /// Returns the index of the entry at which the call is made.
    #[must_use]
    pub fn index(&self) -> Index {
        Index::new(self.index.get())
    }

    /// Returns the number of the call among the calls of its entry, starting at 1.
    #[must_use]
    pub fn number(&self) -> u64 {
        self.number.get()
    }
}

impl Skip {
    /// Creates the payload that skips the entry at `index`.
    #[must_use]
    pub fn new(index: Index) -> Self {
        Self(index.number().into())
    }

    /// Returns the index of the entry to skip.
    #[must_use]
    pub fn index(&self) -> Index {
        Index::new(self.0.get())
    }
}
