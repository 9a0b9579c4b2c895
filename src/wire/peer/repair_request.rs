//! A node asks the leaders of some groups for new replicas, because those that it has are damaged.
//!
//! ```text
//!   0       4         6      8
//!   │ group │ replica │ zero │      replica 0: its number is lost, too
//!   │ u32   │ u16     │ u16  │
//! ```

use crate::error::WireError;
use crate::frame::{FrameKind, FrameWriter};
use margay_types::{GroupId, ReplicaNumber};
use zerocopy::little_endian::{U16, U32};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// A damaged replica of the sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Plea {
    /// Its group.
    pub group: GroupId,
    /// Its number, if that is known.
    pub replica: Option<ReplicaNumber>,
}

/// The bytes, as drawn above.
#[derive(Clone, Copy, FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
struct Layout {
    group: U32,
    replica: U16,
    zero: U16,
}

const _: () = assert!(size_of::<Layout>() == 8, "as drawn above");

/// Appends a frame with these pleas.
pub fn write_pleas(out: &mut Vec<u8>, requests: &[Plea]) {
    let mut frame = FrameWriter::begin(out, FrameKind::PeerPleas, 0);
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

/// Reads the pleas of a frame's body.
///
/// # Errors
/// When it holds no whole number of them.
pub fn pleas(body: &[u8]) -> Result<impl Iterator<Item = Plea>, WireError> {
    let requests = <[Layout]>::ref_from_bytes(body).map_err(|_| WireError::BadBody {
        what: "pleas for new replicas",
    })?;
    Ok(requests.iter().map(|request| Plea {
        group: GroupId::new(request.group.get()),
        replica: Some(ReplicaNumber::new(request.replica.get())).filter(|it| it.number() > 0),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::splitter::Splitter;

    #[test]
    fn pleas_are_read_as_they_were_written() {
        let request = |group, replica| Plea {
            group: GroupId::new(group),
            replica,
        };
        let written = [request(7, Some(ReplicaNumber::new(3))), request(0, None)];
        let mut bytes = Vec::new();
        write_pleas(&mut bytes, &written);
        let mut splitter = Splitter::default();
        let frame = splitter.split(&bytes).next().expect("a frame");
        let frame = frame.expect("whole");
        assert_eq!(frame.kind, FrameKind::PeerPleas);
        assert!(pleas(frame.body).expect("whole").eq(written));
        assert!(pleas(&frame.body[1..]).is_err());
    }
}
