//! The settings that select how a node performs network and disk I/O.

use super::setting::Setting;

/// The value of the setting `io.driver`: the kernel interface for network and disk I/O.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Driver {
    /// Use io_uring if it works, and epoll otherwise.
    Auto,
    /// Use io_uring. The node does not start if io_uring does not work. Buffered file I/O still uses threads.
    Uring,
    /// Use epoll for sockets, and threads for the disk.
    Epoll,
}

/// The value of the setting `io.direct`: whether the log bypasses the page cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DirectIo {
    /// Use direct I/O if it works, and buffered I/O otherwise.
    Auto,
    /// Use direct I/O. The node does not start if direct I/O does not work.
    On,
    /// Use buffered I/O.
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
