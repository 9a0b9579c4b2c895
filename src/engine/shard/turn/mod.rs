//! The shard as its runtime sees it. Only this layer knows all subjects.
//!
//! | part | what it does |
//! | --- | --- |
//! | `shard` | the order of a turn |
//! | `input` | hands each frame and tick to its subject |
//! | `housekeeping` | lists the periodic work |
//! | `membership` | creates and deletes replicas, of which every subject must learn |
//! | `health` | gathers what operators see |
//! | `map_fallback` | tells the map in place of a shard 0 that hangs |
//! | `stop` | what a shard finishes before its process ends |
//! | `inspection`, `invariants` | what the simulator sees, and asserts |

pub(crate) mod health;
mod housekeeping;
mod input;
pub(crate) mod inspection;
mod invariants;
mod map_fallback;
pub(crate) mod membership;
pub(crate) mod shard;
pub(crate) mod stop;
