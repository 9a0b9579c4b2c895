//! How a door or a gateway shows the node that runs it that it serves.
//!
//! A living process proves little: it may still be starting, or be stopped. Nor does its port, which another program
//! may have. So the child's standard input is a socket, to which its serving loop sends a byte at each turn.

use rustix::net::{SendFlags, send};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixDatagram;
use std::process::Command;

/// The node's end of the socket.
pub(crate) struct Heartbeat(UnixDatagram);

impl Heartbeat {
    /// Gives the command the other end.
    ///
    /// # Errors
    /// The kernel refuses the sockets.
    pub(crate) fn of(command: &mut Command) -> io::Result<Self> {
        let (own, other) = UnixDatagram::pair()?;
        own.set_nonblocking(true)?;
        command.stdin(OwnedFd::from(other));
        Ok(Self(own))
    }

    /// Has a beat come since the last call?
    pub(crate) fn has_come(&self) -> bool {
        std::iter::from_fn(|| self.0.recv(&mut [0]).ok()).count() > 0
    }
}

/// Adds the beat to the question of a serving loop, if a parent runs this process.
pub(crate) fn beating(parent: Option<i32>, should_stop: impl Fn() -> bool) -> impl Fn() -> bool {
    move || {
        if parent.is_some() {
            // A door goes on serving while its node does not read.
            let _ = send(io::stdin(), &[0], SendFlags::DONTWAIT | SendFlags::NOSIGNAL);
        }
        should_stop()
    }
}
