//! Holds the settings for connecting to one cluster through etcd's API: the addresses, the TLS configuration and the
//! user.
//!
//! This file builds its own TLS configuration, instead of the one that Margay's native clients use, because a client of
//! etcd need not have a certificate. The configuration names no ALPN protocol: the caller supplies one when it
//! connects.

use crate::failure::Failure;
use crate::plan::etcd::{Endpoint, TlsFiles};
use crate::tls::tls_failure;
use margay_client::input::{TEXT_BYTES_MAX, read_file};
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};
use std::path::Path;
use std::sync::Arc;

pub(super) struct Route {
    /// The addresses of the cluster's endpoints. Never empty.
    pub(super) addresses: Vec<String>,
    pub(super) tls: Option<Arc<ClientConfig>>,
    /// The name and the password with which to log in.
    pub(super) user: Option<(String, String)>,
}

impl Route {
    /// Creates the route to a cluster. TLS is used if `files` is given and no endpoint begins with `http://`.
    ///
    /// Fails if an endpoint begins with `https://` but TLS would not be used, or if the files cannot be loaded.
    pub(super) fn new(
        endpoints: &[Endpoint],
        files: Option<TlsFiles>,
        user: Option<(String, String)>,
    ) -> Result<Self, Failure> {
        let any_with_tls = |has_tls| endpoints.iter().any(|it| it.has_tls == Some(has_tls));
        let tls = match (any_with_tls(true), any_with_tls(false), files) {
            (true, true, _) => {
                return Err(tls_failure("one cluster has both http:// and https://"));
            }
            (true, false, None) => {
                return Err(tls_failure(
                    "https:// needs --tls-ca, the authority of the servers",
                ));
            }
            (_, false, Some(files)) => Some(Arc::new(tls_config(&files)?)),
            (false, ..) => None,
        };
        let addresses = endpoints.iter().map(|it| it.address.clone()).collect();
        Ok(Self {
            addresses,
            tls,
            user,
        })
    }
}

fn tls_config(files: &TlsFiles) -> Result<ClientConfig, Failure> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(load_certificates(&files.authorities)?);
    #[allow(deprecated, reason = "the nodes have no other provider either")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder.map_err(tls_failure)?.with_root_certificates(roots);
    match &files.client_identity {
        Some((certificate, path)) => {
            let key = read_pem(path)
                .and_then(|it| PrivateKeyDer::from_pem_slice(&it))
                .map_err(|it| tls_failure(it).with("key", path.display()))?;
            builder
                .with_client_auth_cert(load_certificates(certificate)?, key)
                .map_err(tls_failure)
        }
        None => Ok(builder.with_no_client_auth()),
    }
}

fn read_pem(path: &Path) -> Result<Vec<u8>, pem::Error> {
    read_file(path, TEXT_BYTES_MAX).map_err(pem::Error::Io)
}

fn load_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, Failure> {
    read_pem(path)
        .and_then(|it| CertificateDer::pem_slice_iter(&it).collect())
        .and_then(|all: Vec<_>| {
            (!all.is_empty())
                .then_some(all)
                .ok_or(pem::Error::NoItemsFound)
        })
        .map_err(|it| tls_failure(it).with("certificates", path.display()))
}
