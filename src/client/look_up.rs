//! Resolves a name to its addresses.
//!
//! The servers compile this file, too, to find each other. So it must not use anything else of the client.

use std::io;
use std::net::{SocketAddr, ToSocketAddrs};

/// Calls the system's resolver, which blocks as long as it wants.
///
/// # Errors
/// The error of the resolver.
pub(crate) fn look_up(name: &str) -> io::Result<Vec<SocketAddr>> {
    let parts = name
        .strip_prefix('[')
        .and_then(|rest| rest.split_once("]:"));
    let zoned = parts.and_then(|(host, port)| Some((host, port.parse::<u16>().ok()?)));
    match zoned {
        // Only the system knows the number of a zone, such as `eth0` in `fe80::1%eth0`.
        Some(host_and_port) => host_and_port.to_socket_addrs().map(Vec::from_iter),
        None => name.to_socket_addrs().map(Vec::from_iter),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_with_a_zone_is_found_in_it() {
        let found = look_up("[fe80::1%lo]:7401").expect("every machine has this zone");
        let zones = found.iter().map(|address| match address {
            SocketAddr::V6(address) => address.scope_id(),
            SocketAddr::V4(_) => 0,
        });
        assert_eq!(zones.collect::<Vec<_>>(), [1]);
    }
}
