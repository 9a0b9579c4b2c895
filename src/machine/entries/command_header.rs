//! Defines the 24-byte header at the start of every command's payload.
//!
//! The header names the client's session and the command's sequence number in that session, so that a retried command
//! is applied only once. The client writes the header, and the log stores it unchanged.
//!
//! | Offset | Type | Field                   | Meaning                                                          |
//! |--------|------|-------------------------|------------------------------------------------------------------|
//! | 0      | u64  | `session`               | The session's id.                                                |
//! | 8      | u64  | `sequence`              | The command's sequence number.                                   |
//! | 16     | u16  | `acknowledged_distance` | `sequence` minus `acknowledged_below`.                           |
//! | 18     | u16  | `parts`                 | Reserved, and must be zero.                                      |
//! | 20     | u16  | `operation`             | The operation's id.                                              |
//! | 22     | u16  | `flags`                 | Bit 0: `events_received` follows. Bits 1-2: `Level`. Others: 0.  |
//!
//! The header is followed by `events_received` (a `u64`) if its flag is set, and then by the operation's arguments.
//!
//! * With `acknowledged_below`, the client promises not to ask again for the outputs of commands with lower sequence
//!   numbers.
//! * `events_received` is the number of the last event that the client has received. An *event* is a message that the
//!   state machine publishes to a session.
//! * In a command of level `None`, the first three fields are zero.

use margay_types::{OperationId, SequenceNumber, SessionId};
use zerocopy::little_endian::{U16, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// The operation id with which a client abandons a command. The client sends a `SKIP` under the sequence number of that
/// command. If the `SKIP` is applied first, it uses up the number, and the abandoned command is never applied.
pub const SKIP: OperationId = OperationId::new(0xFFFF);

/// The size of a `CommandHeader`, in bytes.
pub const COMMAND_HEADER_BYTES: usize = 24;

const EVENTS_RECEIVED_FLAG: u16 = 1;
/// The position of the consistency level in `flags`. Its values are 0 for `Sequential`, 1 for `Linearizable` and 2 for
/// `None`.
const LEVEL_SHIFT: u32 = 1;
const LEVEL_MASK: u16 = 0b110;

/// The consistency level of a command. It determines whether the command belongs to a session, and whether its answer
/// waits for the events that the command publishes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Level {
    /// The command is answered as soon as it is applied, without waiting for the delivery of its events.
    #[default]
    Sequential,
    /// The command is answered when each session to which it published events has received them or has ended. The state
    /// machine's `EVENT_WAIT_MS_MAX` limits how long the answer waits for that.
    Linearizable,
    /// The command has no session. It is not ordered with the client's other commands, and retries are not detected.
    None,
}

/// The encoded header at the start of a command's payload: session, sequence number, acknowledgement, operation id and
/// flags.
#[derive(Clone, Copy, Debug, FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
pub struct CommandHeader {
    session: U64,
    sequence: U64,
    acknowledged_distance: U16,
    parts: U16,
    operation: U16,
    flags: U16,
}

const _: () = assert!(
    size_of::<CommandHeader>() == COMMAND_HEADER_BYTES,
    "decided layout"
);

/// The reason why a command's header is invalid. Margay's own clients never write such a header.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HeaderError {
    /// The payload ends within the header, or within the `events_received` that the header announces.
    #[error("the command is shorter than its header")]
    Short,
    /// The header has an unknown flag or consistency level.
    #[error("the command has flags of another version")]
    Flags,
    /// The session, the sequence number and the acknowledgement are inconsistent. For example, a command with a session
    /// has sequence number 0, or its `acknowledged_below` would be less than 1.
    #[error("session, number and acknowledgement of the command contradict each other")]
    Numbers,
    /// The reserved field `parts` is not zero.
    #[error("a plain command has parts")]
    Parts,
}

/// A command's decoded header, and the encoded arguments that follow it in the payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommandView<'a> {
    /// The command's session. Absent for a command sent with `Level::None`.
    pub session: Option<SessionId>,
    /// The command's sequence number in its session, starting at 1. It is 0 for a command without a session.
    pub sequence: SequenceNumber,
    /// The client will not ask again for the outputs of commands with a sequence number below this one.
    pub acknowledged_below: SequenceNumber,
    /// The id of the operation.
    pub operation: OperationId,
    /// The consistency level, which determines when the command is answered.
    pub level: Level,
    /// The number of the last event that the client has received, if the command reports it.
    pub events_received: Option<u64>,
    /// The encoded arguments of the operation.
    pub bytes: &'a [u8],
}

