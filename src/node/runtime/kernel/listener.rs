//! Creates and configures TCP sockets: listening sockets, accepted connections, and outgoing connections.
//!
//! Ports are bound without `SO_REUSEPORT`, so that a second server on the same port fails instead of taking half of the
//! connections. `SO_REUSEADDR` is set, so that a port can be bound again while old connections linger. That option does
//! not allow a second listener.

use crate::runtime::error::RuntimeError;
use margay_tls::unmapped;
use margay_wire::vanishing::{KEEPALIVE_IDLE, KEEPALIVE_INTERVAL, UNACKNOWLEDGED_MAX};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::{AddressFamily, SocketFlags, SocketType, sockopt};
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::os::fd::OwnedFd;
use std::time::Duration;

/// The length of the listen queue. It is large because all clients may reconnect at once. The kernel caps it at
/// `net.core.somaxconn`.
const BACKLOG: i32 = 8192;

/// Calls [`listen`], and converts its error to a `RuntimeError`. With port 0, the kernel chooses the port.
///
/// # Errors
/// Returns `PortInUse` if a process already listens on the address, or on the wildcard address with the same port.
/// Returns `Listen` for any other failure.
pub(crate) fn bind(address: SocketAddr) -> Result<OwnedFd, RuntimeError> {
    listen(address).map(OwnedFd::from).map_err(|error| {
        if error.kind() == io::ErrorKind::AddrInUse {
            RuntimeError::PortInUse { address }
        } else {
            RuntimeError::Listen {
                address,
                source: error,
            }
        }
    })
}

/// Binds `address` and listens on it, with the socket options that Margay uses for its ports.
///
/// The address `[::]` accepts both IPv4 and IPv6, regardless of `net.ipv6.bindv6only`. On a host without IPv6, it falls
/// back to IPv4.
///
/// # Errors
/// Fails if the kernel refuses to create or bind the socket, or to listen on it.
pub fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = bind_socket(address)?;
    rustix::net::listen(&socket, BACKLOG)?;
    Ok(socket.into())
}

/// Returns whether binding `address` fails because it is in use, usually because another socket listens on it. The
/// check does not listen itself, so it does not obstruct a server that starts at the same time.
#[must_use]
pub fn is_address_in_use(address: SocketAddr) -> bool {
    bind_socket(address).is_err_and(|it| it.kind() == io::ErrorKind::AddrInUse)
}

/// Creates a socket and binds it to `address`, without listening. For `[::]`, falls back to IPv4 if no IPv6 socket can
/// be created.
fn bind_socket(address: SocketAddr) -> io::Result<OwnedFd> {
    let is_dual_stack = address.ip() == Ipv6Addr::UNSPECIFIED;
    let socket = match new_socket(address) {
        Err(_) if is_dual_stack => {
            return bind_socket((Ipv4Addr::UNSPECIFIED, address.port()).into());
        }
        socket => socket?,
    };
    if is_dual_stack {
        sockopt::set_ipv6_v6only(&socket, false)?;
    }
    sockopt::set_socket_reuseaddr(&socket, true)?;
    rustix::net::bind(&socket, &address)?;
    Ok(socket)
}

/// Returns whether a connection is waiting to be accepted. Does not block.
pub(crate) fn has_pending_connection(listener: &OwnedFd) -> bool {
    let mut watched = [PollFd::new(listener, PollFlags::IN)];
    poll(&mut watched, Some(&Timespec::default())) == Ok(1)
}

/// Returns the local address of a socket.
pub(crate) fn local_address(socket: &OwnedFd) -> io::Result<SocketAddr> {
    let address = rustix::net::getsockname(socket)?;
    SocketAddr::try_from(address).map_err(io::Error::from)
}

/// Returns the remote address of a connection, or `None` if the kernel does not report one. An IPv4-mapped IPv6 address
/// is converted to IPv4.
pub(crate) fn remote_address(socket: &OwnedFd) -> Option<SocketAddr> {
    rustix::net::getpeername(socket)
        .ok()
        .flatten()
        .and_then(|address| SocketAddr::try_from(address).ok())
        .map(unmapped)
}

/// Creates a socket for an outgoing connection to `address`. The socket is not connected yet.
pub(crate) fn outgoing_socket(address: SocketAddr) -> io::Result<OwnedFd> {
    let socket = new_socket(address)?;
    set_connection_options(&socket)?;
    Ok(socket)
}

