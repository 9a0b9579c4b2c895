//! Observations over time, so that operators are warned before anything stops.

pub(crate) mod checks;
pub(crate) mod laggards;
pub(crate) mod news;
pub(crate) mod reason;
pub(crate) mod room_left;
pub(crate) mod silent_disk;
pub(crate) mod slow_machine;
