//! Tracks the callbacks (calls into the state machine) that an operator has skipped.
//!
//! A callback that panics usually stops every replica at the same entry. An operator can then commit a skip entry,
//! which names the callback. Each replica restores its host (the runner of the state machine) from a checkpoint, and
//! replays the log without that callback:
//!
//! ```text
//!   log     ... entry i: a callback panics ...  skip entry for that callback ...
//!   host        stops; is restored; is informed of the skip; omits the callback at entry i
//! ```

use crate::entries::payload::Callback;
use alloc::collections::BTreeSet;

/// The skipped and failed callbacks of one host. Each skip requires an operator's command, so there are few.
#[derive(Clone, Debug, Default)]
pub(crate) struct Skips {
    /// The callbacks that must be omitted when the host reaches them, because a committed skip entry names them. They
    /// are not part of the replicated state.
    pub(crate) announced: BTreeSet<Callback>,
    /// The callbacks that have been skipped. They are part of the replicated state, so that a repeated skip entry is
    /// harmless.
    pub(crate) skipped: BTreeSet<Callback>,
    /// The callback that has stopped this host.
    pub(crate) failed: Option<Callback>,
}
