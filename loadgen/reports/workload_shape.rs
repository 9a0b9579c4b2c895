//! Defines the key `workload` of a report. Scripts rely on its keys, so they are never renamed or removed.

use crate::plan::etcd::Op;
use serde::{Deserialize, Serialize};

/// The load that the user asked for.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct WorkloadShape {
    pub(crate) clients: u32,
    pub(crate) in_flight: u16,
    /// The size of a command, a queue item or a value.
    pub(crate) size_bytes: u32,
    /// Whether the run had `--incompressible`. Omitted from the JSON if false.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) incompressible: bool,
    /// The fraction of operations that are reads.
    pub(crate) reads: f64,
    /// The consistency level of reads.
    pub(crate) level: String,
    pub(crate) read_from: String,
    /// The scheduled operations per second; null in a closed loop.
    pub(crate) rate_per_s: Option<u64>,
    /// The distribution of the operations over time; null in a closed loop.
    pub(crate) arrival: Option<String>,
    pub(crate) warmup_s: f64,
    pub(crate) duration_s: f64,
    pub(crate) connections: u16,
    pub(crate) threads: u16,
    /// How long a scheduled operation may wait in the generator before it is dropped (`--patience`). Null if there is
    /// no limit. A sweep has a limit by default.
    pub(crate) patience_s: Option<f64>,
    /// The values of `--fault`.
    pub(crate) fault: Vec<String>,
    /// The number of items per command, for a load on a queue.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) batch: Option<u16>,
    /// The number of unacknowledged queue items at which clients begin to take items.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) outstanding: Option<u32>,
    /// The number of keys, for a load on a key-value store.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) keys: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) key_bytes: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) skew: Option<String>,
    /// The kind of operation, in a run against etcd's API.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) op: Option<Op>,
    /// The number of etcd watchers. The events that they receive are reported as the run's reads.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) watchers: Option<u16>,
    /// Whether keys and values imitate those of Kubernetes. If so, their sizes vary, and `size_bytes` is 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) kubernetes: Option<bool>,
}