impl CommandHeader {
    /// Creates the header of a command that belongs to a session, at level `Sequential`.
    ///
    /// # Panics
    /// Panics if `session` is 0, if `acknowledged_below` is not in `1..=sequence`, or if it is more than 65,535 below
    /// `sequence`.
    #[must_use]
    pub fn new(
        session: SessionId,
        sequence: SequenceNumber,
        acknowledged_below: SequenceNumber,
        operation: OperationId,
    ) -> Self {
        assert!(
            session.number() > 0,
            "a session's id is an index, so it is not 0"
        );
        assert!(
            acknowledged_below.number() > 0,
            "sequence numbers start at 1"
        );
        assert!(
            acknowledged_below <= sequence,
            "{acknowledged_below} acknowledged, although {sequence} is only asked now"
        );
        let distance = sequence.number() - acknowledged_below.number();
        let distance = u16::try_from(distance).expect("a window is at most 65,535 commands");
        Self {
            session: session.number().into(),
            sequence: sequence.number().into(),
            acknowledged_distance: distance.into(),
            parts: U16::ZERO,
            operation: operation.number().into(),
            flags: U16::ZERO,
        }
    }

    /// Creates the header of a command of level `None`, which has no session.
    #[must_use]
    pub fn without_session(operation: OperationId) -> Self {
        Self {
            session: U64::ZERO,
            sequence: U64::ZERO,
            acknowledged_distance: U16::ZERO,
            parts: U16::ZERO,
            operation: operation.number().into(),
            flags: (2 << LEVEL_SHIFT).into(),
        }
    }

    /// Returns this header with the level set to `Linearizable`. The command must have a session.
    #[must_use]
    pub fn linearizable(mut self) -> Self {
        assert!(
            self.session.get() != 0,
            "a command of level none has no other level"
        );
        self.flags = (self.flags.get() & !LEVEL_MASK | 1 << LEVEL_SHIFT).into();
        self
    }

    /// Returns this header with the flag that announces `events_received`. The caller must append that `u64`, the
    /// number of the last received event, after the header.
    #[must_use]
    pub fn with_events_received(mut self) -> Self {
        self.flags = (self.flags.get() | EVENTS_RECEIVED_FLAG).into();
        self
    }

    /// Updates `acknowledged_below` in an encoded command. A client calls this before it sends or resends the command,
    /// to acknowledge the outputs that it has received in the meantime. Does nothing if the command has no session, or
    /// if `payload` is shorter than a header.
    ///
    /// # Panics
    /// Panics if `acknowledged_below` is above the command's sequence number or more than 65,535 below it, as
    /// [`Self::new`] does.
    pub fn acknowledge(payload: &mut [u8], acknowledged_below: SequenceNumber) {
        let Ok((header, _)) = Self::mut_from_prefix(payload) else {
            return;
        };
        if header.session.get() == 0 {
            return;
        }
        let distance = header
            .sequence
            .get()
            .checked_sub(acknowledged_below.number());
        let distance = distance.expect("what is sent again is not acknowledged");
        let distance = u16::try_from(distance).expect("a window is at most 65,535 commands");
        header.acknowledged_distance = distance.into();
    }

    /// Adds the optional settings to the encoded header in `payload`: the level, if it is `Linearizable`, and
    /// `events_received`, if it is given. Call this before appending the operation's arguments.
    ///
    /// # Panics
    /// Panics if `payload` is not exactly one header, or if a header without a session is made `Linearizable`.
    pub fn amend(payload: &mut alloc::vec::Vec<u8>, level: Level, events_received: Option<u64>) {
        let header = Self::mut_from_bytes(payload).expect("only the header is written");
        if level == Level::Linearizable {
            *header = header.linearizable();
        }
        if let Some(received) = events_received {
            *header = header.with_events_received();
            payload.extend_from_slice(&received.to_le_bytes());
        }
    }

