//! Defines the request that reports how a node does its network and disk I/O. A node normally uses io_uring and direct
//! I/O, but can fall back to epoll and to the page cache.

use serde::{Deserialize, Serialize};
use std::fmt;

/// Asks a node for its [`IoReport`]. Nodes before version 0.1.2 refuse the request, and always use io_uring and direct
/// I/O.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IoRequest {
    /// A dummy byte. It distinguishes this request from the empty `TimingRequest`, which uses the same kind of frame.
    mark: u8,
}

/// Reports whether a node uses io_uring and direct I/O, and the reasons if it does not.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct IoReport {
    /// The reason why the node uses epoll and threads, or `None` if it uses io_uring.
    pub epoll_because: Option<String>,
    /// The reason why the node's files go through the page cache, or `None` if it uses direct I/O.
    pub buffered_because: Option<String>,
    /// Warnings about the node's file system. Each is a pair of a numeric message code and a text.
    pub warnings: Vec<(u16, String)>,
}

impl IoReport {
    /// Returns the name of the I/O driver, as the setting `io.driver` spells it: `epoll` or `uring`.
    #[must_use]
    pub const fn driver(&self) -> &'static str {
        if self.epoll_because.is_some() {
            "epoll"
        } else {
            "uring"
        }
    }

    /// Returns how the node accesses its files: `direct` or `buffered`.
    #[must_use]
    pub const fn files(&self) -> &'static str {
        if self.buffered_because.is_some() {
            "buffered"
        } else {
            "direct"
        }
    }
}

/// Formats the report as `io_uring, direct I/O` in the normal case. A fallback is shown with its reason, as in
/// `epoll (REASON), direct I/O`.
impl fmt::Display for IoReport {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.epoll_because {
            None => write!(formatter, "io_uring, ")?,
            Some(reason) => write!(formatter, "epoll ({reason}), ")?,
        }
        match &self.buffered_because {
            None => write!(formatter, "direct I/O"),
            Some(reason) => write!(formatter, "buffered files ({reason})"),
        }
    }
}
