//! Defines `Founding`, the options with which the state machine of group 0 (the metadata group) starts when a cluster
//! is founded.

use margay_machine::{Decode, DecodeError, Encode};
use margay_types::Rules;
use margay_wire::admin::MapNode;
use margay_wire::genesis::Genesis;

/// The options of group 0's state machine. They hold the genesis: the initial configuration of the cluster, with its
/// name and its first nodes.
///
/// The default value describes no cluster. It exists only because every machine needs default options.
#[derive(Clone, Debug, Default)]
pub struct Founding(Option<Genesis>);

impl Founding {
    /// Returns the nodes with which the cluster was formed.
    pub(super) fn nodes(&self) -> Vec<MapNode> {
        self.0.iter().flat_map(MapNode::all_of).collect()
    }

    /// Returns the rules (the cluster-wide feature version) with which the cluster was formed.
    pub(super) fn rules(&self) -> Rules {
        self.0.as_ref().map_or(Rules::FIRST, Genesis::rules)
    }
}

impl Decode<'_> for Founding {
    fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        Genesis::decode(bytes)
            .map(|genesis| Self(Some(genesis)))
            .map_err(|_| DecodeError)
    }
}

impl Encode for Founding {
    fn encode(&self, out: &mut Vec<u8>) {
        if let Some(genesis) = &self.0 {
            out.extend_from_slice(&genesis.encode());
        }
    }
}
