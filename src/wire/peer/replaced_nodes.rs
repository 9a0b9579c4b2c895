//! Encodes and decodes the list of *node replacements*. A node is replaced when it gets a new data directory. A
//! `NodeReplacement` describes one replaced node, and the names in this file call the list "places".
//!
//! A node that has just started may not know the latest replacements, for example because it was down when they were
//! made. It would refuse connections from the new nodes. If such a node leads the cluster's metadata group, the started
//! node could not catch up. Therefore the other nodes send the list to the started node.
//!
//! The body of the frame is the list, encoded with postcard.

use crate::admin::system::NodeReplacement;
use crate::admin::{decode, encode};
use crate::error::WireError;
use crate::frame::{FrameKind, FrameWriter};

/// Appends a `PeerPlaces` frame with these node replacements to `out`.
///
/// # Errors
/// Fails if the list cannot be encoded. Nothing is appended in that case.
pub fn write_places(out: &mut Vec<u8>, replacements: &[NodeReplacement]) -> Result<(), WireError> {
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

/// Decodes the node replacements in the body of a `PeerPlaces` frame.
///
/// # Errors
/// Fails if the body is malformed.
pub fn places(body: &[u8]) -> Result<Vec<NodeReplacement>, WireError> {
    decode("places of nodes", body)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::MapNode;
    use crate::splitter::Splitter;
    use margay_types::{Incarnation, Index, NodeId};

    #[test]
    fn node_replacements_round_trip() {
        let written = [NodeReplacement {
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
