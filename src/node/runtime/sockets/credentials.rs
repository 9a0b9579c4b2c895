//! Checks whether a connection's TLS certificate, or the lack of one, is acceptable for the kind of sender that the
//! connection claims.
//!
//! The claim is made in the *hello*, the first message of a connection. It says whether the sender is a client, an
//! operator (`HelloKind::Admin`) or a peer (another node).

use super::network::{CoreContext, Network};
use crate::config::SecurityMode;
use crate::runtime::core_trait::Core;
use crate::runtime::security::Security;
use crate::runtime::slots::Key;
use margay_engine::shard::{PeerId, Principal};
use margay_tls::Certificate;
use margay_types::ClusterId;
use margay_wire::code::Code;
use margay_wire::{Hello, HelloKind};

impl Network {
    fn security(&self) -> Option<&Security> {
        self.tls_context.as_ref().map(|it| &*it.security)
    }

    /// Returns the certificate that the other side has presented, if any.
    fn certificate(&self, key: Key) -> Option<&Certificate> {
        self.connections
            .find(key)?
            .tls
            .as_ref()?
            .remote_certificate
            .as_ref()
    }

    /// Checks that the connection's credentials allow a hello of this kind. Fails in two cases:
    ///
    /// * TLS is required, and the connection has no certificate.
    /// * The sender claims to be a peer, and its certificate is not a node certificate of this cluster.
    pub(crate) fn check_credentials(&self, key: Key, kind: HelloKind) -> Result<(), Code> {
        let Some(security) = self.security() else {
            return Ok(());
        };
        match self.certificate(key) {
            None if security.mode == SecurityMode::Required => Err(Code::TlsRequired),
            Some(it) if kind == HelloKind::Peer && !security.is_cluster_node(it) => {
                Err(Code::NotANode)
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Returns whether the connection's certificate is invalid for the address under which the cluster knows `peer`.
    /// Returns `false` if there is no certificate, or no known address.
    pub(crate) fn has_certificate_of_other_host(&self, key: Key, peer: PeerId) -> bool {
        let certificate_and_address = self.certificate(key).zip(self.links.address_of(peer));
        certificate_and_address
            .is_some_and(|(certificate, expected)| !certificate.is_for(&expected.address))
    }

    /// Returns the authenticated identity that the connection's certificate stands for, or `None` without a
    /// certificate.
    pub(crate) fn principal(&self, key: Key) -> Option<Principal> {
        Some(self.security()?.principal(self.certificate(key)?))
    }

    /// Logs why a connection's credentials are refused, together with the name in its certificate.
    pub(crate) fn log_credentials_refusal(&mut self, key: Key, code: Code, now_ns: u64) {
        let name = self.certificate(key).and_then(Certificate::name);
        let owner_note = name
            .map(|it| format!(" (it is {it}'s)"))
            .unwrap_or_default();
        self.log_tls_refusal(
            &self.remote_label(key),
            &format_args!("{}{owner_note}", code.text()),
            now_ns,
        );
    }

    /// Refuses a connection by sending a hello with the error code `code`. That hello is built like a client's, with a
    /// zero cluster id, so that it reveals nothing about this node's identity.
    pub(crate) fn refuse_anonymously<C: Core>(
        &mut self,
        key: Key,
        (kind, code): (HelloKind, Code),
        context: &mut CoreContext<'_, C>,
    ) {
        self.log_credentials_refusal(key, code, context.now_ns);
        let answer = Hello {
            refusal: Some(code),
            ..Hello::of_client(kind, ClusterId::ZERO)
        };
        self.send_and_close(key, &answer.encode());
    }

    /// Records an admitted connection in the statistics of unencrypted connections, if the node has TLS but the
    /// connection does not.
    ///
    /// A client or operator is recorded by its host, without the port. A peer is recorded by its `remote_label`,
    /// without the prefix "peer ".
    pub(crate) fn count_if_plaintext(&mut self, key: Key, kind: HelloKind) {
        let Some(security) = self.security().filter(|_| self.certificate(key).is_none()) else {
            return;
        };
        let remote = self.remote_label(key);
        let host = remote.rsplit_once(':').map_or(&*remote, |(host, _)| host);
        let guard = match kind {
            HelloKind::Client => security.plaintext_hosts.on_open("client", host),
            HelloKind::Admin => security.plaintext_hosts.on_open("operator", host),
            HelloKind::Peer => security
                .plaintext_hosts
                .on_open("peer", remote.trim_start_matches("peer ")),
        };
        if let Some(connection) = self.connections.find_mut(key) {
            connection.plaintext_guard = Some(Box::new(guard));
        }
    }
}
