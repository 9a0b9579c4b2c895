//! The three interfaces between a shard and the outside.

use crate::codes::Code;
use crate::shard::parts::links::clock::Clock;
use crate::shard::parts::links::outbox::Outbox;
use crate::storage::Disk;
use margay_types::ClusterId;
use margay_wire::admin::ServiceState;

/// The three interfaces between a shard and the outside, as one type parameter. Production has one set, the simulator
/// another.
pub trait Environment: 'static {
    /// Stores the log.
    type Disk: Disk;
    /// Sends frames to clients, peers and other shards.
    type Outbox: Outbox;
    /// Tells the time.
    type Clock: Clock;

    /// What the process knows of itself and its host, as the names and the texts of files.
    #[must_use]
    fn diagnosis() -> Vec<(String, String)> {
        Vec::new()
    }

    /// Returns what the threads outside of the shards know about the node's founding and its child processes.
    #[must_use]
    fn service_state() -> ServiceState {
        ServiceState::default()
    }

    /// Records that a member of `cluster` has announced itself to this blank node.
    fn note_member_contact(_cluster: ClusterId) {}

    /// Returns the problems of the node's door and gateway, as reasons for `health`.
    #[must_use]
    fn child_problems() -> Vec<(Code, String)> {
        Vec::new()
    }
}
