//! The certificates that the other side of an open connection has shown.

use crate::certificate::Certificate;
use rustls::CommonState;
use rustls::pki_types::{CertificateDer, UnixTime};

/// What is needed to check a connection again when the authorities change.
#[derive(Clone, Debug)]
pub struct Chain {
    pub(crate) certificates: Vec<CertificateDer<'static>>,
    /// The dates are checked for this time: a certificate that expires closes no open connection.
    pub(crate) presented_at: UnixTime,
}

impl Chain {
    /// That of a connection whose handshake has just ended. It is empty if no certificate was asked for.
    #[must_use]
    pub fn of(connection: &CommonState) -> Self {
        Self {
            certificates: connection.peer_certificates().unwrap_or_default().to_vec(),
            presented_at: UnixTime::now(),
        }
    }

    /// The name of its principal, by the rule of the nodes.
    #[must_use]
    pub fn name(&self) -> Option<String> {
        let own = Certificate::read(self.certificates.first()?.clone())?;
        own.name().map(str::to_owned)
    }
}
