//! How a door or a gateway shows the node that runs it that it serves.
//!
//! A living process proves little: it may still be starting, or be stopped. Nor does its port, which another program
//! may have. So the child's standard input is a socket, to which its serving loop sends a datagram at each turn.
//! The datagram is empty, or says why the child refuses its clients.

use rustix::net::{SendFlags, send};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixDatagram;
use std::process::Command;

/// A longer reason is cut off.
const BEAT_BYTES_MAX: usize = 512;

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

    /// The last of the beats that have come since the call before.
    pub(crate) fn last(&self) -> Option<String> {
        let mut beat = [0; BEAT_BYTES_MAX];
        let length = std::iter::from_fn(|| self.0.recv(&mut beat).ok()).last()?;
        Some(String::from_utf8_lossy(&beat[..length]).into_owned())
    }
}

/// Adds the beat to the question of a serving loop, if a parent runs this process.
pub(crate) fn beating(
    parent: Option<i32>,
    outage: impl Fn() -> Option<String>,
    should_stop: impl Fn() -> bool,
) -> impl Fn() -> bool {
    move || {
        if parent.is_some() {
            let beat = outage().unwrap_or_default();
            // A door goes on serving while its node does not read.
            let _ = send(
                io::stdin(),
                beat.as_bytes(),
                SendFlags::DONTWAIT | SendFlags::NOSIGNAL,
            );
        }
        should_stop()
    }
}
