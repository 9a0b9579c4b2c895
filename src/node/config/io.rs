//! The settings that choose how a node reaches its sockets and its disk.

use super::setting::Setting;

/// `io.driver`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Driver {
    /// io_uring if it works, and epoll otherwise.
    Auto,
    /// io_uring, or no start.
    Uring,
    /// epoll for sockets, and threads for the disk.
    Epoll,
}

/// `io.direct`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DirectIo {
    /// Direct I/O if it works, and buffered files otherwise.
    Auto,
    /// Direct I/O, or no start.
    On,
    /// Buffered files.
    Off,
}

impl Driver {
    pub(super) fn parse(_: &Setting, text: &str) -> Result<Self, String> {
        match text.trim() {
            "auto" => Ok(Self::Auto),
            "uring" => Ok(Self::Uring),
            "epoll" => Ok(Self::Epoll),
            _ => Err("it must be auto, uring or epoll".to_owned()),
        }
    }
}

impl DirectIo {
    pub(super) fn parse(_: &Setting, text: &str) -> Result<Self, String> {
        match text.trim() {
            "auto" => Ok(Self::Auto),
            "on" => Ok(Self::On),
            "off" => Ok(Self::Off),
            _ => Err("it must be auto, on or off".to_owned()),
        }
    }
}