    /// Returns the encoded header, which precedes the operation's arguments in the payload.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        self.as_bytes()
    }

    fn level(&self) -> Result<Level, HeaderError> {
        match (self.flags.get() & LEVEL_MASK) >> LEVEL_SHIFT {
            0 => Ok(Level::Sequential),
            1 => Ok(Level::Linearizable),
            2 => Ok(Level::None),
            _ => Err(HeaderError::Flags),
        }
    }
}

impl<'a> CommandView<'a> {
    /// Decodes a command's payload, and performs all checks that need neither the session nor the state machine.
    ///
    /// # Errors
    /// Returns a [`HeaderError`] if the header is invalid. The leader refuses such a command without appending it.
    #[inline(always)]
    pub fn decode(payload: &'a [u8]) -> Result<Self, HeaderError> {
        let (header, rest) =
            CommandHeader::ref_from_prefix(payload).map_err(|_| HeaderError::Short)?;
        let flags = header.flags.get();
        if flags & !(EVENTS_RECEIVED_FLAG | LEVEL_MASK) != 0 {
            return Err(HeaderError::Flags);
        }
        if header.parts.get() != 0 {
            return Err(HeaderError::Parts);
        }
        let level = header.level()?;
        let (events_received, bytes) = if flags & EVENTS_RECEIVED_FLAG == 0 {
            (None, rest)
        } else {
            let (received, rest) = U64::ref_from_prefix(rest).map_err(|_| HeaderError::Short)?;
            (Some(received.get()), rest)
        };
        let (session, sequence) = (header.session.get(), header.sequence.get());
        let distance = u64::from(header.acknowledged_distance.get());
        match level {
            Level::None if session != 0 || sequence != 0 || distance != 0 => {
                return Err(HeaderError::Numbers);
            }
            Level::None => {}
            Level::Sequential | Level::Linearizable => {
                if session == 0 || sequence == 0 || sequence == u64::MAX || distance >= sequence {
                    return Err(HeaderError::Numbers);
                }
            }
        }
        Ok(Self {
            session: (level != Level::None).then(|| SessionId::new(session)),
            sequence: SequenceNumber::new(sequence),
            acknowledged_below: SequenceNumber::new(sequence - distance),
            operation: OperationId::new(header.operation.get()),
            level,
            events_received,
            bytes,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec::Vec;

    fn header() -> CommandHeader {
        CommandHeader::new(
            SessionId::new(7),
            SequenceNumber::new(5),
            SequenceNumber::new(3),
            OperationId::new(9),
        )
    }

    #[test]
    fn a_header_decodes_to_the_encoded_values() {
        let mut payload = header()
            .linearizable()
            .with_events_received()
            .bytes()
            .to_vec();
        payload.extend_from_slice(&11_u64.to_le_bytes());
        payload.extend_from_slice(b"rest");
        let view = CommandView::decode(&payload).unwrap();
        assert_eq!(view.session, Some(SessionId::new(7)));
        assert_eq!(view.sequence, SequenceNumber::new(5));
        assert_eq!(view.acknowledged_below, SequenceNumber::new(3));
        assert_eq!(view.operation, OperationId::new(9));
        assert_eq!(view.level, Level::Linearizable);
        assert_eq!(view.events_received, Some(11));
        assert_eq!(view.bytes, b"rest");
    }

    #[test]
    fn fields_have_their_documented_offsets() {
        let bytes: Vec<u8> = header().bytes().to_vec();
        assert_eq!(bytes[0..8], 7_u64.to_le_bytes());
        assert_eq!(bytes[8..16], 5_u64.to_le_bytes());
        assert_eq!(bytes[16..18], 2_u16.to_le_bytes());
        assert_eq!(bytes[20..22], 9_u16.to_le_bytes());
    }

    #[test]
    fn unknown_flags_are_refused() {
        let mut payload = header().bytes().to_vec();
        payload[22] = 0b1000;
        assert_eq!(CommandView::decode(&payload), Err(HeaderError::Flags));
        payload[22] = 0b110;
        assert_eq!(CommandView::decode(&payload), Err(HeaderError::Flags));
    }

    #[test]
    fn an_acknowledgement_below_one_is_refused() {
        let mut payload = header().bytes().to_vec();
        payload[16] = 5;
        assert_eq!(CommandView::decode(&payload), Err(HeaderError::Numbers));
    }
}
