//! Sockets: the well-known port of a node, accepted sockets, and sockets that dial.
//!
//! The port is bound without SO_REUSEPORT: a second server on the same port must fail and not take half of the
//! connections. SO_REUSEADDR only lets a port be bound again while old connections linger.

use crate::runtime::error::RuntimeError;
use margay_tls::unmapped;
use margay_wire::vanishing::{KEEPALIVE_IDLE, KEEPALIVE_INTERVAL, UNACKNOWLEDGED_MAX};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::{AddressFamily, SocketFlags, SocketType, sockopt};
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::os::fd::OwnedFd;
use std::time::Duration;

/// Connections that the kernel completes before the core accepts them: all clients may come back at once. The kernel
/// takes fewer if `net.core.somaxconn` says so.
const BACKLOG: i32 = 8192;

/// Binds `address` and listens; port 0 lets the kernel choose.
///
/// # Errors
/// `PortInUse` when any process listens there, or on the wildcard address with this port; `Listen` otherwise.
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

/// Listens, for any port of Margay. `[::]` takes both families whatever `net.ipv6.bindv6only` says, and IPv4 alone
/// where there is no IPv6.
///
/// # Errors
/// Those of the kernel.
pub fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = bind_socket(address)?;
    rustix::net::listen(&socket, BACKLOG)?;
    Ok(socket.into())
}

/// Does another socket listen there? The probe itself does not listen, so it is in the way of no server that starts.
#[must_use]
pub fn is_taken(address: SocketAddr) -> bool {
    bind_socket(address).is_err_and(|it| it.kind() == io::ErrorKind::AddrInUse)
}

fn bind_socket(address: SocketAddr) -> io::Result<OwnedFd> {
    let takes_both = address.ip() == Ipv6Addr::UNSPECIFIED;
    let socket = match new_socket(address) {
        Err(_) if takes_both => return bind_socket((Ipv4Addr::UNSPECIFIED, address.port()).into()),
        socket => socket?,
    };
    if takes_both {
        sockopt::set_ipv6_v6only(&socket, false)?;
    }
    sockopt::set_socket_reuseaddr(&socket, true)?;
    rustix::net::bind(&socket, &address)?;
    Ok(socket)
}

/// Does a connection wait to be accepted? It does not block.
pub(crate) fn has_pending_connection(listener: &OwnedFd) -> bool {
    let mut watched = [PollFd::new(listener, PollFlags::IN)];
    poll(&mut watched, Some(&Timespec::default())) == Ok(1)
}

/// The local address of a socket.
pub(crate) fn local_address(socket: &OwnedFd) -> io::Result<SocketAddr> {
    let address = rustix::net::getsockname(socket)?;
    SocketAddr::try_from(address).map_err(io::Error::from)
}

/// The address of the other side, for log lines.
pub(crate) fn remote_address(socket: &OwnedFd) -> Option<SocketAddr> {
    rustix::net::getpeername(socket)
        .ok()
        .flatten()
        .and_then(|address| SocketAddr::try_from(address).ok())
        .map(unmapped)
}

/// A socket to dial `address` with.
pub(crate) fn dialing_socket(address: SocketAddr) -> io::Result<OwnedFd> {
    let socket = new_socket(address)?;
    set_connection_options(&socket)?;
    Ok(socket)
}

/// Sets the options of every connection: small frames are sent at once, and a machine that disappears is noticed, even
/// if the connection is idle.
pub(crate) fn set_connection_options(socket: &OwnedFd) -> io::Result<()> {
    sockopt::set_tcp_nodelay(socket, true)?;
    sockopt::set_socket_keepalive(socket, true)?;
    sockopt::set_tcp_keepidle(socket, KEEPALIVE_IDLE)?;
    sockopt::set_tcp_keepintvl(socket, KEEPALIVE_INTERVAL)?;
    let timeout_ms = u32::try_from(UNACKNOWLEDGED_MAX.as_millis()).expect("some seconds");
    sockopt::set_tcp_user_timeout(socket, timeout_ms)?;
    Ok(())
}

/// Does the error mean that the other side disappeared without closing the connection? After a router or
/// firewall has rejected packets, a timeout is reported as that rejection.
pub(crate) fn is_vanished(error: &io::Error) -> bool {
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

/// Ends both directions; whatever the kernel does on the socket completes.
pub(crate) fn shut_down(socket: &OwnedFd) {
    // A socket that is not connected any more is shut down already.
    let _ = rustix::net::shutdown(socket, rustix::net::Shutdown::Both);
}

/// Lets the end of a connection be a reset. An ordinary end does not reach whoever writes without reading: it would be
/// stuck for minutes.
pub(crate) fn end_by_reset(socket: &OwnedFd) {
    let _ = sockopt::set_socket_linger(socket, Some(Duration::ZERO));
}

/// Tells the other side that nothing follows.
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

    fn any_port(ip: [u8; 4]) -> SocketAddr {
        SocketAddr::from((ip, 0))
    }

    /// A port in use must be refused by name, whoever holds it and by whichever address.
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
            assert!(matches!(error, RuntimeError::PortInUse { .. }), "{error}");
            assert!(error.to_string().contains(&port.to_string()));
        }
    }

    #[test]
    fn a_client_of_ipv4_is_named_plainly_on_a_port_of_both_families() {
        let listener = listen((Ipv6Addr::UNSPECIFIED, 0).into()).unwrap();
        let port = listener.local_addr().unwrap().port();
        let client = std::net::TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
        let accepted = listener.accept().unwrap().0.into();
        assert_eq!(remote_address(&accepted), client.local_addr().ok());
    }

    #[test]
    fn a_foreign_address_cannot_be_bound() {
        let error = bind(SocketAddr::from(([192, 0, 2, 1], 0))).unwrap_err();
        assert!(matches!(error, RuntimeError::Listen { .. }), "{error}");
    }
}
