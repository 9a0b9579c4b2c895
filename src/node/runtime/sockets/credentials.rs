//! Whether the certificate of a connection, or the lack of one, allows what its hello claims.

use super::network::{Network, Surroundings};
use crate::config::SecurityMode;
use crate::runtime::driven::Core;
use crate::runtime::security::Security;
use crate::runtime::slots::Key;
use margay_engine::shard::{PeerId, Principal};
use margay_tls::Certificate;
use margay_types::ClusterId;
use margay_wire::code::AnyCode;
use margay_wire::{Hello, HelloKind};

impl Network {
    fn security(&self) -> Option<&Security> {
        self.securing.as_ref().map(|it| &*it.security)
    }

    fn certificate(&self, key: Key) -> Option<&Certificate> {
        self.connections.find(key)?.tls.as_ref()?.remote.as_ref()
    }

    /// Checks that a connection may be of this kind at all.
    pub(crate) fn check_kind(&self, key: Key, kind: HelloKind) -> Result<(), AnyCode> {
        let Some(security) = self.security() else {
            return Ok(());
        };
        match self.certificate(key) {
            None if security.mode == SecurityMode::Required => Err(AnyCode::TlsRequired),
            Some(it) if kind == HelloKind::Peer && !security.is_of_node(it) => {
                Err(AnyCode::NotANode)
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Whether the certificate of a node is for another host than the one that the cluster has for this peer.
    pub(crate) fn is_of_other_host(&self, key: Key, peer: PeerId) -> bool {
        let both = self.certificate(key).zip(self.links.address_of(peer));
        both.is_some_and(|(certificate, wanted)| !certificate.is_for(&wanted.address))
    }

    pub(crate) fn principal(&self, key: Key) -> Option<Principal> {
        Some(self.security()?.principal(self.certificate(key)?))
    }

    /// Logs why a connection is refused, with the name in its certificate.
    pub(crate) fn tell_unwelcome(&mut self, key: Key, code: AnyCode, now_ns: u64) {
        let name = self.certificate(key).and_then(Certificate::name);
        let whose = name
            .map(|it| format!(" (it is {it}'s)"))
            .unwrap_or_default();
        self.tell_tls(
            &self.remote(key),
            &format_args!("{}{whose}", code.text()),
            now_ns,
        );
    }

    /// Refuses a connection with an answer that says nothing about this node.
    pub(crate) fn turn_away<C: Core>(
        &mut self,
        key: Key,
        (kind, code): (HelloKind, AnyCode),
        around: &mut Surroundings<'_, C>,
    ) {
        self.tell_unwelcome(key, code, around.now_ns);
        let answer = Hello::of_client(kind, ClusterId::ZERO);
        self.send_away(key, &answer.encode_with(Some(code)));
    }

    /// Counts a connection that was let in, if it has no TLS although the node does.
    pub(crate) fn count_if_plain(&mut self, key: Key, kind: HelloKind) {
        let Some(security) = self.security().filter(|_| self.certificate(key).is_none()) else {
            return;
        };
        let remote = self.remote(key);
        let host = remote.rsplit_once(':').map_or(&*remote, |(host, _)| host);
        let speaking = match kind {
            HelloKind::Client => security.speakers.on_open("client", host),
            HelloKind::Admin => security.speakers.on_open("operator", host),
            HelloKind::Peer => security
                .speakers
                .on_open("peer", remote.trim_start_matches("peer ")),
        };
        if let Some(connection) = self.connections.find_mut(key) {
            connection.speaking = Some(Box::new(speaking));
        }
    }
}
