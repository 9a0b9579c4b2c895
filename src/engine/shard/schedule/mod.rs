//! When work is due, and in which order groups get their turn.

pub(crate) mod alarms;
pub(crate) mod cold;
pub(crate) mod log_clock;
