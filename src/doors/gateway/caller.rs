//! Checks that a client of the gateway (the JSON proxy) has the role that a request needs. Also detects when the client
//! loses its role, or when its certificate is no longer trusted.

use super::outcome::{Cause, Failure};
use crate::roles::Principal;
use crate::tls::{Handshakes, VerifiedClient};
use margay_wire::admin::access::Role;
use std::future::pending;
use std::sync::Arc;

/// The identity of the client on one connection. It is `None` if the gateway does not check roles. The client may then
/// do anything that the gateway itself may do in the cluster.
#[derive(Clone, Default)]
pub(super) struct Caller(pub(super) Option<Arc<Principal>>);

impl Caller {
    pub(super) fn require_role(&self, role: Role, keyspace: &str) -> Result<(), Failure> {
        let checked = self
            .0
            .as_ref()
            .map_or(Ok(()), |it| it.require_role(role, keyspace));
        checked.map_err(|text| Cause::Forbidden.because(text))
    }

    /// Completes when the client may no longer read the keyspace.
    pub(super) async fn revoked(&self, keyspace: &str) {
        match &self.0 {
            Some(principal) => principal.await_role_below(Role::Read, keyspace).await,
            None => pending().await,
        }
    }
}

/// Completes when the client's certificate is no longer trusted. Never completes on a connection without TLS.
pub(super) async fn distrusted(tls: Option<(Arc<Handshakes>, VerifiedClient)>) {
    match tls {
        Some((handshakes, client)) => handshakes.await_distrust(client).await,
        None => pending().await,
    }
}
