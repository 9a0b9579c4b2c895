//! Encodes and decodes the `PeerFreeSpace` frame, with which a shard reports to other nodes whether it has free space
//! for new commands.
//!
//! A shard is a part of a node that runs many Raft groups. These groups share one log, so one flag is enough for all of
//! them. Leaders use the reports to find out whether a quorum can store new commands.
//!
//! ```text
//!   0           1       8
//!   │ has space │ zero  │
//! ```

use crate::error::WireError;
use crate::frame::{FrameKind, FrameWriter};

/// Appends a `PeerFreeSpace` frame to `out`, which reports whether the sending shard has free space for commands.
pub fn write_room(out: &mut Vec<u8>, has_space: bool) {
    let mut frame = FrameWriter::begin(out, FrameKind::PeerFreeSpace, 0);
    let body = [u8::from(has_space), 0, 0, 0, 0, 0, 0, 0];
    frame.body().extend_from_slice(&body);
    frame.finish();
}

/// Decodes the body of a `PeerFreeSpace` frame. Returns whether the sending shard has free space for commands.
///
/// # Errors
/// Fails if the body is empty, or if its first byte is neither 0 nor 1.
pub fn room(body: &[u8]) -> Result<bool, WireError> {
    match body.first() {
        Some(0) => Ok(false),
        Some(1) => Ok(true),
        _ => Err(WireError::BadBody {
            what: "a report of free space",
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::splitter::Splitter;

    #[test]
    fn a_free_space_report_round_trips() {
        for has_space in [true, false] {
            let mut bytes = Vec::new();
            write_room(&mut bytes, has_space);
            let mut splitter = Splitter::default();
            let frame = splitter.split(&bytes).next().expect("a frame");
            let frame = frame.expect("whole");
            assert_eq!(frame.kind, FrameKind::PeerFreeSpace);
            assert_eq!(room(frame.body), Ok(has_space));
        }
        assert!(room(&[]).is_err());
        assert!(room(&[7; 8]).is_err());
    }
}
