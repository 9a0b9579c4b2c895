//! Translates the errors and alerts of rustls into messages that tell an operator what is wrong, and on which side of
//! the connection.

use crate::certificate::{Certificate, date};
use rustls::{AlertDescription, CertificateError, Error, InvalidMessage};

/// The prefix of the message of every TLS `Failure`.
pub const PREFIX: &str = "TLS: ";

/// Certificate errors that can be recognised only by a name in their `Debug` output. Each name is paired with an
/// explanation, which is worded to follow "the certificate".
const FAULTS_BY_NAME: [(&str, &str); 5] = [
    (
        "UnsupportedCertVersion",
        "is of X.509 version 1: sign it with extensions",
    ),
    (
        "CaUsedAsEndEntity",
        "is that of an authority: have it sign one",
    ),
    (
        "UnsupportedSignatureAlgorithm",
        "has a signature that cannot be checked: sign with SHA-256 or SHA-384, and not with a P-521 key",
    ),
    (
        "NameConstraint",
        "breaks a name constraint of its authority; constraints on subjects are never met",
    ),
    (
        "CriticalExtension",
        "has a critical extension that is not understood, such as a policy: do not mark it critical",
    ),
];

/// The reason why a TLS connection failed, as a message for an operator.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{PREFIX}{0}")]
pub struct Failure(pub(crate) String);

impl Failure {
    /// Converts a rustls error into a message for an operator. `own` is the certificate that this side presents.
    #[must_use]
    pub fn of(error: &Error, own: &Certificate) -> Self {
        Self(if let Error::InvalidCertificate(fault) = error {
            format!(
                "the certificate of the other side {}",
                describe_fault(fault)
            )
        } else if let Error::AlertReceived(alert) = error {
            explain_alert(*alert, own)
        } else if *error == Error::NoCertificatesPresented {
            "the other side has shown no certificate".to_owned()
        } else if *error == Error::InvalidMessage(InvalidMessage::InvalidContentType) {
            "the other side speaks plain text".to_owned()
        } else if let Error::PeerIncompatible(_) = error {
            format!("the other side needs TLS 1.3 with a usual cipher ({error})")
        } else {
            error.to_string()
        })
    }
}

/// Describes a certificate error as a phrase that is worded to follow "the certificate", such as "has expired on ...".
pub(crate) fn describe_fault(fault: &CertificateError) -> String {
    use CertificateError as Fault;
    if let Fault::ExpiredContext { not_after, .. } = fault {
        format!("has expired on {}", date(not_after.as_secs()))
    } else if let Fault::NotValidYetContext { not_before, .. } = fault {
        let from = date(not_before.as_secs());
        format!("is not valid before {from}; check the clocks")
    } else if let Fault::NotValidForNameContext { expected, .. } = fault {
        format!("does not name the host {}", expected.to_str())
    } else if matches!(fault, Fault::UnknownIssuer | Fault::BadSignature) {
        "is not signed by an authority that this side trusts, or its file lacks an intermediate one"
            .to_owned()
    } else if let Fault::InvalidPurposeContext { required, .. } = fault {
        format!("lacks the extended key usage for {required}")
    } else {
        let text = format!("{fault:?}");
        let known = FAULTS_BY_NAME.iter().find(|(name, _)| text.contains(name));
        // Keep only the error's name, because the `Debug` output may continue with long lists of bytes.
        let name = text.split(['{', '[']).next().unwrap_or_default().trim();
        known.map_or_else(
            || format!("is not valid: {name}"),
            |(_, explanation)| (*explanation).to_owned(),
        )
    }
}

/// Explains a TLS alert from the other side. An alert carries no details, so the message adds what is known about
/// `own`, the certificate of this side.
fn explain_alert(alert: AlertDescription, own: &Certificate) -> String {
    use AlertDescription as Alert;
    let refuses = "the other side refuses the certificate of this one";
    if alert == Alert::CertificateExpired {
        match own.validity_fault() {
            Some(fault) => format!("{refuses}, which {fault}"),
            None => {
                format!("{refuses} as expired or not yet valid; check its chain and the clocks")
            }
        }
    } else if alert == Alert::UnknownCA || alert == Alert::DecryptError {
        format!("{refuses}: it does not trust its authority, or the file lacks an intermediate one")
    } else if alert == Alert::BadCertificate {
        let hosts = own.hosts().join(", ");
        format!("{refuses}; perhaps it expects another name than [{hosts}]")
    } else if alert == Alert::UnsupportedCertificate || alert == Alert::CertificateUnknown {
        format!("{refuses}: it is not made for this purpose")
    } else {
        format!("the other side has ended the connection with the alert {alert:?}")
    }
}
