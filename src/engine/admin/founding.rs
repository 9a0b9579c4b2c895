//! The options with which group 0 starts.

use margay_machine::{Decode, DecodeError, Encode};
use margay_types::Rules;
use margay_wire::admin::MapNode;
use margay_wire::genesis::Genesis;

/// The options of group 0: the genesis of the cluster. The default is no cluster at all. It exists only because every
/// machine needs default options.
#[derive(Clone, Debug, Default)]
pub struct Founding(Option<Genesis>);

impl Founding {
    /// The nodes with which the cluster was formed.
    pub(super) fn nodes(&self) -> Vec<MapNode> {
        self.0.iter().flat_map(MapNode::all_of).collect()
    }

    /// The rules under which it was formed.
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
