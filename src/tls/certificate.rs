//! Parses an X.509 certificate, and extracts the holder's name, the hosts that the certificate is valid for, and its
//! validity period. The holder is called the *principal*. Margay grants roles to a principal by its name.

use core::net::IpAddr;
use rustls::client::verify_server_name;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use std::time::{Duration, UNIX_EPOCH};
use x509_parser::asn1_rs::Tag;
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

/// The prefix of the organisational unit (`OU`) that marks the certificate of a node. The name of the node's cluster
/// follows the prefix.
pub const NODE_UNIT: &str = "margay-node:";

/// The prefix of the organisational unit that marks a certificate authority created by the module `issue`. The name of
/// the cluster follows the prefix.
pub(crate) const AUTHORITY_UNIT: &str = "margay-authority:";

/// The reason why a certificate is valid for no host, worded to follow "the certificate".
pub(crate) const NO_HOST_FAULT: &str =
    "names no host: it needs a DNS name or an IP address as a subjectAltName";

/// The maximum length of a principal's name.
const NAME_BYTES_MAX: usize = 128;

/// The last second of the year 9999, in seconds since 1970. Later times cannot be formatted as a date.
const SECONDS_MAX: u64 = 253_402_300_799;

/// Returns the current time in seconds since 1970, from the clock that certificates are checked against.
#[must_use]
pub fn unix_seconds() -> u64 {
    UnixTime::now().as_secs()
}

/// Formats a time in seconds since 1970 as an RFC 3339 timestamp.
pub(crate) fn date(seconds: u64) -> String {
    let time = UNIX_EPOCH + Duration::from_secs(seconds.min(SECONDS_MAX));
    humantime::format_rfc3339_seconds(time).to_string()
}

/// Returns the host part of `host:port`, in the form in which it is matched against a certificate.
pub(crate) fn host_of(address: &str) -> Option<ServerName<'static>> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let host = host.trim_start_matches('[').trim_end_matches(']');
    // Drop an IPv6 zone, as in `fe80::1%eth0`, because it has no meaning on other hosts.
    let host = host.split('%').next().unwrap_or(host);
    ServerName::try_from(host.to_owned()).ok()
}

/// Returns the last common name in the subject of a DER-encoded certificate. This is the name by which etcd identifies
/// a user. Margay's own rule is different: see `Certificate::name`.
#[must_use]
pub fn common_name(der: &[u8]) -> Option<String> {
    let (_, parsed) = X509Certificate::from_der(der).ok()?;
    let name = parsed.subject().iter_common_name().last()?;
    let bytes = name.as_slice();
    match name.attr_value().tag() {
        Tag::BmpString => {
            let units = bytes.as_chunks().0.iter().copied().map(u16::from_be_bytes);
            char::decode_utf16(units).map(Result::ok).collect()
        }
        Tag::T61String => Some(bytes.iter().copied().map(char::from).collect()),
        _ => name.as_str().ok().map(str::to_owned),
    }
}

/// A parsed X.509 certificate. Parsing does not verify the signature, so the certificate is not necessarily trusted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    der: CertificateDer<'static>,
    /// The name of the principal.
    name: Option<String>,
    /// The organisational units (`OU`) in the subject.
    units: Vec<String>,
    /// The DNS names, URIs and IP addresses among the subject alternative names.
    hosts: Vec<String>,
    /// Whether `hosts` has a DNS name or an IP address. A URI makes the certificate valid for no host.
    names_host: bool,
    subject: Vec<u8>,
    issuer: Vec<u8>,
    /// The first and the last second of the validity period, in seconds since 1970.
    validity_seconds: (u64, u64),
    /// Whether the extended key usage is absent, or allows server authentication.
    is_for_servers: bool,
    /// Whether the key usage is absent, or allows a TLS handshake.
    allows_handshakes: bool,
}

impl Certificate {
    /// Parses a DER-encoded certificate. Returns `None` if it is malformed.
    pub(crate) fn read(der: CertificateDer<'static>) -> Option<Self> {
        let (_, parsed) = X509Certificate::from_der(&der).ok()?;
        let alternatives = parsed.subject_alternative_name().ok().flatten();
        let alternatives = alternatives.iter().flat_map(|it| &it.value.general_names);
        let names_host = alternatives
            .clone()
            .any(|it| matches!(it, GeneralName::DNSName(_) | GeneralName::IPAddress(_)));
        let hosts: Vec<String> = alternatives.filter_map(alternative_name).collect();
        let subject = parsed.subject();
        let common_names: Vec<_> = subject.iter_common_name().collect();
        // If there are several common names, the certificate gets no name. The authority may have verified only one of
        // them, and Margay cannot know which.
        let name = match common_names[..] {
            [] => hosts.first().map(String::as_str),
            [only] => only.as_str().ok(),
            // One form with two common names is accepted: Active Directory puts the name of a container before the
            // account's name.
            [container, account] if matches!(container.as_str(), Ok("Users" | "Computers")) => {
                account.as_str().ok()
            }
            _ => None,
        };
        let is_valid_name = |name: &&str| {
            (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control)
        };
        let units = subject.iter_organizational_unit();
        let units = units.filter_map(|it| it.as_str().ok().map(str::to_owned));
        let usage = parsed.extended_key_usage().ok().flatten();
        let key_usage = parsed.key_usage().ok().flatten().map(|it| it.value);
        let validity = parsed.validity();
        let [from, until] = [validity.not_before, validity.not_after]
            .map(|time| u64::try_from(time.timestamp()).unwrap_or(0));
        Some(Self {
            name: name.filter(is_valid_name).map(str::to_owned),
            units: units.collect(),
            subject: subject.as_raw().to_vec(),
            issuer: parsed.issuer().as_raw().to_vec(),
            validity_seconds: (from, until),
            is_for_servers: usage.is_none_or(|it| it.value.server_auth),
            // As in OpenSSL, any one of these three usages is enough. Many setup guides set only `keyEncipherment`, and
            // clients accept such certificates.
            allows_handshakes: key_usage.is_none_or(|it| {
                it.digital_signature() || it.key_encipherment() || it.key_agreement()
            }),
            hosts,
            names_host,
            der: der.clone(),
        })
    }

