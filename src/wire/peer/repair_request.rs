//! Encodes and decodes *repair requests*. With such a request, a node asks a group's leader to replace the node's
//! damaged replica. One frame may contain many requests, each with this layout:
//!
//! ```text
//!   0       4         6      8
//!   │ group │ replica │ zero │
//!   │ u32   │ u16     │ u16  │
//! ```
//!
//! `replica` is the number of the damaged replica, or 0 if the damage has destroyed that number too.

use crate::error::WireError;
use crate::frame::{FrameKind, FrameWriter};
use margay_types::{GroupId, ReplicaNumber};
use zerocopy::little_endian::{U16, U32};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// A repair request, which asks a group's leader to replace the sender's damaged replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RepairRequest {
    /// The group of the damaged replica.
    pub group: GroupId,
    /// The number of the damaged replica, if the sender still knows it.
    pub replica: Option<ReplicaNumber>,
}

#[derive(Clone, Copy, FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
struct Layout {
    group: U32,
    replica: U16,
    zero: U16,
}

const _: () = assert!(size_of::<Layout>() == 8, "as drawn above");

/// Appends a `PeerRepairRequests` frame with these repair requests to `out`.
pub fn write_repair_requests(out: &mut Vec<u8>, requests: &[RepairRequest]) {
    let mut frame = FrameWriter::begin(out, FrameKind::PeerRepairRequests, 0);
    for request in requests {
        let layout = Layout {
            group: request.group.number().into(),
            replica: request.replica.map_or(0, ReplicaNumber::number).into(),
            zero: U16::ZERO,
        };
        frame.body().extend_from_slice(layout.as_bytes());
    }
    frame.finish();
}

/// Decodes the repair requests in the body of a `PeerRepairRequests` frame.
///
/// # Errors
/// Fails if the length of the body is not a multiple of the size of a request.
pub fn repair_requests(body: &[u8]) -> Result<impl Iterator<Item = RepairRequest>, WireError> {
    let requests = <[Layout]>::ref_from_bytes(body).map_err(|_| WireError::BadBody {
        what: "requests for new replicas",
    })?;
    Ok(requests.iter().map(|request| RepairRequest {
        group: GroupId::new(request.group.get()),
        replica: Some(ReplicaNumber::new(request.replica.get())).filter(|it| it.number() > 0),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::splitter::Splitter;

    #[test]
    fn repair_requests_round_trip() {
        let request = |group, replica| RepairRequest {
            group: GroupId::new(group),
            replica,
        };
        let written = [request(7, Some(ReplicaNumber::new(3))), request(0, None)];
        let mut bytes = Vec::new();
        write_repair_requests(&mut bytes, &written);
        let mut splitter = Splitter::default();
        let frame = splitter.split(&bytes).next().expect("a frame");
        let frame = frame.expect("whole");
        assert_eq!(frame.kind, FrameKind::PeerRepairRequests);
        assert!(repair_requests(frame.body).expect("whole").eq(written));
        assert!(repair_requests(&frame.body[1..]).is_err());
    }
}
