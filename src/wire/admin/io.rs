//! How a node reaches its sockets and its disk.

use serde::{Deserialize, Serialize};
use std::fmt;

/// Asks a node for its [`IoReport`]. Nodes before 0.1.2 refuse it; they always use io_uring and direct I/O.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IoRequest {
    /// Tells it from the empty `TimingRequest`, whose kind of frame it shares.
    mark: u8,
}

/// Where a node departs from io_uring with direct I/O.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct IoReport {
    /// Why it uses epoll and threads; `None` if it uses io_uring.
    pub epoll_because: Option<String>,
    /// Why its files go through the page cache; `None` if it uses direct I/O.
    pub buffered_because: Option<String>,
    /// The risks of its file system, each with the number of its code.
    pub warnings: Vec<(u16, String)>,
}

impl IoReport {
    /// The driver, as the setting `io.driver` names it.
    #[must_use]
    pub const fn driver(&self) -> &'static str {
        if self.epoll_because.is_some() {
            "epoll"
        } else {
            "uring"
        }
    }

    /// `direct` or `buffered`.
    #[must_use]
    pub const fn files(&self) -> &'static str {
        if self.buffered_because.is_some() {
            "buffered"
        } else {
            "direct"
        }
    }
}

/// `io_uring, direct I/O`, or what takes their place and why.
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