    /// Returns the name of the principal (the identity to which roles are granted). This is the common name. If there
    /// is none, it is the first DNS name, URI or IP address among the subject alternative names.
    ///
    /// Returns `None` in these cases:
    ///
    /// * The certificate has none of these names. Other alternative names, such as e-mail addresses, do not count.
    /// * It has several common names. The exception is Active Directory's `CN=Users` or `CN=Computers` followed by an
    ///   account's name, which is returned.
    /// * The common name is not encoded as ASCII or UTF-8, for example because it is a `BMPString`.
    /// * The name is empty, is longer than 128 bytes, or has a control character.
    #[must_use]
    pub fn name(&self) -> Option<&str> {
        self.name.as_deref()
    }

    /// Returns a 64-bit hash of the principal's name. It is taken from SHA-256, so that it is impractical to find
    /// another name with the same hash.
    #[must_use]
    pub fn name_hash(&self) -> u64 {
        let name = self.name().unwrap_or_default();
        let digest = ring::digest::digest(&ring::digest::SHA256, name.as_bytes());
        u64::from_le_bytes(*digest.as_ref().first_chunk().expect("it has 32 bytes"))
    }

    /// Returns the name of the node's cluster, or `None` if this is not the certificate of a node.
    #[must_use]
    pub fn cluster(&self) -> Option<&str> {
        self.unit_after(NODE_UNIT)
    }

    /// Returns the rest of the first organisational unit that begins with `prefix`.
    pub(crate) fn unit_after(&self, prefix: &str) -> Option<&str> {
        self.units.iter().find_map(|it| it.strip_prefix(prefix))
    }

    /// Returns the DNS names, URIs and IP addresses among the subject alternative names. A URI is listed although it
    /// does not make the certificate valid for any host. Use `is_for` to test a host.
    #[must_use]
    pub fn hosts(&self) -> &[String] {
        &self.hosts
    }

    /// Returns whether the certificate names the host in `address`, which has the form `host:port`. Does not check the
    /// dates, the issuer or the key usage.
    #[must_use]
    pub fn is_for(&self, address: &str) -> bool {
        let parsed_der = ParsedCertificate::try_from(&self.der).ok();
        let pair = parsed_der.zip(host_of(address));
        pair.is_some_and(|(parsed, host)| verify_server_name(&parsed, &host).is_ok())
    }

    /// Returns whether the certificate is valid for any host. It is not if its only alternative names are URIs.
    pub(crate) const fn names_host(&self) -> bool {
        self.names_host
    }

    /// Returns the last second of the validity period, in seconds since 1970.
    #[must_use]
    pub const fn expiry_seconds(&self) -> u64 {
        self.validity_seconds.1
    }

    /// Returns the end of the validity period as an RFC 3339 timestamp.
    #[must_use]
    pub fn expiry(&self) -> String {
        date(self.validity_seconds.1)
    }

    /// Returns whether the extended key usage allows a server to use this certificate. Clients refuse a server whose
    /// certificate does not allow that.
    #[must_use]
    pub const fn is_for_servers(&self) -> bool {
        self.is_for_servers
    }

    /// Returns the reason why clients would refuse a server that presents this certificate, or `None` if no reason is
    /// found. The reason is worded to follow "the certificate".
    ///
    /// Checks the key usages, and that the certificate names some host. Does not check the dates or the issuer.
    #[must_use]
    pub const fn server_fault(&self) -> Option<&'static str> {
        if !self.is_for_servers {
            Some("lacks the extended key usage for servers")
        } else if !self.allows_handshakes {
            Some("lacks the key usage digitalSignature")
        } else if !self.names_host {
            Some(NO_HOST_FAULT)
        } else {
            None
        }
    }

    /// Returns the length of the validity period in seconds.
    #[must_use]
    pub const fn lifetime_seconds(&self) -> u64 {
        self.validity_seconds
            .1
            .saturating_sub(self.validity_seconds.0)
    }

    /// Returns `None` if the current time is within the validity period. Otherwise returns a phrase that is worded to
    /// follow "the certificate", such as "has expired on ...".
    pub(crate) fn validity_fault(&self) -> Option<String> {
        let (now, (from, until)) = (unix_seconds(), self.validity_seconds);
        if now < from {
            Some(format!("is not valid before {}", date(from)))
        } else {
            (now > until).then(|| format!("has expired on {}", date(until)))
        }
    }

    /// Returns whether `other` names this certificate's subject as its issuer. Does not verify the signature.
    pub(crate) fn is_issuer_of(&self, other: &Self) -> bool {
        self.subject == other.issuer
    }

    pub(crate) const fn der(&self) -> &CertificateDer<'static> {
        &self.der
    }
}

/// Formats a DNS name, URI or IP address as text. Returns `None` for other kinds of names.
fn alternative_name(name: &GeneralName<'_>) -> Option<String> {
    if let GeneralName::DNSName(text) | GeneralName::URI(text) = name {
        return Some(text.escape_debug().to_string());
    }
    let GeneralName::IPAddress(bytes) = name else {
        return None;
    };
    let ipv4 = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
    let address = ipv4.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from));
    Some(address.ok()?.to_string())
}
