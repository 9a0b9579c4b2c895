//! How a simulated client finds a node, and what it says first.

use crate::network::Place;
use margay_types::ShardId;
use margay_wire::hello::{HELLO_BYTES, Hello};

/// The place of the node with this address, or with an earlier one; `None` if it is not the address of a node.
pub(crate) fn node_at(address: &str) -> Option<Place> {
    let (place, _) = address.strip_prefix("node-")?.split_once(':')?;
    place.parse().ok()
}

/// Changes the hello at the start of a client's bytes so that it names no shard.
pub(crate) fn forget_shard(bytes: &mut [u8]) {
    let hello = bytes.first_chunk::<HELLO_BYTES>();
    if let Some(Ok(hello)) = hello.map(Hello::decode) {
        let any = Hello {
            to_shard: ShardId::ANY,
            ..hello
        };
        bytes[..HELLO_BYTES].copy_from_slice(&any.encode());
    }
}
