//! How a simulated client finds a node, and what the two say first.

use crate::network::NetworkSlot;
use margay_client::{Options, Protocol};
use margay_types::ClientId;
use margay_types::{Rules, ShardId};
use margay_wire::hello::{HELLO_BYTES, Hello};

/// The place of the node with this address, or with an earlier one; `None` if it is not the address of a node.
pub(crate) fn node_at(address: &str) -> Option<NetworkSlot> {
    let (slot, _) = address.strip_prefix("node-")?.split_once(':')?;
    slot.parse().ok()
}

/// Changes the hello at the start of a client's bytes so that it names no shard.
pub(crate) fn clear_hello_shard(bytes: &mut [u8]) {
    let hello = bytes.first_chunk::<HELLO_BYTES>();
    if let Some(Ok(hello)) = hello.map(Hello::decode) {
        let any = Hello {
            to_shard: ShardId::ANY,
            ..hello
        };
        bytes[..HELLO_BYTES].copy_from_slice(&any.encode());
    }
}

/// Changes the hello at the start of a node's bytes, so that the client takes it for one that has no renewals and no
/// readers. `head` keeps the first bytes until the hello is whole. Returns what the client gets now.
pub(crate) fn downgrade_hello(head: &mut Vec<u8>, bytes: &[u8]) -> Vec<u8> {
    head.extend_from_slice(bytes);
    let Some(hello) = head.first_chunk_mut::<HELLO_BYTES>() else {
        return Vec::new();
    };
    if let Ok(own) = Hello::decode(hello) {
        let protocol_max = Rules::READERS.number() - 1;
        *hello = Hello {
            protocol_max,
            ..own
        }
        .encode();
    }
    std::mem::take(head)
}

/// The protocol of a client. It takes its first map without dialing all endpoints, as when the seeds were kept.
pub(super) fn protocol_of(
    options: Options,
    endpoints: Vec<String>,
    id: ClientId,
    seed: u64,
) -> Protocol {
    let mut protocol = Protocol::new(options, endpoints, id, seed);
    protocol.skip_cross_check();
    protocol
}
