//! Holds the TLS state that all shards (event loop threads) of a node share, and reports problems with the node's
//! certificates.
//!
//! * `Security::store` has the certificates. `host::certificates` reloads them when their files change, and new
//!   connections then use the new certificates.
//! * `handshakes` runs the expensive steps of TLS handshakes on separate threads.
//! * `plaintext_hosts` records which hosts still connect without TLS.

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

/// The TLS configuration and state of a node, shared by all its shards.
#[derive(Debug)]
#[doc(hidden)]
pub struct Security {
    pub mode: SecurityMode,
    /// The node's certificates and trusted certificate authorities.
    pub store: Arc<Store>,
    pub handshakes: HandshakeQueue,
    pub(crate) plaintext_hosts: Arc<PlaintextHosts>,
    /// The names, as given in their certificates, of the clients that have unlimited access.
    administrators: Vec<String>,
}

/// Returns a warning if the node's certificate `certificate` is not valid for `address`, the address by which the
/// cluster knows the node.
pub fn missing_host_warning(certificate: &Certificate, address: &str) -> Option<String> {
    (!certificate.is_for(address)).then(|| {
        let hosts = certificate.hosts().join(", ");
        format!("the node is reached at {address}, and its certificate is only for {hosts}")
    })
}

impl Security {
    /// Loads the certificate files that `config` names.
    ///
    /// # Errors
    /// Returns the error for the first file that cannot be read, or is not suitable for a node.
    pub fn new(config: &SecurityConfig) -> Result<Self, FileError> {
        Ok(Self {
            mode: config.mode,
            store: Arc::new(Store::open(config.files(), Usage::Node)?),
            handshakes: HandshakeQueue::default(),
            plaintext_hosts: Arc::default(),
            administrators: config.administrators.clone(),
        })
    }

    /// Returns whether `certificate` belongs to a node of this cluster. That is the case if it names the same cluster
    /// as this node's own certificate. The caller must have verified the signature of `certificate`.
    pub(crate) fn is_cluster_node(&self, certificate: &Certificate) -> bool {
        certificate.cluster() == self.store.current().certificate().cluster()
    }

    /// Returns the principal (the identity to which roles are granted) of a verified certificate.
    ///
    /// Administrators and the nodes of this cluster have unlimited access. Restricting a node's certificate would be
    /// pointless, because its holder could instead connect as a cluster member, which may do everything.
    pub(crate) fn principal(&self, certificate: &Certificate) -> Principal {
        let name = certificate.name().unwrap_or_default().to_owned();
        let mut principal = Principal::new(name, PrincipalId::new(certificate.name_hash()));
        principal.skips_role_checks =
            self.administrators.contains(&principal.name) || self.is_cluster_node(certificate);
        principal
    }

    /// Returns a summary of the node's TLS state for operators.
    pub(crate) fn report(&self) -> SecurityReport {
        let mut report = SecurityReport::default();
        report.mode = self.mode.name().to_owned();
        report.expiry_seconds = Some(self.store.current().first_to_expire().expiry_seconds());
        report.administrators.clone_from(&self.administrators);
        report.plain = self.plaintext_hosts.list();
        report
    }

    /// Returns a warning if this node's certificate names a cluster other than `cluster`.
    pub(crate) fn foreign_cluster_warning(&self, cluster: &str) -> Option<String> {
        let credentials = self.store.current();
        let named_cluster = credentials
            .certificate()
            .cluster()
            .filter(|it| *it != cluster)?;
        Some(format!(
            "cluster {cluster} runs on certificates for the nodes of {named_cluster}: \
             their keys administer every cluster that has such certificates"
        ))
    }

    /// Returns the certificate problems for the node's health report. There are three kinds:
    ///
    /// * The node's certificate or an authority's has expired, or expires soon.
    /// * The node's certificate is not valid for `address`, the address by which the cluster knows this node.
    /// * Changed files could not be loaded.
    pub(crate) fn problems(&self, address: Option<&str>) -> Vec<(Code, String)> {
        let credentials = self.store.current();
        let expiry = credentials.expiry_warning();
        let host_warning =
            address.and_then(|it| missing_host_warning(credentials.certificate(), it));
        let reload_error = self.store.refusal().map(|it| it.to_string());
        let problems = [
            (Code::CertificateExpires, expiry),
            (Code::CertificateLacksHost, host_warning),
            (Code::CertificatesKept, reload_error),
        ];
        let problems = problems.into_iter();
        problems
            .filter_map(|(code, text)| Some((code, text?)))
            .collect()
    }
}
