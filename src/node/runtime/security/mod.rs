//! How a node protects its connections. All its cores share this.
//!
//! ```text
//!   certificates ── read again by `host::certificates` ──> new connections of all cores
//!   handshakes      their costly steps, on a thread of their own
//!   speakers        who still speaks plain text
//! ```

pub mod handshakes;
pub(crate) mod speakers;

use crate::config::{SecurityConfig, SecurityMode};
use crate::runtime::limits::{EXPIRY_NOTICE, EXPIRY_NOTICE_SHARE};
use handshakes::Handshakes;
use margay_engine::codes::Code;
use margay_engine::shard::Principal;
use margay_tls::{Certificate, Credentials, FileError, Store, Usage, unix_seconds};
use margay_types::PrincipalId;
use margay_wire::admin::security::SecurityReport;
use speakers::Speakers;
use std::sync::Arc;

/// The security of a node that has TLS.
#[derive(Debug)]
#[doc(hidden)]
pub struct Security {
    pub mode: SecurityMode,
    pub store: Arc<Store>,
    pub handshakes: Arc<Handshakes>,
    pub(crate) speakers: Arc<Speakers>,
    administrators: Vec<String>,
}

/// Says that a certificate expires, if that is within so many seconds.
pub fn expiry_in_words(credentials: &Credentials, within_seconds: u64) -> Option<String> {
    let first = credentials.first_to_expire();
    let (name, date) = (first.name().unwrap_or("an authority"), first.expiry());
    match first.expiry_seconds().checked_sub(unix_seconds()) {
        None => Some(format!("the certificate of {name} has expired on {date}")),
        Some(left) if left < within_seconds => {
            Some(format!("the certificate of {name} expires on {date}"))
        }
        Some(_) => None,
    }
}

/// Says that a certificate is not for the address by which a cluster knows its node.
pub fn missing_host_in_words(own: &Certificate, address: &str) -> Option<String> {
    (!own.is_for(address)).then(|| {
        let hosts = own.hosts().join(", ");
        format!("the node is reached at {address}, and its certificate is only for {hosts}")
    })
}

impl Security {
    /// Reads the certificates.
    ///
    /// # Errors
    /// The first file that is not fit for a node.
    pub fn new(config: &SecurityConfig) -> Result<Self, FileError> {
        Ok(Self {
            mode: config.mode,
            store: Arc::new(Store::open(config.files(), Usage::Node)?),
            handshakes: Arc::default(),
            speakers: Arc::default(),
            administrators: config.administrators.clone(),
        })
    }

    /// Whether a certificate that an authority has signed is that of a node of this cluster.
    pub(crate) fn is_of_node(&self, certificate: &Certificate) -> bool {
        certificate.cluster() == self.store.current().certificate().cluster()
    }

    /// A node needs no roles: as a peer it could do everything anyway.
    pub(crate) fn principal(&self, certificate: &Certificate) -> Principal {
        let name = certificate.name().unwrap_or_default().to_owned();
        let mut principal = Principal::new(name, PrincipalId::new(certificate.name_hash()));
        principal.is_unlimited =
            self.administrators.contains(&principal.name) || self.is_of_node(certificate);
        principal
    }

    pub(crate) fn report(&self) -> SecurityReport {
        let mut report = SecurityReport::default();
        report.mode = self.mode.name().to_owned();
        report.expiry_seconds = Some(self.store.current().first_to_expire().expiry_seconds());
        report.administrators.clone_from(&self.administrators);
        report.plain = self.speakers.list();
        report
    }

    /// The reasons for `health`, of a node that its cluster knows by this address.
    pub(crate) fn problems(&self, address: Option<&str>) -> Vec<(Code, String)> {
        let credentials = self.store.current();
        // A certificate for a day, which is renewed twice a day, is no problem.
        let share = credentials.first_to_expire().lifetime_seconds() / EXPIRY_NOTICE_SHARE;
        let expiry = expiry_in_words(&credentials, EXPIRY_NOTICE.as_secs().min(share));
        let host = address.and_then(|it| missing_host_in_words(credentials.certificate(), it));
        let refusal = self.store.refusal().map(|it| it.to_string());
        let problems = [
            (Code::CertificateExpires, expiry),
            (Code::CertificateLacksHost, host),
            (Code::CertificatesKept, refusal),
        ];
        let problems = problems.into_iter();
        problems
            .filter_map(|(code, text)| Some((code, text?)))
            .collect()
    }
}
