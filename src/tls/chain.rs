//! Stores the certificate chain that the other side of a TLS connection has presented. With it, an open connection can
//! be verified again when the trusted certificate authorities change.

use crate::certificate::Certificate;
use rustls::CommonState;
use rustls::pki_types::{CertificateDer, UnixTime};

/// The certificate chain that the other side of a connection has presented, and the time of the handshake. Use it to
/// verify the connection again after the trusted certificate authorities have changed.
#[derive(Clone, Debug)]
pub struct Chain {
    pub(crate) certificates: Vec<CertificateDer<'static>>,
    /// The time of the handshake. Later verifications check validity periods against this time, so an open connection
    /// is not closed merely because its certificate has expired.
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

    /// Returns the name of the other side, to which roles are granted. This is `Certificate::name` of the first
    /// certificate. Returns `None` if the chain is empty, or if that certificate has no usable name.
    #[must_use]
    pub fn name(&self) -> Option<String> {
        let own = Certificate::read(self.certificates.first()?.clone())?;
        own.name().map(str::to_owned)
    }
}