/// Sets the options that every connection has. `TCP_NODELAY` sends small frames immediately. Keepalives and
/// `TCP_USER_TIMEOUT` detect that the remote host has disappeared, even if the connection is idle.
pub(crate) fn set_connection_options(socket: &OwnedFd) -> io::Result<()> {
    sockopt::set_tcp_nodelay(socket, true)?;
    sockopt::set_socket_keepalive(socket, true)?;
    sockopt::set_tcp_keepidle(socket, KEEPALIVE_IDLE)?;
    sockopt::set_tcp_keepintvl(socket, KEEPALIVE_INTERVAL)?;
    let timeout_ms = u32::try_from(UNACKNOWLEDGED_MAX.as_millis()).expect("some seconds");
    sockopt::set_tcp_user_timeout(socket, timeout_ms)?;
    Ok(())
}

/// Returns whether `error`, on an established connection, means that the remote host disappeared without closing it.
///
/// The kernel usually reports a timeout. But if a router or firewall rejected packets before the timeout, the kernel
/// reports that rejection instead, so several other error kinds count too.
pub(crate) fn means_host_vanished(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::TimedOut
            | io::ErrorKind::HostUnreachable
            | io::ErrorKind::NetworkUnreachable
            | io::ErrorKind::NetworkDown
            | io::ErrorKind::ConnectionRefused
            | io::ErrorKind::PermissionDenied
    )
}

/// Shuts down both directions of a socket, which makes its pending operations complete.
pub(crate) fn shut_down(socket: &OwnedFd) {
    // The error is ignored, because a socket that is no longer connected needs no shutdown.
    let _ = rustix::net::shutdown(socket, rustix::net::Shutdown::Both);
}

/// Makes closing the socket send a TCP reset. A client that only writes and never reads would not notice an orderly
/// close, and would be stuck for minutes.
pub(crate) fn reset_on_close(socket: &OwnedFd) {
    let _ = sockopt::set_socket_linger(socket, Some(Duration::ZERO));
}

/// Shuts down the sending direction of a socket, so that the other side reads the end of the stream.
pub(crate) fn shut_down_sending(socket: &OwnedFd) {
    let _ = rustix::net::shutdown(socket, rustix::net::Shutdown::Write);
}

fn new_socket(address: SocketAddr) -> io::Result<OwnedFd> {
    let family = match address {
        SocketAddr::V4(_) => AddressFamily::INET,
        SocketAddr::V6(_) => AddressFamily::INET6,
    };
    let socket = rustix::net::socket_with(family, SocketType::STREAM, SocketFlags::CLOEXEC, None)?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::*;
    use core::assert_matches;

    fn any_port(ip: [u8; 4]) -> SocketAddr {
        SocketAddr::from((ip, 0))
    }

    /// The error must be `PortInUse` and name the port, even if one of the two addresses is the wildcard.
    #[test]
    fn a_port_in_use_is_refused_on_the_same_and_on_the_wildcard_address() {
        for (first, second) in [
            ([127, 0, 0, 1], [127, 0, 0, 1]),
            ([127, 0, 0, 1], [0, 0, 0, 0]),
            ([0, 0, 0, 0], [127, 0, 0, 1]),
        ] {
            let held = bind(any_port(first)).unwrap();
            let port = local_address(&held).unwrap().port();
            let error = bind(SocketAddr::from((second, port))).unwrap_err();
            assert_matches!(error, RuntimeError::PortInUse { .. });
            assert!(error.to_string().contains(&port.to_string()));
        }
    }

    #[test]
    fn an_ipv4_client_of_a_dual_stack_port_has_an_ipv4_remote_address() {
        let listener = listen((Ipv6Addr::UNSPECIFIED, 0).into()).unwrap();
        let port = listener.local_addr().unwrap().port();
        let client = std::net::TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
        let accepted = listener.accept().unwrap().0.into();
        assert_eq!(remote_address(&accepted), client.local_addr().ok());
    }

    #[test]
    fn a_non_local_address_cannot_be_bound() {
        let error = bind(SocketAddr::from(([192, 0, 2, 1], 0))).unwrap_err();
        assert_matches!(error, RuntimeError::Listen { .. });
    }
}
