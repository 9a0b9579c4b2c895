//! Defines the *envelope*, which addresses a message from one replica of a Raft group to another.

use margay_types::{GroupId, ReplicaNumber};
use zerocopy::little_endian::{U16, U32};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// The group, the sender and the receiver of a message between replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Envelope {
    /// The group to which both replicas belong.
    pub group: GroupId,
    /// The sender's replica number in the group.
    pub from: ReplicaNumber,
    /// The receiver's replica number in the group.
    pub to: ReplicaNumber,
}

/// The wire layout of an `Envelope`. A message that has an envelope begins with it.
#[derive(Clone, Copy, Debug, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
pub(super) struct EnvelopeLayout {
    group: U32,
    from: U16,
    to: U16,
}

impl From<Envelope> for EnvelopeLayout {
    fn from(envelope: Envelope) -> Self {
        Self {
            group: U32::new(envelope.group.number()),
            from: U16::new(envelope.from.number()),
            to: U16::new(envelope.to.number()),
        }
    }
}

impl From<EnvelopeLayout> for Envelope {
    fn from(layout: EnvelopeLayout) -> Self {
        Self {
            group: GroupId::new(layout.group.get()),
            from: ReplicaNumber::new(layout.from.get()),
            to: ReplicaNumber::new(layout.to.get()),
        }
    }
}
