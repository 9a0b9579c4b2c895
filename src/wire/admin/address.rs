//! Detects that a node listens on a different address than the one that its cluster has recorded for it.

use core::net::{IpAddr, SocketAddr};

/// Returns whether the address `listens`, on which a node listens, certainly differs from the address `known`, which
/// the cluster has recorded for it.
///
/// Only the ports are compared if `listens` is a wildcard address such as `0.0.0.0`, or if `known` has a host name.
/// Host names are not resolved.
///
/// Returns `false` if `listens` is not an IP address with a port, or if `known` has no colon.
#[must_use]
pub fn is_elsewhere(listens: &str, known: &str) -> bool {
    let (Ok(listens), Some((host, port))) = (listens.parse::<SocketAddr>(), known.rsplit_once(':'))
    else {
        return false;
    };
    let host: Option<IpAddr> = host.trim_matches(['[', ']']).parse().ok();
    let is_other_host =
        !listens.ip().is_unspecified() && host.is_some_and(|host| host != listens.ip());
    is_other_host || port.parse() != Ok(listens.port())
}

#[cfg(test)]
mod tests {
    use super::is_elsewhere;

    #[test]
    fn an_address_is_elsewhere_only_if_it_certainly_differs() {
        for (listens, known, expected) in [
            ("10.0.0.1:7400", "10.0.0.1:7400", false),
            ("10.0.0.1:7401", "10.0.0.1:7400", true),
            ("10.0.0.1:7400", "10.0.0.2:7400", true),
            ("0.0.0.0:7400", "10.0.0.2:7400", false),
            ("[::]:7400", "[fd00::1]:7400", false),
            ("[fd00::1]:7400", "[fd00::2]:7400", true),
            ("0.0.0.0:7401", "n1:7400", true),
            // A name may resolve to this node.
            ("10.0.0.1:7400", "n1:7400", false),
        ] {
            assert_eq!(is_elsewhere(listens, known), expected, "{listens} {known}");
        }
    }
}
