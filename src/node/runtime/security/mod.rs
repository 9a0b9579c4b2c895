//! How a node protects its connections. All its cores share this.
//!
//! ```text
//!   certificates ── read again by `host::certificates` ──> new connections of all cores
//!   handshakes      their costly steps, on a thread of their own
//!   speakers        who still speaks plain text
//! ```

pub mod handshakes;
pub(crate) mod plaintext_hosts;

use crate::config::{SecurityConfig, SecurityMode};

use handshakes::HandshakeQueue;
use margay_engine::codes::Code;
use margay_engine::shard::Principal;
use margay_tls::{Certificate, FileError, Store, Usage};
use margay_types::PrincipalId;
use margay_wire::admin::security::SecurityReport;
use plaintext_hosts::PlaintextHosts;
use std::sync::Arc;

/// The security of a node that has TLS.
#[derive(Debug)]
#[doc(hidden)]
pub struct Security {
    pub mode: SecurityMode,
    pub store: Arc<Store>,
    pub handshakes: Arc<HandshakeQueue>,
    pub(crate) plaintext_hosts: Arc<PlaintextHosts>,
    administrators: Vec<String>,
}

/// Says that a certificate is not for the address by which a cluster knows its node.
pub fn missing_host_warning(own: &Certificate, address: &str) -> Option<String> {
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
            plaintext_hosts: Arc::default(),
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
        report.plain = self.plaintext_hosts.list();
        report
    }

    /// Says that the certificate is for another cluster than this one.
    pub(crate) fn foreign_cluster_warning(&self, cluster: &str) -> Option<String> {
        let credentials = self.store.current();
        let other = credentials
            .certificate()
            .cluster()
            .filter(|it| *it != cluster)?;
        Some(format!(
            "cluster {cluster} runs on certificates for the nodes of {other}: \
             their keys administer every cluster that has such certificates"
        ))
    }

    /// The reasons for `health`, of a node that its cluster knows by this address.
    pub(crate) fn problems(&self, address: Option<&str>) -> Vec<(Code, String)> {
        let credentials = self.store.current();
        let expiry = credentials.expiry_warning();
        let host = address.and_then(|it| missing_host_warning(credentials.certificate(), it));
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
