//! Defines the request that reports how much background I/O a node allows itself, and which work uses that allowance.

use serde::{Deserialize, Serialize};
use std::fmt;

/// Asks a node for its [`BackgroundReport`]. Nodes before version 0.1.3 refuse the request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackgroundRequest {
    /// Two dummy bytes. They distinguish this request from `TimingRequest` and `IoRequest`, which use the same kind of
    /// frame.
    marks: [u8; 2],
}

/// Describes the background I/O of a node, such as checkpoints, backups and the catch-up of followers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BackgroundReport {
    /// The rate that the node currently allows for all background I/O that is not urgent.
    pub allowance_bytes_per_second: u64,
    /// What keeps background I/O from running faster.
    pub limit: BackgroundLimit,
    /// The use by each class of work, from the highest priority to the lowest.
    pub uses: Vec<BackgroundUse>,
}

impl BackgroundReport {
    /// Creates a report from its fields.
    #[must_use]
    pub const fn new(
        allowance_bytes_per_second: u64,
        limit: BackgroundLimit,
        uses: Vec<BackgroundUse>,
    ) -> Self {
        Self {
            allowance_bytes_per_second,
            limit,
            uses,
        }
    }
}

/// The background I/O of one class of work.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BackgroundUse {
    /// The name of the class: `urgent`, `catch-up`, `operator`, `checkpoint` or `maintenance`.
    pub class: String,
    /// The rate during the last full second.
    pub bytes_per_second: u64,
    /// The bytes since the node started.
    pub total_bytes: u64,
}

impl BackgroundUse {
    /// Creates a row of a [`BackgroundReport`] from its fields.
    #[must_use]
    pub fn new(class: &str, bytes_per_second: u64, total_bytes: u64) -> Self {
        Self {
            class: class.to_owned(),
            bytes_per_second,
            total_bytes,
        }
    }
}

/// What keeps a node's background I/O from running faster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum BackgroundLimit {
    /// No background I/O is running.
    #[default]
    NoWork,
    /// The node does not hold the work back, or is raising the allowance as fast as it can. The work runs as fast as
    /// the disk, the processor and the network let it.
    Device,
    /// The node holds the work back, so that it does not slow down the writes for which clients wait.
    Clients,
    /// The work gets what the logs leave of the settings `disk.bandwidth` and `disk.iops`.
    Budget,
    /// The work runs at the rate of the setting `disk.background_bandwidth`.
    Cap,
}

impl BackgroundLimit {
    /// All limits that this version knows.
    pub const ALL: &[Self] = &[
        Self::NoWork,
        Self::Device,
        Self::Clients,
        Self::Budget,
        Self::Cap,
    ];

    /// Returns the name that JSON output and metrics use.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::NoWork => "no-work",
            Self::Device => "device",
            Self::Clients => "clients",
            Self::Budget => "budget",
            Self::Cap => "cap",
        }
    }
}

/// Formats the limit for people, as the end of a sentence that begins with "limited by".
impl fmt::Display for BackgroundLimit {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::NoWork => "nothing",
            Self::Device => "the device",
            Self::Clients => "client load",
            Self::Budget => "disk.bandwidth or disk.iops",
            Self::Cap => "disk.background_bandwidth",
        })
    }
}
