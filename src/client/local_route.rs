//! Lets a process connect to the node on its own host directly, at the address on which that node listens.
//!
//! A node's advertised address does not always work from the node's own host. For example, Debian resolves the host's
//! name to 127.0.1.1, where the node may not listen. And many NAT gateways do not forward connections from inside to
//! their public address.
//!
//! A process can therefore register one *route*, which maps a `host:port` name to a socket address. This library then
//! connects to that socket address instead of resolving the name. TLS still verifies the certificate against the name.

use core::net::SocketAddr;
use std::sync::{Mutex, PoisonError};

static ROUTE: Mutex<Option<(String, SocketAddr)>> = Mutex::new(None);

/// Makes this library connect to `address` whenever it is later asked to connect to `name`, a `host:port`. A process
/// has only one such route, so this call replaces the previous route.
pub fn set_local_route(name: &str, address: SocketAddr) {
    *ROUTE.lock().unwrap_or_else(PoisonError::into_inner) = Some((name.to_owned(), address));
}

/// Returns the socket address of `name` if it is known without a resolver. That is the case if `name` was registered
/// with `set_local_route`, or is an IP address with a port.
pub(crate) fn fixed_address(name: &str) -> Option<SocketAddr> {
    let route = ROUTE.lock().unwrap_or_else(PoisonError::into_inner);
    match &*route {
        Some((routed, address)) if routed == name => Some(*address),
        Some(_) | None => name.parse().ok(),
    }
}
