//! Tracks the callbacks (calls into the state machine) that an operator has skipped.
//!
//! A callback that panics usually stops every replica at the same entry. To recover, an operator commits a *skip
//! entry*, which names the callback. Each replica then restores its host (the runner of the state machine) from a
//! checkpoint, and replays the log without that callback.
//!
//! The skip entry comes later in the log than the callback. So the skip is *announced* to the restored host before the
//! replay reaches the callback.

use crate::entries::payload::Callback;
use alloc::collections::BTreeSet;

/// The skipped and failed callbacks of one host. Each skip requires an operator's command, so there are few.
#[derive(Clone, Debug, Default)]
pub(crate) struct Skips {
    /// The callbacks to omit when the host reaches them, because a later committed skip entry names them. This set is
    /// not part of the replicated state.
    pub(crate) announced: BTreeSet<Callback>,
    /// The callbacks that have been omitted, and those that a skip entry named but that never occurred. This set is
    /// part of the replicated state, so that a second skip entry for the same callback is harmless.
    pub(crate) skipped: BTreeSet<Callback>,
    /// The callback that has stopped this host, because it failed or because its skip came too late.
    pub(crate) failed: Option<Callback>,
}
