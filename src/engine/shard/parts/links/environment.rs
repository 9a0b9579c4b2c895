//! The interface between a shard and the outside world, which lets the same code run in a server and in the simulator.

use crate::codes::Code;
use crate::shard::parts::links::clock::Clock;
use crate::shard::parts::links::outbox::Outbox;
use crate::storage::Disk;
use margay_types::ClusterId;
use margay_wire::admin::ServiceState;

/// Bundles a shard's disk, network output and clock into one type parameter. The server and the simulator each
/// implement it.
pub trait Environment: 'static {
    /// The disk that stores the shard's log.
    type Disk: Disk;
    /// The interface that sends frames to clients and other nodes, and messages to the other shards of this node.
    type Outbox: Outbox;
    /// The shard's source of time.
    type Clock: Clock;

    /// Returns diagnostic information about the process and its host, as pairs of a file name and the file's text.
    #[must_use]
    fn diagnosis() -> Vec<(String, String)> {
        Vec::new()
    }

    /// Returns how far the node has got in founding a cluster, and the state of its child processes (the protocol
    /// proxies).
    #[must_use]
    fn service_state() -> ServiceState {
        ServiceState::default()
    }

    /// Records that a member of `cluster` has contacted this node while this node belongs to no cluster. The default
    /// implementation does nothing.
    fn note_member_contact(_cluster: ClusterId) {}

    /// Returns the problems of the node's child processes (the etcd proxy and the JSON proxy). `margay health` shows
    /// each as a code and a text.
    #[must_use]
    fn child_problems() -> Vec<(Code, String)> {
        Vec::new()
    }
}
