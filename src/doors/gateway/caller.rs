//! Checks that a client of the gateway (the JSON proxy) has the role that a request needs. Also detects when the client
//! loses its role, or when its certificate is no longer trusted.

use super::keyspaces::ServedKeyspace;
use super::outcome::{Cause, Failure};
use crate::roles::Principal;
use crate::tls::{Handshakes, VerifiedClient};
use margay_client::encoded::AnyMachine;
use margay_client::{QueryLevel, Session};
use margay_json::{Kind, Operation};
use margay_machine::{Decode, EncodedOperation, Machine, Query};
use margay_resources::kv::{self, Kv, Overview, Situation};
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

    /// Fails if the operation would bypass the enabled users of a `kv` store, and the client lacks the role `admin`.
    /// The nodes cannot check this, because they see only the gateway's own principal. `session` is in the store's
    /// group.
    pub(super) async fn respect_users(
        &self,
        served: &ServedKeyspace,
        session: &Session<AnyMachine>,
        (operation, bytes): (&Operation, &[u8]),
    ) -> Result<(), Failure> {
        let encoded = match operation.kind() == Kind::Query {
            true => EncodedOperation::Query(operation.id(), bytes),
            false => EncodedOperation::Command(operation.id(), bytes),
        };
        let is_exempt = served.description.name() != Kv::NAME
            || (self.0.as_ref()).is_none_or(|it| it.role_in(&served.name) == Some(Role::Admin));
        if is_exempt || !kv::bypasses_users(encoded) {
            return Ok(());
        }
        let overview = <Overview as Query<Kv>>::OPERATION;
        let reply =
            Box::pin(session.read_encoded(overview, Vec::new(), QueryLevel::Linearizable)).await?;
        match Situation::decode(&reply.bytes).is_ok_and(|it| !it.has_users) {
            true => Ok(()),
            false => self.require_role(Role::Admin, &served.name),
        }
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
