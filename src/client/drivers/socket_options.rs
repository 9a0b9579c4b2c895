//! Sets the TCP options of client connections, for all drivers.
//!
//! A connection may be idle for hours. Firewalls silently forget idle connections, and servers may vanish. The client
//! checks a connection itself while it waits for a response. The kernel's keep-alive probes cover the rest of the time:
//! they keep an idle connection open, and close a dead connection. The server sets the same options.

use margay_wire::vanishing::{KEEPALIVE_IDLE, KEEPALIVE_INTERVAL, UNACKNOWLEDGED_MAX};
use rustix::fd::AsFd;
use rustix::net::sockopt;
use std::io;
use std::time::Duration;

/// Configures a socket to send small frames at once, and to detect a vanished server while the connection is idle. On
/// Linux, the socket also detects a vanished server while data is in flight.
pub(crate) fn prepare(socket: impl AsFd) -> io::Result<()> {
    let socket = socket.as_fd();
    sockopt::set_tcp_nodelay(socket, true)?;
    sockopt::set_socket_keepalive(socket, true)?;
    sockopt::set_tcp_keepidle(socket, KEEPALIVE_IDLE)?;
    sockopt::set_tcp_keepintvl(socket, KEEPALIVE_INTERVAL)?;
    let milliseconds = |time: Duration| u32::try_from(time.as_millis()).expect("some seconds");
    #[cfg(target_os = "linux")]
    sockopt::set_tcp_user_timeout(socket, milliseconds(UNACKNOWLEDGED_MAX))?;
    // Other systems lack `TCP_USER_TIMEOUT`, so limit the number of keep-alive probes instead. The limit applies to
    // idle connections. The client checks busy connections itself.
    #[cfg(not(target_os = "linux"))]
    sockopt::set_tcp_keepcnt(
        socket,
        milliseconds(UNACKNOWLEDGED_MAX - KEEPALIVE_IDLE) / milliseconds(KEEPALIVE_INTERVAL),
    )?;
    Ok(())
}

/// Asserts that the kernel reports the options that `prepare` sets.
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
