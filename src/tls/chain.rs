//! Keeps the certificate chain that the other side of an open connection has presented, so that the connection can be
//! verified again when the trusted authorities change.

use crate::certificate::Certificate;
use rustls::CommonState;
use rustls::pki_types::{CertificateDer, UnixTime};

/// The certificate chain that the other side of a connection has presented, and the time of the handshake. Use it to
/// verify the connection again after the trusted certificate authorities have changed.
#[derive(Clone, Debug)]
pub struct Chain {
    pub(crate) certificates: Vec<CertificateDer<'static>>,
    /// The time against which validity periods are checked, so that a certificate that expires later does not close an
    /// open connection.
    pub(crate) presented_at: UnixTime,
}

impl Chain {
    /// Returns the chain of a connection whose handshake has just finished. The chain is empty if the other side was
    /// not asked for a certificate.
    #[must_use]
    pub fn of(connection: &CommonState) -> Self {
        Self {
            certificates: connection.peer_certificates().unwrap_or_default().to_vec(),
            presented_at: UnixTime::now(),
        }
    }

    /// Returns the name of the principal (the identity to which roles are granted) in the first certificate. The name
    /// is determined by `Certificate::name`, as it is on nodes.
    #[must_use]
    pub fn name(&self) -> Option<String> {
        let own = Certificate::read(self.certificates.first()?.clone())?;
        own.name().map(str::to_owned)
    }
}
