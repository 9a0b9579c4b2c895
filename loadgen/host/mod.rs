//! Describes the host that the load generator runs on, assigns its cores, and measures the raw latency of its disk and
//! network.

pub(crate) mod cores;
pub(crate) mod facts;
pub(crate) mod floor;
