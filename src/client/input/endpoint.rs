//! Parses the address of a node as a user writes it: `HOST:PORT`, or only `HOST` for the default port. Common mistakes
//! get an error message that shows the correct form.

use core::fmt;
use core::net::Ipv6Addr;
use core::str::FromStr;

/// The default port of a node, which is used when an address names only the host.
pub const PORT: u16 = 7400;

/// The address of a node: a host name or an IP address, and a port. An IPv6 address is kept in brackets, including its
/// zone if it has one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Endpoint {
    host: String,
    port: u16,
}

impl FromStr for Endpoint {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        if let Some((scheme, _)) = text.split_once("://") {
            return Err(format!("remove `{scheme}://`: write a node as HOST:PORT"));
        }
        if text.contains(|character: char| character.is_whitespace() || ",;".contains(character)) {
            return Err("separate nodes with commas: n1:7400,n2:7400".to_owned());
        }
        // The system's resolver would interpret a plain number, such as `7400`, as an IP address.
        if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err("a number is no address: write HOST:PORT, such as n1:7400".to_owned());
        }
        if text.matches(':').count() > 1 && !text.starts_with('[') {
            return parse_bare_ipv6(text)
                .ok_or_else(|| format!("write an IPv6 address in brackets: [::1]:{PORT}"));
        }
        let has_port = !text.ends_with(']') && text.contains(':');
        let (host, port) = if has_port {
            let (host, port) = text.rsplit_once(':').unwrap_or((text, ""));
            let port = port.parse().ok().filter(|port| *port != 0);
            (
                host,
                port.ok_or_else(|| "the port after the colon must be 1 to 65535".to_owned())?,
            )
        } else {
            (text, PORT)
        };
        let is_bracketed = host.starts_with('[') && host.ends_with(']');
        let has_path = host.contains(['/', '@', '?', '#']);
        if host.is_empty() || host.contains(':') && !is_bracketed || has_path {
            return Err("write a node as HOST:PORT, such as n1:7400".to_owned());
        }
        Ok(Self {
            host: host.to_owned(),
            port,
        })
    }
}

/// Parses `ADDRESS:PORT`, where `ADDRESS` is an IPv6 address without brackets.
///
/// Returns `None` if the text is malformed or ambiguous. For example, `2001:db8::a:1234` is ambiguous: `1234` could be
/// the port, or the end of the address.
///
/// `::1:7400` is accepted as port 7400 of `::1`. The other reading would be an address that begins with twelve zero
/// bytes. Nodes have no such address apart from `::1`, so such a reading is ignored.
fn parse_bare_ipv6(text: &str) -> Option<Endpoint> {
    let is_plausible = |whole: Ipv6Addr| whole.segments()[..6] != [0; 6];
    if text.parse().is_ok_and(is_plausible) {
        return None;
    }
    let (host, port) = text.rsplit_once(':')?;
    let host: Ipv6Addr = host.parse().ok()?;
    let port = port.parse().ok().filter(|port| *port != 0)?;
    let host = format!("[{host}]");
    Some(Endpoint { host, port })
}

impl fmt::Display for Endpoint {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}:{}", self.host, self.port)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_default_ports_and_ipv6_addresses() {
        for (text, name) in [
            ("n1:7401", "n1:7401"),
            ("n1", "n1:7400"),
            (" 127.0.0.1:1 ", "127.0.0.1:1"),
            ("[::1]:7402", "[::1]:7402"),
            ("[::1]", "[::1]:7400"),
            ("::1:7402", "[::1]:7402"),
            ("2001:db8::a:17400", "[2001:db8::a]:17400"),
            ("[fe80::1%eth0]:7402", "[fe80::1%eth0]:7402"),
        ] {
            let endpoint: Endpoint = text.parse().expect("it names a node");
            assert_eq!(endpoint.to_string(), name);
        }
    }

    #[test]
    fn invalid_addresses_are_rejected_with_a_hint() {
        for (text, expected_hint) in [
            ("", "HOST:PORT"),
            (":7400", "HOST:PORT"),
            ("2", "a number is no address"),
            ("7400", "a number is no address"),
            ("n1:", "the port after"),
            ("n1:0", "the port after"),
            ("n1:99999", "the port after"),
            ("::1", "brackets"),
            ("2001:db8::a:1234", "brackets"),
            ("2001:db8::", "brackets"),
            ("http://n1:7400", "remove `http://`"),
            ("n1/status", "HOST:PORT"),
            ("n1 n2", "with commas"),
            ("n1:7400 n2:7400", "with commas"),
        ] {
            let error = text.parse::<Endpoint>().expect_err("it names none");
            assert!(error.contains(expected_hint), "{text}: {error}");
        }
    }
}
