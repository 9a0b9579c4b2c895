//! The top layer of a shard, which the runtime calls. It passes each input to the right component, and orders the work
//! of a *turn* (one iteration of the event loop).
//!
//! The lower layers implement the individual features. Only this layer knows all of them, so work that involves several
//! features is coordinated here.
//!
//! | module | what it does |
//! | --- | --- |
//! | `shard` | defines `Shard` and the order of a turn |
//! | `input` | passes each frame, message and tick to its component |
//! | `housekeeping` | lists the periodic work |
//! | `membership` | creates and deletes replicas, and updates all components accordingly |
//! | `health` | collects status, problems and metrics for operators |
//! | `map_fallback` | tells clients where the groups are while shard 0 hangs |
//! | `stop` | prepares a shard for the end of its process |
//! | `inspection`, `invariants` | provide views and assertions for the simulator and for tests |
//!
//! Invariants:
//!
//! * A turn never blocks. Slow work runs in the background, and its result is an input of a later turn.
//! * Ticks take effect after the other inputs of their turn, so a message that has arrived prevents a timeout.
//! * No tick is pending between two turns, unless the shard has failed.

pub(crate) mod health;
mod housekeeping;
mod input;
pub(crate) mod inspection;
mod invariants;
mod map_fallback;
pub(crate) mod membership;
pub(crate) mod shard;
pub(crate) mod stop;
