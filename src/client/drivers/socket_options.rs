//! Sets the TCP options of client connections, for all drivers.
//!
//! A connection may be idle for hours. Firewalls silently forget idle connections, and servers may vanish. While the
//! protocol waits for a response, it checks by itself that the connection is alive. The kernel's keep-alive probes
//! cover the rest of the time: they keep an idle connection open, and close a dead connection. The server sets the same
//! options.

use margay_wire::vanishing::{KEEPALIVE_IDLE, KEEPALIVE_INTERVAL, UNACKNOWLEDGED_MAX};
use rustix::fd::AsFd;
use rustix::net::sockopt;
use std::io;
use std::time::Duration;

/// Configures a socket to send small frames at once, and to detect a vanished server whether or not data is in flight.
pub(crate) fn prepare(socket: impl AsFd) -> io::Result<()> {
    let socket = socket.as_fd();
    sockopt::set_tcp_nodelay(socket, true)?;
    sockopt::set_socket_keepalive(socket, true)?;
    sockopt::set_tcp_keepidle(socket, KEEPALIVE_IDLE)?;
    sockopt::set_tcp_keepintvl(socket, KEEPALIVE_INTERVAL)?;
    let milliseconds = |time: Duration| u32::try_from(time.as_millis()).expect("some seconds");
    #[cfg(target_os = "linux")]
    sockopt::set_tcp_user_timeout(socket, milliseconds(UNACKNOWLEDGED_MAX))?;
    // Other systems get a limit on the number of keep-alive probes instead. That covers idle connections, and the
    // protocol's own checks cover the rest.
    #[cfg(not(target_os = "linux"))]
    sockopt::set_tcp_keepcnt(
        socket,
        milliseconds(UNACKNOWLEDGED_MAX - KEEPALIVE_IDLE) / milliseconds(KEEPALIVE_INTERVAL),
    )?;
    Ok(())
}

/// Checks the options of a socket, as the kernel reports them.
#[cfg(test)]
pub(crate) fn assert_prepared(socket: impl AsFd) {
    let socket = socket.as_fd();
    assert_eq!(sockopt::tcp_nodelay(socket), Ok(true));
    assert_eq!(sockopt::socket_keepalive(socket), Ok(true));
    assert_eq!(sockopt::tcp_keepidle(socket), Ok(Duration::from_secs(2)));
    assert_eq!(sockopt::tcp_keepintvl(socket), Ok(Duration::from_secs(1)));
    #[cfg(target_os = "linux")]
    assert_eq!(sockopt::tcp_user_timeout(socket), Ok(5_000));
}
