//! Helps simulated clients to connect. It maps addresses to nodes, and rewrites *hellos* (the first message in each
//! direction of a connection) in order to imitate simpler clients.

use crate::network::NetworkSlot;
use margay_client::{Options, Protocol};
use margay_types::ClientId;
use margay_types::ShardId;
use margay_wire::hello::{HELLO_BYTES, Hello};

/// Returns the network slot of the node at an address of the form `node-SLOT:PORT`, or `None` for another form. The
/// port is ignored.
pub(crate) fn node_at(address: &str) -> Option<NetworkSlot> {
    let (slot, _) = address.strip_prefix("node-")?.split_once(':')?;
    slot.parse().ok()
}

/// Rewrites the client's hello so that it names no shard. Does nothing unless `bytes` begin with a hello.
pub(crate) fn clear_hello_shard(bytes: &mut [u8]) {
    let hello = bytes.first_chunk::<HELLO_BYTES>();
    if let Some(Ok(hello)) = hello.map(Hello::decode) {
        let for_any_shard = Hello {
            to_shard: ShardId::ANY,
            ..hello
        };
        bytes[..HELLO_BYTES].copy_from_slice(&for_any_shard.encode());
    }
}

/// Creates the protocol state of a simulated client. Unlike a real client, it does not compare its first cluster map
/// with those of the other endpoints. The extra connections would change the runs of the seeds that tests rely on.
pub(super) fn new_protocol(
    options: Options,
    endpoints: Vec<String>,
    id: ClientId,
    seed: u64,
) -> Protocol {
    let mut protocol = Protocol::new(options, endpoints, id, seed);
    protocol.skip_cross_check();
    protocol
}
