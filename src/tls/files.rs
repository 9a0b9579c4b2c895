//! Reads PEM files with certificates and private keys.
//!
//! Such files come from many tools, including `openssl` and those of Windows, so the reader tolerates differences in
//! text encoding and line endings. For common wrong formats, the error says how to convert the file.

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

/// The maximum size of a file. A bundle of all authorities that a browser trusts takes about a quarter of this.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The first byte of a certificate or key in the binary DER format.
const DER_SEQUENCE: u8 = 0x30;

/// Pairs of (text, replacement) that restore the line breaks that PEM requires. They turn the two-character escapes
/// `\r` and `\n` into line breaks, and put the `BEGIN` and `END` markers on lines of their own.
const LINE_BREAK_FIXES: [(&str, &str); 6] = [
    ("\\r", "\n"),
    ("\\n", "\n"),
    ("-----BEGIN", "\n-----BEGIN"),
    ("-----END", "\n-----END"),
    ("CERTIFICATE-----", "CERTIFICATE-----\n"),
    ("KEY-----", "KEY-----\n"),
];

/// The start of `-----BEGIN` in base64. It identifies a PEM file that is still base64-encoded, as in a Kubernetes
/// secret.
const ENCODED_BEGIN: &str = "LS0tLS1CRUdJ";
const BASE64_HINT: &str = "it is PEM in base64: convert it with `base64 -d`";

/// The reason why a certificate or key file cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}: {reason}", path.display())]
#[non_exhaustive]
pub struct FileError {
    /// The path of the file.
    pub path: PathBuf,
    /// A description of the problem. It never contains any part of a private key.
    pub reason: String,
}

impl FileError {
    pub(crate) fn new(path: &Path, reason: impl ToString) -> Self {
        Self {
            path: path.to_owned(),
            reason: reason.to_string(),
        }
    }
}

/// The paths of the files with the TLS credentials of one side of a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Files {
    /// The file with the trusted certificate authorities. Without it, a server does not ask for client certificates,
    /// and a client trusts no server.
    pub authorities: Option<PathBuf>,
    /// The file with this side's certificate and any intermediate certificates.
    pub certificate: PathBuf,
    /// The file with the certificate's private key. It may be the same file as `certificate`.
    pub key: PathBuf,
}

/// The contents of the three files at the time when they were read.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Contents {
    pub(crate) authorities: Vec<u8>,
    pub(crate) certificate: Vec<u8>,
    pub(crate) key: Vec<u8>,
}

impl Files {
    /// Creates the set of paths, without reading the files.
    #[must_use]
    pub const fn new(authorities: Option<PathBuf>, certificate: PathBuf, key: PathBuf) -> Self {
        Self {
            authorities,
            certificate,
            key,
        }
    }

    pub(crate) fn read(&self) -> Result<Contents, FileError> {
        let authorities = self.authorities.as_deref().map(read).transpose()?;
        Ok(Contents {
            authorities: authorities.unwrap_or_default(),
            certificate: read(&self.certificate)?,
            key: read(&self.key)?,
        })
    }
}

pub(crate) fn read(path: &Path) -> Result<Vec<u8>, FileError> {
    read_from(
        path,
        File::open(path).map_err(|error| FileError::new(path, error))?,
    )
}

/// Reads at most [`FILE_BYTES_MAX`] from `source`. Errors refer to it as `path`.
pub(crate) fn read_from(path: &Path, source: impl Read) -> Result<Vec<u8>, FileError> {
    let mut bytes = Vec::new();
    source
        .take(FILE_BYTES_MAX + 1)
        .read_to_end(&mut bytes)
        .map_err(|error| FileError::new(path, error))?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(FileError::new(path, "it is larger than 1 MiB"));
    }
    Ok(bytes)
}

/// Normalises the content of a PEM file to non-empty lines without indentation.
///
/// PEM is ASCII, so zero bytes and non-ASCII bytes are dropped. This converts UTF-16 to ASCII, and removes byte order
/// marks.
///
/// Missing line breaks are restored. Concatenated files may lack the break between them, and text from an environment
/// variable may lack all breaks.
pub(crate) fn normalise_pem(bytes: &[u8]) -> String {
    let ascii = bytes.iter().filter(|byte| (1..0x80).contains(*byte));
    let text: String = ascii.map(|byte| char::from(*byte)).collect();
    let text = LINE_BREAK_FIXES
        .iter()
        .fold(text, |text, (from, to)| text.replace(from, to));
    let lines = text.split(['\r', '\n']).map(str::trim);
    let lines = lines.filter(|line| !line.is_empty());
    lines.flat_map(|line| [line, "\n"]).collect()
}

/// Returns whether `bytes` look like DER: a sequence tag, followed by a length that takes several bytes. The first byte
/// of such a length is at least 0x80, so it is not ASCII.
fn looks_like_der(bytes: &[u8]) -> bool {
    matches!(bytes, [DER_SEQUENCE, 0x80..=0xff, ..])
}

/// Parses all certificates in the content of a PEM file. Fails if there is no certificate.
pub(crate) fn certificates(
    path: &Path,
    bytes: &[u8],
) -> Result<Vec<CertificateDer<'static>>, FileError> {
    let refused = |reason: &str| Err(FileError::new(path, reason));
    if looks_like_der(bytes) {
        return refused(
            "it is binary, not PEM: convert it with `openssl x509 -inform der` or `openssl pkcs12 -nokeys`",
        );
    }
    let text = normalise_pem(bytes);
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    match all {
        Ok(all) if !all.is_empty() => Ok(all),
        Ok(_) if text.contains("PRIVATE KEY") => refused("it has a key, and no certificate"),
        Ok(_) if text.contains("CERTIFICATE REQUEST") => {
            refused("it has a request for a certificate, which an authority must sign first")
        }
        Ok(_) if text.contains("BEGIN PKCS7") => {
            refused("it is PKCS#7: convert it with `openssl pkcs7 -print_certs`")
        }
        Ok(_) if text.contains("TRUSTED CERTIFICATE") => {
            refused("it has OpenSSL's settings of trust: convert it with `openssl x509`")
        }
        Ok(_) if text.starts_with(ENCODED_BEGIN) => refused(BASE64_HINT),
        Ok(_) => refused("it has no line `-----BEGIN CERTIFICATE-----`"),
        Err(_) => refused("its PEM is damaged or cut off"),
    }
}

/// Parses the first private key in the content of a PEM file.
pub(crate) fn key(path: &Path, bytes: &[u8]) -> Result<PrivateKeyDer<'static>, FileError> {
    let text = normalise_pem(bytes);
    let reason = if looks_like_der(bytes) {
        "it is binary, not PEM: convert it with `openssl pkey -inform der` or `openssl pkcs12 -nocerts -noenc`"
    } else if text.contains("ENCRYPTED") {
        "the key has a password: remove it with `openssl pkey`"
    } else if let Ok(key) = PrivateKeyDer::from_pem_slice(text.as_bytes()) {
        return Ok(key);
    } else if text.contains("PRIVATE KEY") {
        "its PEM is damaged or cut off, or the key is not for TLS"
    } else if text.contains("CERTIFICATE") {
        "it has a certificate, and no key"
    } else if text.starts_with(ENCODED_BEGIN) {
        BASE64_HINT
    } else {
        "it has no line `-----BEGIN PRIVATE KEY-----`"
    };
    Err(FileError::new(path, reason))
}
