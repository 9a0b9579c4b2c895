//! What a forced recovery asks of a node and of group 0. `repair::forced_recovery` has the work on each replica.
//!
//! ```text
//!   promises         the node takes part in one run at a time
//!   lost_groups      no replica of a group is left, so it starts empty
//!   system_history   group 0 was recovered: the node goes back with it
//! ```

pub(crate) mod lost_groups;
pub(crate) mod promised_ballot;
pub(crate) mod system_history;
