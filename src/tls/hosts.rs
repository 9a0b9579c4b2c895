//! What a port without TLS does about requests for a foreign name.
//!
//! A web page can turn its own name to 127.0.0.1, and then read what a port on loopback answers. Only the header `Host`
//! shows that. A proxy on the same host may send such a header, too, so by default it is only told.

use core::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// What to do with a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum HostVerdict {
    /// Answer it.
    Serve,
    /// Answer it, and tell the operator. This comes once.
    Warn,
    /// Refuse it.
    Refuse,
}

/// The rule of one port.
#[derive(Debug)]
pub struct HostRule {
    refuses: bool,
    must_warn: AtomicBool,
}

impl HostRule {
    /// The rule of a port that is reached at this address. `refuses` is the operator's choice.
    #[must_use]
    pub fn new(listen: SocketAddr, has_tls: bool, refuses: bool) -> Self {
        let must_warn = (!has_tls && listen.ip().to_canonical().is_loopback()).into();
        Self { refuses, must_warn }
    }

    /// Judges the header `Host` of a request.
    pub fn evaluate(&self, host: Option<&[u8]>) -> HostVerdict {
        if (!self.refuses && !self.must_warn.load(Relaxed)) || host.is_none_or(is_local) {
            HostVerdict::Serve
        } else if self.refuses {
            HostVerdict::Refuse
        } else {
            self.must_warn.store(false, Relaxed);
            HostVerdict::Warn
        }
    }
}

/// An address as people know it. A port of both families sees 10.0.0.1 as `::ffff:10.0.0.1`.
#[must_use]
pub fn unmapped(mut address: SocketAddr) -> SocketAddr {
    address.set_ip(address.ip().to_canonical());
    address
}

/// Is it a name that nobody else can point elsewhere?
fn is_local(host: &[u8]) -> bool {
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
    fn a_foreign_name_is_told_once_or_refused() {
        let rule = |refuses| HostRule::new("127.0.0.1:1".parse().unwrap(), false, refuses);
        let (open, strict) = (rule(false), rule(true));
        for host in ["LocalHost:1", "a.localhost", "10.0.0.1:1", "[::1]:1"] {
            assert_eq!(strict.evaluate(Some(host.as_bytes())), HostVerdict::Serve);
        }
        let foreign = Some(&b"localhost.example:1"[..]);
        assert_eq!(
            [&open, &open, &strict].map(|it| it.evaluate(foreign)),
            [HostVerdict::Warn, HostVerdict::Serve, HostVerdict::Refuse]
        );
    }
}
