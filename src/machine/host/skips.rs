//! The callbacks that an operator has put out of the way.
//!
//! ```text
//!   log     ... i: a callback panics ...  skip of that callback ...
//!   host        stops; is rebuilt, is told of the skip, and passes the callback over
//! ```

use crate::entries::payload::Callback;
use alloc::collections::BTreeSet;

/// What a host knows about skipped callbacks. Each takes an operator's command, so there are few.
#[derive(Clone, Debug, Default)]
pub(crate) struct Skips {
    /// Committed skips that lie ahead of the applied index. They are not part of the state.
    pub(crate) announced: BTreeSet<Callback>,
    /// The callbacks that were passed over. They are part of the state, so that a repeated skip changes nothing.
    pub(crate) skipped: BTreeSet<Callback>,
    /// The callback that has stopped this host.
    pub(crate) failed: Option<Callback>,
}
