//! The shard as its runtime sees it. Only this layer knows all subjects.
//!
//! | part | what it does |
//! | --- | --- |
//! | `shard` | the order of a turn |
//! | `input` | hands each frame and tick to its subject |
//! | `upkeep` | lists the periodic work |
//! | `membership` | creates and deletes replicas, of which every subject must learn |
//! | `health` | gathers what operators see |
//! | `stand_in` | tells the map in place of a shard 0 that hangs |
//! | `stop` | what a shard finishes before its process ends |
//! | `inspection`, `invariants` | what the simulator sees, and asserts |

pub(crate) mod health;
mod input;
pub(crate) mod inspection;
mod invariants;
pub(crate) mod membership;
pub(crate) mod shard;
mod stand_in;
pub(crate) mod stop;
mod upkeep;
