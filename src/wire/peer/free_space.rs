//! A shard tells its peers whether its log takes commands: for all their groups, in one byte.
//!
//! ```text
//!   0     1       8
//!   │ has │ zero  │
//! ```

use crate::error::WireError;
use crate::frame::{FrameKind, FrameWriter};

/// Appends a frame that says whether the sender's log has room for commands.
pub fn write_room(out: &mut Vec<u8>, has_space: bool) {
    let mut frame = FrameWriter::begin(out, FrameKind::PeerRoom, 0);
    let body = [u8::from(has_space), 0, 0, 0, 0, 0, 0, 0];
    frame.body().extend_from_slice(&body);
    frame.finish();
}

/// Reads a frame's body: does the sender's log have room for commands?
///
/// # Errors
/// When it is none of the two.
pub fn room(body: &[u8]) -> Result<bool, WireError> {
    match body.first() {
        Some(0) => Ok(false),
        Some(1) => Ok(true),
        _ => Err(WireError::BadBody {
            what: "a word about room",
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::splitter::Splitter;

    #[test]
    fn room_is_read_as_it_was_written() {
        for has_space in [true, false] {
            let mut bytes = Vec::new();
            write_room(&mut bytes, has_space);
            let mut splitter = Splitter::default();
            let frame = splitter.split(&bytes).next().expect("a frame");
            let frame = frame.expect("whole");
            assert_eq!(frame.kind, FrameKind::PeerRoom);
            assert_eq!(room(frame.body), Ok(has_space));
        }
        assert!(room(&[]).is_err());
        assert!(room(&[7; 8]).is_err());
    }
}
