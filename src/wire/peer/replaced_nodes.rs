//! Nodes tell each other which of them have another data directory than at first.
//!
//! A node that starts knows this only from its last checkpoint of group 0. It would refuse the new ones, and one of
//! them may lead group 0. So a third node tells it. The body is the encoded list.

use crate::admin::system::Placed;
use crate::admin::{decode, encode};
use crate::error::WireError;
use crate::frame::{FrameKind, FrameWriter};

/// Appends a frame with these places.
///
/// # Errors
/// When they cannot be encoded. Nothing is appended then.
pub fn write_places(out: &mut Vec<u8>, replacements: &[Placed]) -> Result<(), WireError> {
    let mut frame = FrameWriter::begin(out, FrameKind::PeerPlaces, 0);
    match encode(frame.body(), &replacements) {
        Ok(()) => frame.finish(),
        Err(error) => {
            frame.abandon();
            return Err(error);
        }
    }
    Ok(())
}

/// Reads the body of a frame.
///
/// # Errors
/// When it is no list of places.
pub fn places(body: &[u8]) -> Result<Vec<Placed>, WireError> {
    decode("places of nodes", body)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::MapNode;
    use crate::splitter::Splitter;
    use margay_types::{Incarnation, Index, NodeId};

    #[test]
    fn places_are_read_as_they_were_written() {
        let written = [Placed {
            node: MapNode {
                node: NodeId::new(2),
                incarnation: Incarnation::new([7; 16]),
                address: "n5:7400".to_owned(),
                shards: 4,
                shard_ports: Vec::new(),
            },
            since: Index::new(90),
        }];
        let mut bytes = Vec::new();
        write_places(&mut bytes, &written).expect("it is short");
        let mut splitter = Splitter::default();
        let frame = splitter.split(&bytes).next().expect("a frame");
        let frame = frame.expect("whole");
        assert_eq!(frame.kind, FrameKind::PeerPlaces);
        assert_eq!(places(frame.body).as_deref(), Ok(&written[..]));
        assert!(places(&[9]).is_err());
    }
}
