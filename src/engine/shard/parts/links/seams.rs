//! The three interfaces between a shard and the outside.

use crate::shard::parts::links::clock::Clock;
use crate::shard::parts::links::outbox::Outbox;
use crate::storage::Disk;

/// The three interfaces between a shard and the outside, as one type parameter. Production has one set, the simulator
/// another.
pub trait Seams: 'static {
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

    /// Whether the data of an etcd may be to come, so that no node may create an empty store.
    #[must_use]
    fn awaits_import() -> bool {
        false
    }

    /// A sentence for each door or gateway of the node that does not serve.
    #[must_use]
    fn door_outages() -> Vec<String> {
        Vec::new()
    }
}
