//! Observes whether the reader of standard output has read what was written.
//!
//! A write to a pipe succeeds as soon as the kernel has buffered the bytes. If the reader exits without reading them,
//! the writer gets no error. So a subcommand that must not lose its output checks that the pipe has become empty.
//!
//! A socket counts as a pipe here, because Node.js and ksh connect their children's output to one.

use margay_node::runtime::undelivered_bytes;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{FileType, fstat};
use rustix::io::ioctl_fionread;
use rustix::net::sockopt::socket_error;
use rustix::stdio::stdout;

/// The state of the bytes that were written to standard output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Delivery {
    /// The pipe is empty, or standard output is not a pipe.
    Done,
    /// The pipe holds bytes, and still has a reader.
    Unread,
    /// The pipe holds bytes, and its last reader has closed it.
    Abandoned,
}

impl Delivery {
    pub(crate) fn of_output() -> Self {
        match fstat(stdout()).map(|it| FileType::from_raw_mode(it.st_mode)) {
            Ok(FileType::Fifo) => Self::of_pipe(),
            Ok(FileType::Socket) => Self::of_socket(),
            Ok(_) | Err(_) => Self::Done,
        }
    }

    fn of_socket() -> Self {
        // If the reader closes with unread bytes, the kernel records an error and then discards them. So look for the
        // error last.
        let is_empty = undelivered_bytes(stdout()) == Ok(0);
        match (socket_error(stdout()), is_empty) {
            (Ok(Ok(())), true) => Self::Done,
            (Ok(Ok(())), false) => Self::Unread,
            (Ok(Err(_)) | Err(_), _) => Self::Abandoned,
        }
    }

    fn of_pipe() -> Self {
        // Check for a reader first. In the other order, a reader that reads everything and exits between the two
        // checks would seem to have left bytes behind.
        match (has_reader(), ioctl_fionread(stdout()) == Ok(0)) {
            (_, true) => Self::Done,
            (true, false) => Self::Unread,
            (false, false) => Self::Abandoned,
        }
    }
}

/// Returns whether standard output still has a reader. This lets a pipeline such as `watch | head` end.
///
/// The `poll` requests no events, so it reports the descriptor only on an error or a hang-up.
pub(crate) fn has_reader() -> bool {
    let mut output = [PollFd::from_borrowed_fd(stdout(), PollFlags::empty())];
    poll(&mut output, Some(&Timespec::default())) != Ok(1)
}
