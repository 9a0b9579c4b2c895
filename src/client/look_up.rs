//! Resolves a `host:port` name to its socket addresses.
//!
//! The server includes this file with `#[path]`, to resolve the addresses of other nodes. The file must therefore not
//! depend on the rest of the client crate.

use std::io;
use std::net::{SocketAddr, ToSocketAddrs};

/// Resolves `name` with the system's resolver, which may block without a time limit.
///
/// # Errors
/// Returns the error of the resolver.
pub(crate) fn look_up(name: &str) -> io::Result<Vec<SocketAddr>> {
    let parts = name
        .strip_prefix('[')
        .and_then(|rest| rest.split_once("]:"));
    let bracketed = parts.and_then(|(host, port)| Some((host, port.parse::<u16>().ok()?)));
    match bracketed {
        // Strip the brackets of an IPv6 address, and pass host and port separately. The address may have a zone, such
        // as `eth0` in `fe80::1%eth0`, and only the system's resolver can convert that to an interface number.
        Some(host_and_port) => host_and_port.to_socket_addrs().map(Vec::from_iter),
        None => name.to_socket_addrs().map(Vec::from_iter),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resolves_the_zone_of_an_ipv6_address() {
        let found = look_up("[fe80::1%lo]:7401").expect("every machine has this zone");
        let zones = found.iter().map(|address| match address {
            SocketAddr::V6(address) => address.scope_id(),
            SocketAddr::V4(_) => 0,
        });
        assert_eq!(zones.collect::<Vec<_>>(), [1]);
    }
}
