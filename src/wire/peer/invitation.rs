//! Encodes and decodes an *invitation*, with which a group's leader asks a node to create a replica. The group's Raft
//! configuration must already include that replica.
//!
//! ```text
//!   0       4      6    8                 12               16                    24
//!   │ group │ from │ to │ recovery number │ machine length │ configuration index │ machine │ description ...
//!   │ u32   │ u16  │ u16│ u32             │ u32            │ u64                 │
//! ```
//!
//! `from` is the leader's replica number, and `to` is that of the new replica. `machine` is the name of the group's
//! state machine, and `machine length` is the size of that name in bytes. `description` holds the settings with which
//! the group was created. Every replica of the group stores the name and the description.

use super::envelope::{Envelope, EnvelopeLayout};
use crate::error::WireError;
use crate::frame::{FRAME_BYTES_MAX, FrameKind, FrameWriter, HEADER_BYTES};
use crate::layout;
use margay_types::Index;
use zerocopy::little_endian::{U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

const FORMAT_NAME: &str = "an invitation";

/// A leader's request that the receiving node create a replica of the leader's group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Invitation<'a> {
    /// The group, the leader as the sender, and the new replica as the receiver.
    pub envelope: Envelope,
    /// The group's recovery number, which changes when an operator lets the group continue without its quorum.
    pub recovery_number: u32,
    /// The log index of the committed configuration that includes the new replica.
    pub configuration: Index,
    /// The name of the group's state machine.
    pub machine: &'a str,
    /// The encoded settings with which the group was created: its version, its options and its first members. This
    /// crate does not interpret them.
    pub description: &'a [u8],
}

/// The fixed part of the body, before the name of the state machine.
#[derive(Clone, Copy, FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
struct Layout {
    envelope: EnvelopeLayout,
    recovery_number: U32,
    machine_length: U32,
    configuration: U64,
}

const _: () = assert!(size_of::<Layout>() == 24, "as drawn above");

/// Appends a `PeerInvitation` frame with `invitation` to `out`.
///
/// # Errors
/// Returns `TooLong` if the invitation does not fit into a frame. Nothing is appended in that case.
pub fn write_invitation(out: &mut Vec<u8>, invitation: &Invitation<'_>) -> Result<(), WireError> {
    let machine = invitation.machine.as_bytes();
    let have = size_of::<Layout>() + machine.len() + invitation.description.len();
    let max = FRAME_BYTES_MAX - HEADER_BYTES;
    let what = FORMAT_NAME;
    if have > max {
        return Err(WireError::TooLong { what, have, max });
    }
    let machine_length = u32::try_from(machine.len()).expect("it fits in a frame");
    let layout = Layout {
        envelope: invitation.envelope.into(),
        recovery_number: U32::new(invitation.recovery_number),
        machine_length: U32::new(machine_length),
        configuration: U64::new(invitation.configuration.number()),
    };
    let mut frame = FrameWriter::begin(out, FrameKind::PeerInvitation, 0);
    for part in [layout.as_bytes(), machine, invitation.description] {
        frame.body().extend_from_slice(part);
    }
    frame.finish();
    Ok(())
}

/// Decodes the body of a `PeerInvitation` frame.
///
/// # Errors
/// Fails if the body is too short, or if the name of the state machine is not UTF-8.
pub fn invitation(body: &[u8]) -> Result<Invitation<'_>, WireError> {
    let bad_body = || WireError::BadBody { what: FORMAT_NAME };
    let (layout, remainder) = layout::take::<Layout>(FORMAT_NAME, body)?;
    let length = usize::try_from(layout.machine_length.get()).map_err(|_| bad_body())?;
    let (machine, description) = remainder.split_at_checked(length).ok_or_else(bad_body)?;
    Ok(Invitation {
        envelope: layout.envelope.into(),
        recovery_number: layout.recovery_number.get(),
        configuration: Index::new(layout.configuration.get()),
        machine: core::str::from_utf8(machine).map_err(|_| bad_body())?,
        description,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::splitter::Splitter;
    use margay_types::{GroupId, ReplicaNumber};

    #[test]
    fn an_invitation_is_read_as_it_was_written() {
        let written = Invitation {
            envelope: Envelope {
                group: GroupId::new(7),
                from: ReplicaNumber::new(1),
                to: ReplicaNumber::new(4),
            },
            recovery_number: 2,
            configuration: Index::new(90),
            machine: "map",
            description: &[1, 2, 3],
        };
        let mut bytes = Vec::new();
        write_invitation(&mut bytes, &written).expect("it is short");
        let mut splitter = Splitter::default();
        let frame = splitter.split(&bytes).next().expect("a frame");
        let frame = frame.expect("whole");
        assert_eq!(frame.kind, FrameKind::PeerInvitation);
        assert_eq!(invitation(frame.body), Ok(written));
        for length in 0..27 {
            assert!(invitation(&frame.body[..length]).is_err(), "{length} bytes");
        }
        let description = &vec![0; FRAME_BYTES_MAX];
        let large = Invitation {
            description,
            ..written
        };
        let before = bytes.len();
        assert!(write_invitation(&mut bytes, &large).is_err());
        assert_eq!(bytes.len(), before);
    }
}
