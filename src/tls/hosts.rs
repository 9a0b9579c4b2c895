//! Protects HTTP ports against DNS rebinding.
//!
//! A web page can make its own domain name resolve to 127.0.0.1, and then read the responses of a loopback port that
//! has no TLS. Only the `Host` header reveals the attack, because it contains the page's domain.
//!
//! A host name is *foreign* unless it is `localhost`, a subdomain of `localhost`, or an IP address. A legitimate proxy
//! on the same machine may also send a foreign name. So requests for foreign names are refused only if the operator has
//! chosen that. By default they are served, and the first one on a loopback port without TLS causes a warning.

use core::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// The decision about an HTTP request, based on its `Host` header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum HostVerdict {
    /// Serve the request.
    Serve,
    /// Serve the request, and warn the operator. A `HostRule` returns this for the first request with a foreign host
    /// name, and not for later ones.
    Warn,
    /// Refuse the request.
    Refuse,
}

/// The policy of one HTTP port for requests with a *foreign* host name, which may be a DNS rebinding attack. A name in
/// the `Host` header is foreign unless it is `localhost`, a subdomain of `localhost`, or an IP address.
#[derive(Debug)]
pub struct HostRule {
    /// Whether requests for foreign host names are refused.
    refuses: bool,
    /// Whether the next request for a foreign host name causes a warning.
    must_warn: AtomicBool,
}

impl HostRule {
    /// Creates the policy for a port that listens on `listen`.
    ///
    /// If `refuses` is set, requests for foreign host names are refused. Otherwise they are served. The first one that
    /// is served causes a warning if `listen` is a loopback address and `has_tls` is false.
    #[must_use]
    pub fn new(listen: SocketAddr, has_tls: bool, refuses: bool) -> Self {
        let must_warn = (!has_tls && listen.ip().to_canonical().is_loopback()).into();
        Self { refuses, must_warn }
    }

    /// Decides how to treat a request with this `Host` header. A request without the header is served.
    pub fn evaluate(&self, host: Option<&[u8]>) -> HostVerdict {
        if (!self.refuses && !self.must_warn.load(Relaxed)) || host.is_none_or(is_localhost_or_ip) {
            HostVerdict::Serve
        } else if self.refuses {
            HostVerdict::Refuse
        } else {
            self.must_warn.store(false, Relaxed);
            HostVerdict::Warn
        }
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
    fn a_foreign_host_name_warns_once_or_is_refused() {
        let rule = |refuses| HostRule::new("127.0.0.1:1".parse().unwrap(), false, refuses);
        let (lenient, strict) = (rule(false), rule(true));
        for host in ["LocalHost:1", "a.localhost", "10.0.0.1:1", "[::1]:1"] {
            assert_eq!(strict.evaluate(Some(host.as_bytes())), HostVerdict::Serve);
        }
        let foreign = Some(&b"localhost.example:1"[..]);
        assert_eq!(
            [&lenient, &lenient, &strict].map(|it| it.evaluate(foreign)),
            [HostVerdict::Warn, HostVerdict::Serve, HostVerdict::Refuse]
        );
    }
}
