//! When work is due, and in which order groups get their turn.

pub(crate) mod agenda;
pub(crate) mod alarms;
pub(crate) mod cold;
pub(crate) mod encoders;
pub(crate) mod feed_pace;
pub(crate) mod feed_speed;
pub(crate) mod log_clock;
pub(crate) mod rest;
pub(crate) mod skips;
pub(crate) mod stay;
pub(crate) mod upkeep;
