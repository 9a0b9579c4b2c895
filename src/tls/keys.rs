//! The kinds of keys that connections can use.

use crate::certificate::Certificate;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::PrivateKeyDer;
use x509_parser::prelude::{FromDer, X509Certificate};
use x509_parser::public_key::PublicKey;

/// The sizes of RSA whose signatures the provider checks.
const RSA_BITS: std::ops::RangeInclusive<usize> = 2_048..=8_192;

/// How the structure of a key on a curve begins (RFC 5915): its version, and the tag of its secret.
const CURVE_KEY_START: [u8; 4] = [0x02, 1, 1, 0x04];

/// Can the other side check what the key of this certificate has signed?
pub(crate) fn is_checkable(certificate: &Certificate, provider: &CryptoProvider) -> bool {
    X509Certificate::from_der(certificate.der()).is_ok_and(|(_, parsed)| {
        let key = parsed.public_key();
        let mut known = provider.signature_verification_algorithms.all.iter();
        known.any(|it| find(key.raw, &it.public_key_alg_id()).is_some())
            && !matches!(key.parsed(), Ok(PublicKey::RSA(it)) if !RSA_BITS.contains(&it.key_size()))
    })
}

/// The version and the secret of a key on P-256 or P-384.
pub(crate) fn curve_secret<'a>(key: &'a PrivateKeyDer<'_>) -> Option<&'a [u8]> {
    let rest = &key.secret_der()[find(key.secret_der(), &CURVE_KEY_START)?..];
    let bytes = rest
        .get(CURVE_KEY_START.len())
        .filter(|it| matches!(it, 32 | 48))?;
    rest.get(..=CURVE_KEY_START.len() + usize::from(*bytes))
}

/// A key of that secret, with the public half from a certificate. Java leaves that half out, and the provider needs it.
/// The provider also checks that both belong together.
pub(crate) fn with_public_key(
    secret: &[u8],
    certificate: &Certificate,
) -> Option<PrivateKeyDer<'static>> {
    let (_, parsed) = X509Certificate::from_der(certificate.der()).ok()?;
    let bits = der_value(
        0x03,
        &[&[0], &*parsed.public_key().subject_public_key.data].concat(),
    )?;
    let key = der_value(0x30, &[secret, &der_value(0xa1, &bits)?].concat())?;
    Some(PrivateKeyDer::Sec1(key.into()))
}

/// A short value of DER.
fn der_value(tag: u8, value: &[u8]) -> Option<Vec<u8>> {
    Some(match u8::try_from(value.len()).ok()? {
        length @ ..0x80 => [&[tag, length], value].concat(),
        length => [&[tag, 0x81, length], value].concat(),
    })
}

fn find(bytes: &[u8], part: &[u8]) -> Option<usize> {
    bytes.windows(part.len()).position(|it| it == part)
}
