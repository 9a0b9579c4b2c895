//! Lets a process reach the node on its own host at that node's `listen` address.
//!
//! The address by which the cluster knows a node does not always lead to the node from its own host. Debian resolves
//! the host's name to 127.0.1.1, and many NAT gateways do not forward a public address back inside.
//!
//! A process can therefore register one *route*: a `host:port` name, and the socket address to use for it. Client
//! connections of the process then use that address instead of resolving the name. TLS still verifies the certificate
//! against the name.

use core::net::SocketAddr;
use std::sync::{Mutex, PoisonError};

static ROUTE: Mutex<Option<(String, SocketAddr)>> = Mutex::new(None);

/// Makes all later connections of this process to `name`, a `host:port`, go to `address`. A process has one such route,
/// so this call replaces the previous one.
pub fn set_local_route(name: &str, address: SocketAddr) {
    *ROUTE.lock().unwrap_or_else(PoisonError::into_inner) = Some((name.to_owned(), address));
}

/// Returns the address of `name` if no resolver is needed, because `name` has the local route or is an IP address with
/// a port.
pub(crate) fn fixed_address(name: &str) -> Option<SocketAddr> {
    let route = ROUTE.lock().unwrap_or_else(PoisonError::into_inner);
    match &*route {
        Some((routed, address)) if routed == name => Some(*address),
        Some(_) | None => name.parse().ok(),
    }
}
