//! Reads files of certificates and keys, as `openssl` and Windows write them.

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

/// The largest file. All authorities that a browser trusts take a quarter of it.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The first byte of a certificate or key in binary form.
const DER_SEQUENCE: u8 = 0x30;

/// Where PEM needs a line end, and what may stand for one.
const LINE_ENDS: [(&str, &str); 6] = [
    ("\\r", "\n"),
    ("\\n", "\n"),
    ("-----BEGIN", "\n-----BEGIN"),
    ("-----END", "\n-----END"),
    ("CERTIFICATE-----", "CERTIFICATE-----\n"),
    ("KEY-----", "KEY-----\n"),
];

/// How `-----BEGIN` begins in base64, as in a secret of Kubernetes.
const ENCODED_BEGIN: &str = "LS0tLS1CRUdJ";
const ENCODED: &str = "it is PEM in base64: convert it with `base64 -d`";

/// Why a file cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}: {reason}", path.display())]
#[non_exhaustive]
pub struct FileError {
    /// The file.
    pub path: PathBuf,
    /// What is wrong with it. It never has a part of a key.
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

/// Where one side of a connection has its certificates.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Files {
    /// The authorities that it trusts. Only a server that asks for no certificates does without.
    pub authorities: Option<PathBuf>,
    /// Its own certificate, and those between it and an authority.
    pub certificate: PathBuf,
    /// The key of its certificate. It may be in the same file.
    pub key: PathBuf,
}

/// What the files held when they were read.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Contents {
    pub(crate) authorities: Vec<u8>,
    pub(crate) certificate: Vec<u8>,
    pub(crate) key: Vec<u8>,
}

impl Files {
    /// These files. Nothing is read yet.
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
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes))
        .map_err(|error| FileError::new(path, error))?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(FileError::new(path, "it is larger than 1 MiB"));
    }
    Ok(bytes)
}

/// The lines of a file, without indentation. PEM is ASCII, so dropping all else also reads UTF-16 and a byte order
/// mark. Files that were joined may lack the line end between them, and one from a variable may lack all of them.
fn lines(bytes: &[u8]) -> String {
    let ascii = bytes.iter().filter(|byte| (1..0x80).contains(*byte));
    let text: String = ascii.map(|byte| char::from(*byte)).collect();
    let text = LINE_ENDS
        .iter()
        .fold(text, |text, (from, to)| text.replace(from, to));
    let lines = text.split(['\r', '\n']).map(str::trim);
    let lines = lines.filter(|line| !line.is_empty());
    lines.flat_map(|line| [line, "\n"]).collect()
}

fn is_binary(bytes: &[u8]) -> bool {
    matches!(bytes, [DER_SEQUENCE, 0x80..=0xff, ..])
}

/// All certificates of a file: at least one.
pub(crate) fn certificates(
    path: &Path,
    bytes: &[u8],
) -> Result<Vec<CertificateDer<'static>>, FileError> {
    let refused = |reason: &str| Err(FileError::new(path, reason));
    if is_binary(bytes) {
        return refused(
            "it is binary, not PEM: convert it with `openssl x509 -inform der` or `openssl pkcs12 -nokeys`",
        );
    }
    let text = lines(bytes);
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
        Ok(_) if text.starts_with(ENCODED_BEGIN) => refused(ENCODED),
        Ok(_) => refused("it has no line `-----BEGIN CERTIFICATE-----`"),
        Err(_) => refused("its PEM is damaged or cut off"),
    }
}

/// The first key of a file.
pub(crate) fn key(path: &Path, bytes: &[u8]) -> Result<PrivateKeyDer<'static>, FileError> {
    let text = lines(bytes);
    let reason = if is_binary(bytes) {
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
        ENCODED
    } else {
        "it has no line `-----BEGIN PRIVATE KEY-----`"
    };
    Err(FileError::new(path, reason))
}
