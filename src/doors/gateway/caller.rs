//! Who is at the other end of a connection, and what ends that connection from outside.

use super::outcome::{Cause, Failure};
use crate::roles::Principal;
use crate::tls::{Handshakes, VerifiedClient};
use margay_wire::admin::access::Role;
use std::future::pending;
use std::sync::Arc;

/// The client of one connection. Without roles for callers, it may do all that the gateway may.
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

    /// Ends when it may not even read the keyspace.
    pub(super) async fn revoked(&self, keyspace: &str) {
        match &self.0 {
            Some(principal) => principal.falls_below(Role::Read, keyspace).await,
            None => pending().await,
        }
    }
}

/// Ends when the certificate of a client is trusted no more.
pub(super) async fn distrusted(tls: Option<(Arc<Handshakes>, VerifiedClient)>) {
    match tls {
        Some((handshakes, client)) => handshakes.await_distrust(client).await,
        None => pending().await,
    }
}
