//! Describes the host that the generator runs on, and measures the latency of its disk and network without Margay.

pub(crate) mod facts;
pub(crate) mod floor;
