//! Encodes and decodes the messages with which two shards (event loops on different nodes) exchange the *stamps* of the
//! groups that both host.
//!
//! The cluster's metadata group assigns group ids. If an operator forces it to continue without its quorum, it may
//! forget an id, and assign that id again. A stamp is a hash of the log index and the time at which a group was
//! created. It distinguishes groups with the same id, so that their replicas do not accept each other's messages.
//!
//! One frame may contain many messages, each with this layout:
//!
//! ```text
//!   0       4      8       16
//!   │ group │ asks │ stamp │  ...
//!   │ u32   │ u32  │ u64   │
//! ```

use crate::error::WireError;
use crate::frame::{FrameKind, FrameWriter};
use margay_types::{GroupId, Stamp};
use zerocopy::little_endian::{U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// A message in which a shard reports the stamp of one group to a peer. A stamp distinguishes groups with the same id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StampMessage {
    /// The id of the group.
    pub group: GroupId,
    /// The stamp of the sender's group with that id.
    pub stamp: Stamp,
    /// Whether the sender does not know the receiver's stamp for this group, and asks for it.
    pub asks: bool,
}

#[derive(Clone, Copy, FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
struct Layout {
    group: U32,
    asks: U32,
    stamp: U64,
}

const _: () = assert!(size_of::<Layout>() == 16, "as drawn above");

/// Appends a `PeerStamps` frame with `messages` to `out`. The caller must pass no more messages than fit into one
/// frame.
pub fn write_stamps(out: &mut Vec<u8>, messages: &[StampMessage]) {
    let mut frame = FrameWriter::begin(out, FrameKind::PeerStamps, 0);
    for message in messages {
        let layout = Layout {
            group: message.group.number().into(),
            asks: u32::from(message.asks).into(),
            stamp: message.stamp.number().into(),
        };
        frame.body().extend_from_slice(layout.as_bytes());
    }
    frame.finish();
}

/// Decodes the body of a `PeerStamps` frame.
///
/// # Errors
/// Fails if the length of the body is not a multiple of the size of a message.
pub fn stamps(body: &[u8]) -> Result<impl Iterator<Item = StampMessage>, WireError> {
    let messages = <[Layout]>::ref_from_bytes(body).map_err(|_| WireError::BadBody {
        what: "stamps of groups",
    })?;
    Ok(messages.iter().map(|message| StampMessage {
        group: GroupId::new(message.group.get()),
        stamp: Stamp::new(message.stamp.get()),
        asks: message.asks.get() != 0,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::splitter::Splitter;

    #[test]
    fn stamps_are_read_as_they_were_written() {
        let message = |group, asks| StampMessage {
            group: GroupId::new(group),
            stamp: Stamp::new(u64::from(group) << 40),
            asks,
        };
        let messages = [message(1, true), message(70_000, false)];
        let mut bytes = Vec::new();
        write_stamps(&mut bytes, &messages);
        let mut splitter = Splitter::default();
        let frame = splitter.split(&bytes).next().expect("a frame");
        let frame = frame.expect("whole");
        assert_eq!(frame.kind, FrameKind::PeerStamps);
        let read: Vec<StampMessage> = stamps(frame.body).expect("words").collect();
        assert_eq!(read, messages);
        assert!(stamps(&[0; 17]).is_err());
    }
}
