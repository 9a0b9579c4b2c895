//! Splits one PEM text into the three files of a node, so that a single pipe can carry them to the node's host.
//!
//! The text is the concatenation of the node's certificate chain, its key, and the authorities. The key stands between
//! the other two parts, because nothing else tells an intermediate certificate from a trusted one.

use crate::certificate::Certificate;
use crate::credentials::{Credentials, Usage};
use crate::files::{self, Contents, FileError, Files};
use std::io::Read;
use std::path::Path;

/// The end of both lines that enclose a private key.
const KEY_MARKER: &str = "PRIVATE KEY-----\n";

/// The contents of a node's three files, which have been validated together.
pub struct Bundle {
    contents: Contents,
    certificate: Certificate,
}

impl Bundle {
    /// Reads and splits the text of `source`. Errors refer to it as `name`.
    ///
    /// # Errors
    /// Fails unless the text has exactly one key with certificates before and after it, or if a node would refuse them.
    pub fn read(name: &Path, source: impl Read) -> Result<Self, FileError> {
        let text = files::normalise_pem(&files::read_from(name, source)?);
        let contents = split(&text).ok_or_else(|| {
            let reason = "it must have the node's certificate, then one key, then the authorities";
            FileError::new(name, reason)
        })?;
        let files = Files::new(Some(name.into()), name.into(), name.into());
        let credentials = Credentials::new(&files, &contents, Usage::Node)?;
        Ok(Self {
            certificate: credentials.certificate().clone(),
            contents,
        })
    }

    /// Returns the node's own certificate.
    #[must_use]
    pub const fn certificate(&self) -> &Certificate {
        &self.certificate
    }

    /// Returns the PEM texts of the authorities, the certificate chain and the key.
    #[must_use]
    pub fn parts(&self) -> [&[u8]; 3] {
        let it = &self.contents;
        [&it.authorities, &it.certificate, &it.key]
    }
}

/// Splits normalised PEM text at its key. Returns `None` if a part is missing, or if there is a second key.
fn split(text: &str) -> Option<Contents> {
    let markers: Vec<usize> = text.match_indices(KEY_MARKER).map(|it| it.0).collect();
    let [begin, end] = markers[..] else {
        return None;
    };
    let (rest, authorities) = text.split_at(end + KEY_MARKER.len());
    let (certificate, key) = rest.split_at(rest.get(..begin)?.rfind("-----BEGIN")?);
    (!certificate.is_empty() && !authorities.is_empty()).then(|| Contents {
        authorities: authorities.into(),
        certificate: certificate.into(),
        key: key.into(),
    })
}
