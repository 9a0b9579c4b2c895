//! Encodes the origin of a request in its 64-bit request number. The response repeats the number, so the client needs
//! no table of requests in flight.
//!
//! ```text
//!   63   61 60      39 38      31 30     23 22       0
//!   │ kind │   slot    │ generation │ epoch │  sequence │
//! ```
//!
//! * The *slot* is the position of a session or a query in its table.
//! * The *generation* counts the reuses of that slot.
//! * The *epoch* changes whenever the session rebinds to a leader or resends, so that stale refusals can be ignored.
//! * The *sequence* is the sequence number of a command.
//!
//! Only the low bits of a generation and of a sequence number fit. That is enough to tell a session's requests in
//! flight apart. The slot of a query, however, may be reused hundreds of times while a slow node still works on an old
//! answer. So a query stores its whole generation, and uses the epoch and sequence fields for the higher bits.
//!
//! Some other kinds of request also use the fields differently (see `RequestKind`).

use crate::protocol::keys::SessionKey;
use crate::protocol::state::session::Session;
use margay_types::SequenceNumber;

/// The kind of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestKind {
    /// Opens a session, or attaches it to a connection. With a nonzero sequence, it attaches the session to a replica
    /// for reading, and not to the leader.
    Bind = 1,
    Command = 2,
    Close = 3,
    Query = 4,
    /// Keeps sessions alive. With a nonzero sequence, it is a *renewal*, which the leader confirms through the log.
    KeepAlive = 5,
    /// Requests the map of the cluster. With sequence 1 or 2, it asks which cluster the node belongs to. With a nonzero
    /// slot, it is a *probe*, which asks who leads a group.
    Map = 6,
    /// Subscribes to a session's events. The sequence is the number of that subscription.
    Listen = 7,
}

/// The fields of a request number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RequestNumber {
    pub(crate) kind: RequestKind,
    pub(crate) slot: u32,
    pub(crate) generation: u32,
    pub(crate) epoch: u8,
    /// The low bits of the sequence number.
    pub(crate) sequence: u64,
}

pub(crate) const SLOT_MASK: u32 = (1 << 22) - 1;
pub(crate) const GENERATION_MASK: u32 = 0xff;
pub(crate) const SEQUENCE_MASK: u64 = (1 << 23) - 1;

// The low bits of a sequence number must identify one command in a session's window of up to 65,535 commands.
const _: () = assert!(
    SEQUENCE_MASK > 2 * 65_535,
    "a window is found by its low bits"
);

impl RequestNumber {
    /// Returns the number for a request of a session.
    pub(super) fn of_session(
        key: SessionKey,
        session: &Session,
        kind: RequestKind,
        sequence: SequenceNumber,
    ) -> Self {
        Self {
            kind,
            slot: key.slot,
            generation: key.generation & GENERATION_MASK,
            epoch: session.epoch,
            sequence: sequence.number(),
        }
    }

    /// Returns a number in which only the kind is set, for a request that belongs to no single session or query.
    pub(crate) const fn plain(kind: RequestKind) -> Self {
        Self {
            kind,
            slot: 0,
            generation: 0,
            epoch: 0,
            sequence: 0,
        }
    }

    pub(crate) const fn pack(self) -> u64 {
        (self.kind as u64) << 61
            | ((self.slot & SLOT_MASK) as u64) << 39
            | ((self.generation & GENERATION_MASK) as u64) << 31
            | (self.epoch as u64) << 23
            | self.sequence & SEQUENCE_MASK
    }

    /// Returns the number for a query. The bits of `generation` are spread over the generation, epoch and sequence
    /// fields.
    pub(crate) const fn of_query(slot: u32, generation: u32) -> Self {
        let [_, epoch, _, _] = generation.to_le_bytes();
        Self {
            kind: RequestKind::Query,
            slot,
            generation: generation & GENERATION_MASK,
            epoch,
            sequence: (generation >> 16) as u64,
        }
    }

    /// Reassembles the whole generation of a query from the generation, epoch and sequence fields.
    pub(crate) fn query_generation(self) -> u32 {
        let high_bits = u32::try_from(self.sequence & 0xffff).unwrap_or_default();
        high_bits << 16 | u32::from(self.epoch) << 8 | self.generation
    }

    /// Unpacks a request number. Returns `None` if its kind is invalid.
    pub(crate) fn unpack(number: u64) -> Option<Self> {
        let kind = match number >> 61 {
            1 => RequestKind::Bind,
            2 => RequestKind::Command,
            3 => RequestKind::Close,
            4 => RequestKind::Query,
            5 => RequestKind::KeepAlive,
            6 => RequestKind::Map,
            7 => RequestKind::Listen,
            _ => return None,
        };
        let bits = |shift: u32, mask: u32| {
            u32::try_from(number >> shift & u64::from(mask)).unwrap_or_default()
        };
        Some(Self {
            kind,
            slot: bits(39, SLOT_MASK),
            generation: bits(31, GENERATION_MASK),
            epoch: u8::try_from(number >> 23 & 0xff).unwrap_or_default(),
            sequence: number & SEQUENCE_MASK,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pack_and_unpack_round_trip() {
        let number = RequestNumber {
            kind: RequestKind::Query,
            slot: 70_000,
            generation: 200,
            epoch: 255,
            sequence: 9,
        };
        assert_eq!(RequestNumber::unpack(number.pack()), Some(number));
        assert_eq!(RequestNumber::unpack(0), None);
    }

    #[test]
    fn a_query_keeps_its_whole_generation() {
        for generation in [0, 0xff, 0x100, 0x1_0000, 0x0102_0304, u32::MAX] {
            let number = RequestNumber::of_query(SLOT_MASK, generation).pack();
            let unpacked = RequestNumber::unpack(number).unwrap();
            assert_eq!(unpacked.query_generation(), generation);
            assert_eq!(
                (unpacked.kind, unpacked.slot),
                (RequestKind::Query, SLOT_MASK)
            );
        }
    }
}
