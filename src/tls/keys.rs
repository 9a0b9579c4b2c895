//! Checks whether the key of a certificate is of a supported type. Also adds the public key to an elliptic-curve
//! private key that lacks it. In this file, *provider* means the cryptography provider of rustls.

use crate::certificate::Certificate;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::PrivateKeyDer;
use x509_parser::prelude::{FromDer, X509Certificate};
use x509_parser::public_key::PublicKey;

/// The sizes of RSA keys whose signatures the provider can verify.
const RSA_BITS: std::ops::RangeInclusive<usize> = 2_048..=8_192;

/// The first bytes inside the DER structure of an elliptic-curve private key (RFC 5915). They are the version
/// (`INTEGER`, length 1, value 1) and the tag of the `OCTET STRING` that holds the secret. The secret's length follows
/// them.
const CURVE_KEY_START: [u8; 4] = [0x02, 1, 1, 0x04];

/// Returns whether `provider` can verify signatures that are made with the key of this certificate.
pub(crate) fn has_supported_key(certificate: &Certificate, provider: &CryptoProvider) -> bool {
    X509Certificate::from_der(certificate.der()).is_ok_and(|(_, parsed)| {
        let key = parsed.public_key();
        let mut algorithms = provider.signature_verification_algorithms.all.iter();
        algorithms.any(|it| find_subslice(key.raw, &it.public_key_alg_id()).is_some())
            && !matches!(key.parsed(), Ok(PublicKey::RSA(it)) if !RSA_BITS.contains(&it.key_size()))
    })
}

/// Returns the part of a P-256 or P-384 private key that holds its version and its secret, still DER-encoded. The
/// secret has 32 or 48 bytes. Returns `None` if `key` has no such part.
pub(crate) fn curve_secret<'a>(key: &'a PrivateKeyDer<'_>) -> Option<&'a [u8]> {
    let rest = &key.secret_der()[find_subslice(key.secret_der(), &CURVE_KEY_START)?..];
    let bytes = rest
        .get(CURVE_KEY_START.len())
        .filter(|it| matches!(it, 32 | 48))?;
    rest.get(..=CURVE_KEY_START.len() + usize::from(*bytes))
}

/// Builds a private key from `secret` and from the public key in `certificate`. The argument `secret` is not the bare
/// secret: it is the DER-encoded version and secret that `curve_secret` returns.
///
/// Java omits the public key from a private key file, but the provider requires it. When the provider loads the result,
/// it checks that the secret and the public key belong together.
///
/// The result is a DER `SEQUENCE` (tag 0x30). After `secret`, it has the field `[1]` (tag 0xa1), which holds the public
/// key as a `BIT STRING` (tag 0x03).
pub(crate) fn with_public_key(
    secret: &[u8],
    certificate: &Certificate,
) -> Option<PrivateKeyDer<'static>> {
    let (_, parsed) = X509Certificate::from_der(certificate.der()).ok()?;
    let bit_string = der_element(
        0x03,
        &[&[0], &*parsed.public_key().subject_public_key.data].concat(),
    )?;
    let key = der_element(0x30, &[secret, &der_element(0xa1, &bit_string)?].concat())?;
    Some(PrivateKeyDer::Sec1(key.into()))
}

/// Encodes a DER element with the given tag. A length of 128 or more is prefixed with 0x81. Returns `None` if `value`
/// is longer than 255 bytes.
fn der_element(tag: u8, value: &[u8]) -> Option<Vec<u8>> {
    Some(match u8::try_from(value.len()).ok()? {
        length @ ..0x80 => [&[tag, length], value].concat(),
        length => [&[tag, 0x81, length], value].concat(),
    })
}

fn find_subslice(bytes: &[u8], part: &[u8]) -> Option<usize> {
    bytes.windows(part.len()).position(|it| it == part)
}
