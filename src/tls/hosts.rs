//! Protects HTTP ports against DNS rebinding.
//!
//! A web page can make its own domain name resolve to 127.0.0.1, and then read the responses of a loopback port that
//! has no TLS. Only the `Host` header reveals the attack, because it contains the page's domain.
//!
//! A host name is *foreign* unless it is `localhost`, a subdomain of `localhost`, or an IP address. A legitimate proxy
//! on the same machine may also send a foreign name, so the operator can allow such names.

use core::net::{IpAddr, SocketAddr};

/// The operator's choice of the host names that an HTTP port serves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum HostPolicy {
    /// Like `Local` on a loopback port without TLS, and otherwise like `Any`.
    #[default]
    Auto,
    /// Serve every name.
    Any,
    /// Serve only `localhost`, its subdomains and IP addresses.
    Local,
}

/// Decides which requests one HTTP port serves, based on their `Host` header.
#[derive(Clone, Copy, Debug)]
pub struct HostRule {
    refuses_foreign_names: bool,
}

impl HostRule {
    /// Creates the rule for a port that listens on `listen`.
    #[must_use]
    pub const fn new(listen: SocketAddr, has_tls: bool, policy: HostPolicy) -> Self {
        let refuses_foreign_names = match policy {
            HostPolicy::Auto => !has_tls && listen.ip().to_canonical().is_loopback(),
            HostPolicy::Any => false,
            HostPolicy::Local => true,
        };
        Self {
            refuses_foreign_names,
        }
    }

    /// Returns whether a request with this `Host` header is refused. A request without the header is served.
    #[must_use]
    pub fn refuses(self, host: Option<&[u8]>) -> bool {
        self.refuses_foreign_names && !host.is_none_or(is_localhost_or_ip)
    }
}

/// Converts an IPv4-mapped IPv6 address to plain IPv4, and leaves other addresses unchanged. For example, a dual-stack
/// socket reports the client 10.0.0.1 as `::ffff:10.0.0.1`.
#[must_use]
pub fn unmapped(mut address: SocketAddr) -> SocketAddr {
    address.set_ip(address.ip().to_canonical());
    address
}

/// Returns whether a `Host` header names `localhost`, a subdomain of it, or an IP address. An attacker cannot change
/// what these resolve to.
fn is_localhost_or_ip(host: &[u8]) -> bool {
    let host = String::from_utf8_lossy(host).to_ascii_lowercase();
    let name = match host.strip_prefix('[') {
        Some(rest) => rest.split(']').next(),
        None => host.split(':').next(),
    };
    name.is_some_and(|it| {
        it == "localhost" || it.ends_with(".localhost") || it.parse::<IpAddr>().is_ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_foreign_host_name_is_refused_by_default_only_on_loopback_without_tls() {
        for (listen, has_tls, policy, refuses) in [
            ("127.0.0.1:1", false, HostPolicy::Auto, true),
            ("[::ffff:127.0.0.1]:1", false, HostPolicy::Auto, true),
            ("127.0.0.1:1", true, HostPolicy::Auto, false),
            ("10.0.0.1:1", false, HostPolicy::Auto, false),
            ("127.0.0.1:1", false, HostPolicy::Any, false),
            ("10.0.0.1:1", true, HostPolicy::Local, true),
        ] {
            let rule = HostRule::new(listen.parse().unwrap(), has_tls, policy);
            assert_eq!(rule.refuses(Some(b"localhost.example:1")), refuses);
            for host in ["LocalHost:1", "a.localhost", "10.0.0.1:1", "[::1]:1"] {
                assert!(!rule.refuses(Some(host.as_bytes())), "{host}");
            }
        }
    }
}
