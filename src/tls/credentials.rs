//! A certificate with its key, and the authorities that one side trusts: read, checked, and ready for connections.

use crate::causes::fault_of;
use crate::certificate::{Certificate, NODE_UNIT, unix_seconds};
use crate::chain::Chain;
use crate::files::{self, Contents, FileError, Files};
use crate::keys;
use rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor};
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, Error, RootCertStore, ServerConfig, SupportedProtocolVersion};
use std::path::Path;
use std::sync::Arc;

/// An expiry is told so long before. But at most one part in [`NOTICE_DIVISOR`] of the certificate's life is left by
/// then: one for a day, which is renewed twice a day, is no problem.
const NOTICE_SECONDS: u64 = 14 * 24 * 3_600;
const NOTICE_DIVISOR: u64 = 4;

/// What credentials are for. It says how much is checked when they are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Usage {
    /// Only servers can say whether they accept it.
    Client,
    /// It must be valid at present.
    Server,
    /// It must also name a cluster, and pass as a client and as a server with its own authorities.
    Node,
}

/// Whether a server asks its clients for certificates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClientCertificates {
    /// Each needs one that the authorities have signed. Without authorities, none is asked.
    Required,
    /// None is asked.
    Ignored,
}

/// What one side needs for its connections. It never changes.
#[derive(Debug)]
pub struct Credentials {
    /// Its own certificate first.
    chain: Vec<Certificate>,
    authorities: Vec<Certificate>,
    pub(crate) client: Arc<ClientConfig>,
    pub(crate) server: Arc<ServerConfig>,
    no_client_auth_server: Arc<ServerConfig>,
    /// Like `server`, and it speaks TLS 1.2, too.
    tls12_server: Arc<ServerConfig>,
    trust: Trust,
    pub(crate) epoch: u64,
}

/// The authorities, in the forms in which they check servers and clients.
#[derive(Debug)]
struct Trust {
    roots: Arc<RootCertStore>,
    verifier: Arc<dyn ClientCertVerifier>,
}

impl Credentials {
    /// Reads and checks the files.
    ///
    /// # Errors
    /// The first file that is not fit for this usage.
    pub fn read(files: &Files, usage: Usage) -> Result<Self, FileError> {
        Self::new(files, &files.read()?, usage)
    }

    pub(crate) fn new(files: &Files, contents: &Contents, usage: Usage) -> Result<Self, FileError> {
        let provider = Arc::new(provider());
        let authorities = match &files.authorities {
            Some(path) => read_certificates(path, &contents.authorities)?,
            None => Vec::new(),
        };
        let trust = Trust::new(files.authorities.as_deref(), &authorities, &provider)?;
        let (chain, key) = read_chain(files, contents, &provider)?;
        check(&chain, &trust, usage).map_err(|fault| {
            FileError::new(&files.certificate, format!("the certificate {fault}"))
        })?;
        let own = Arc::new(SingleCertAndKey::from(key));
        let mut client = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&[&TLS13])
            .expect("the provider has TLS 1.3")
            .with_root_certificates(Arc::clone(&trust.roots))
            .with_client_cert_resolver(Arc::clone(&own) as _);
        // A resumed session would outlive the trust in its authority.
        client.resumption = Resumption::disabled();
        let server = |verifier, versions: &[&'static SupportedProtocolVersion]| {
            let mut server = ServerConfig::builder_with_provider(Arc::clone(&provider))
                .with_protocol_versions(versions)
                .expect("the provider has both versions")
                .with_client_cert_verifier(verifier)
                .with_cert_resolver(Arc::clone(&own) as _);
            server.session_storage = Arc::new(NoServerSessionStorage {});
            server.send_tls13_tickets = 0;
            Arc::new(server)
        };
        Ok(Self {
            chain,
            authorities,
            client: Arc::new(client),
            server: server(Arc::clone(&trust.verifier), &[&TLS13]),
            no_client_auth_server: server(WebPkiClientVerifier::no_client_auth(), &[&TLS13]),
            tls12_server: server(Arc::clone(&trust.verifier), &[&TLS13, &TLS12]),
            trust,
            epoch: 0,
        })
    }

    /// Its own certificate.
    #[must_use]
    pub fn certificate(&self) -> &Certificate {
        &self.chain[0]
    }

    /// The authorities that it trusts.
    #[must_use]
    pub fn authorities(&self) -> &[Certificate] {
        &self.authorities
    }

    /// The certificate that expires first, of its own and those that vouch for it.
    #[must_use]
    pub fn first_to_expire(&self) -> &Certificate {
        let mut link = self.certificate();
        let mut first = link;
        // An authority that was renewed may still be there in its old form.
        for _ in 0..self.chain.len() {
            let all = self.authorities.iter().chain(&self.chain);
            let issuers = all.filter(|it| it.is_issuer_of(link));
            link = issuers.max_by_key(|it| it.expiry_seconds()).unwrap_or(link);
            if link.expiry_seconds() < first.expiry_seconds() {
                first = link;
            }
        }
        first
    }

    /// Returns a warning if [`Self::first_to_expire`] expires soon or has expired, or else if all trusted authorities
    /// have expired. Nodes, doors and `check config` all go by this.
    #[must_use]
    pub fn expiry_warning(&self) -> Option<String> {
        let first = self.first_to_expire();
        let (name, date) = (first.name().unwrap_or("an authority"), first.expiry());
        let notice_seconds = NOTICE_SECONDS.min(first.lifetime_seconds() / NOTICE_DIVISOR);
        match first.expiry_seconds().checked_sub(unix_seconds()) {
            None => Some(format!("the certificate of {name} has expired on {date}")),
            Some(left) if left < notice_seconds => {
                Some(format!("the certificate of {name} expires on {date}"))
            }
            Some(_) => self.expired_authorities_warning(),
        }
    }

    /// A door may trust other authorities than the issuer of its own certificate, and `first_to_expire` ignores those.
    /// Bundles often keep an expired authority beside its successor, so only the last one to expire counts.
    fn expired_authorities_warning(&self) -> Option<String> {
        let last = self
            .authorities
            .iter()
            .max_by_key(|it| it.expiry_seconds())?;
        (last.expiry_seconds() < unix_seconds()).then(|| {
            format!(
                "every authority in its CA file has expired, the last on {}",
                last.expiry()
            )
        })
    }

    /// Do these authorities vouch for the other side of a connection that earlier ones have let in?
    #[must_use]
    pub fn trusts(&self, chain: &Chain) -> bool {
        let Some((own, intermediates)) = chain.certificates.split_first() else {
            return true;
        };
        let Trust { roots, verifier } = &self.trust;
        let algorithms = provider().signature_verification_algorithms.all;
        verifier
            .verify_client_cert(own, intermediates, chain.presented_at)
            .is_ok()
            || ParsedCertificate::try_from(own).is_ok_and(|own| {
                verify_server_cert_signed_by_trust_anchor(
                    &own,
                    roots,
                    intermediates,
                    chain.presented_at,
                    algorithms,
                )
                .is_ok()
            })
    }

    /// How often a [`Store`](crate::Store) had lost an authority when it read these. A connection of an earlier epoch
    /// may rest on one that is trusted no more.
    #[must_use]
    pub const fn epoch(&self) -> u64 {
        self.epoch
    }

    /// The configuration of a server that speaks one of these protocols inside of TLS.
    #[must_use]
    pub fn server(&self, clients: ClientCertificates, protocols: &[&str]) -> Arc<ServerConfig> {
        let server = match clients {
            ClientCertificates::Required => &self.server,
            ClientCertificates::Ignored => &self.no_client_auth_server,
        };
        with_alpn(server, protocols)
    }

    /// The same with [`ClientCertificates::Required`], also for clients that have only TLS 1.2.
    #[must_use]
    pub fn server_from_tls12(&self, protocols: &[&str]) -> Arc<ServerConfig> {
        with_alpn(&self.tls12_server, protocols)
    }
}

fn with_alpn(server: &ServerConfig, protocols: &[&str]) -> Arc<ServerConfig> {
    let mut server = server.clone();
    server.alpn_protocols = protocols.iter().map(|it| it.as_bytes().to_vec()).collect();
    Arc::new(server)
}

/// AES-128 comes first, because it is the fastest.
#[allow(
    deprecated,
    reason = "`ring` has no post-quantum key exchange; the manual says so"
)]
fn provider() -> CryptoProvider {
    let mut provider = ring::default_provider();
    let fastest = ring::cipher_suite::TLS13_AES_128_GCM_SHA256;
    provider.cipher_suites.sort_by_key(|it| *it != fastest);
    provider
}

pub(crate) fn read_certificates(path: &Path, bytes: &[u8]) -> Result<Vec<Certificate>, FileError> {
    let all = files::certificates(path, bytes)?.into_iter();
    let all: Option<Vec<Certificate>> = all.map(Certificate::read).collect();
    all.ok_or_else(|| FileError::new(path, "a certificate in it is damaged"))
}

/// The certificates with that of the key in front: some tools write the authority first.
fn read_chain(
    files: &Files,
    contents: &Contents,
    provider: &CryptoProvider,
) -> Result<(Vec<Certificate>, CertifiedKey), FileError> {
    let mut chain = read_certificates(&files.certificate, &contents.certificate)?;
    let der = files::key(&files.key, &contents.key)?;
    let (secret, load) = (keys::curve_secret(&der), |it| {
        provider.key_provider.load_private_key(it).ok()
    });
    let key = load(der.clone_key()).or_else(|| {
        chain
            .iter()
            .find_map(|it| load(keys::with_public_key(secret?, it)?))
    });
    let kinds = "the key must be RSA of 2048 to 4096 bits, P-256, P-384 or Ed25519";
    let also = secret.map_or("", |_| ", and match its certificate");
    let key = key.ok_or_else(|| FileError::new(&files.key, format!("{kinds}{also}")))?;
    let certified = |chain: &[Certificate]| CertifiedKey::new(ders(chain), Arc::clone(&key));
    let Some(own) = (0..chain.len()).find(|at| certified(&chain[*at..]).keys_match().is_ok())
    else {
        if let Err(Error::InvalidCertificate(fault)) = certified(&chain).keys_match() {
            let reason = format!("the certificate {}", fault_of(&fault));
            return Err(FileError::new(&files.certificate, reason));
        }
        let reason = format!("the key does not match {}", files.certificate.display());
        return Err(FileError::new(&files.key, reason));
    };
    chain[..=own].reverse();
    let certified = certified(&chain);
    Ok((chain, certified))
}

fn ders(certificates: &[Certificate]) -> Vec<CertificateDer<'static>> {
    certificates.iter().map(|it| it.der().clone()).collect()
}

/// Finds what the others would refuse. The error is the rest of a sentence about the certificate.
fn check(chain: &[Certificate], trust: &Trust, usage: Usage) -> Result<(), String> {
    let own = &chain[0];
    if own.name().is_none() {
        return Err("needs one common name, of at most 128 bytes".to_owned());
    }
    if usage == Usage::Client {
        return Ok(());
    }
    own.validity_fault().map_or(Ok(()), Err)?;
    if usage == Usage::Server {
        return Ok(());
    }
    if own.cluster().is_none() {
        return Err(format!(
            "is not that of a node: its subject lacks OU={NODE_UNIT}CLUSTER"
        ));
    }
    if own.hosts().is_empty() {
        return Err("names no host: it needs subject alternative names".to_owned());
    }
    trust
        .verify(own, &ders(&chain[1..]))
        .map_err(|error| fault_in(&error))
}

fn fault_in(error: &Error) -> String {
    if let Error::InvalidCertificate(fault) = error {
        fault_of(fault)
    } else {
        format!("is not valid: {error}")
    }
}

/// Why a server with these authorities would refuse a client with this certificate, as the rest of a sentence about the
/// certificate. `None` if it would let the client in.
///
/// # Errors
/// A file cannot be read, or has no certificate.
pub fn client_fault(authorities: &Path, certificate: &Path) -> Result<Option<String>, FileError> {
    let (provider, read) = (Arc::new(provider()), |path| {
        read_certificates(path, &files::read(path)?)
    });
    let trust = Trust::new(Some(authorities), &read(authorities)?, &provider)?;
    let chain = read(certificate)?;
    let verified =
        trust
            .verifier
            .verify_client_cert(chain[0].der(), &ders(&chain[1..]), UnixTime::now());
    let kinds = "needs a key that is RSA of 2048 to 8192 bits, P-256, P-384 or Ed25519";
    Ok(match verified {
        Ok(_) => (!keys::is_checkable(&chain[0], &provider)).then(|| kinds.to_owned()),
        Err(error) => Some(fault_in(&error)),
    })
}

impl Trust {
    fn new(
        path: Option<&Path>,
        authorities: &[Certificate],
        provider: &Arc<CryptoProvider>,
    ) -> Result<Self, FileError> {
        let mut roots = RootCertStore::empty();
        let Some(path) = path else {
            let (roots, verifier) = (Arc::new(roots), WebPkiClientVerifier::no_client_auth());
            return Ok(Self { roots, verifier });
        };
        for der in ders(authorities) {
            roots.add(der).map_err(|it| FileError::new(path, it))?;
        }
        let roots = Arc::new(roots);
        let verifier =
            WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(provider));
        let verifier = verifier.clear_root_hint_subjects().build();
        let verifier = verifier.map_err(|error| FileError::new(path, error))?;
        Ok(Self { roots, verifier })
    }

    fn verify(&self, own: &Certificate, intermediates: &[CertificateDer<'_>]) -> Result<(), Error> {
        let (now, algorithms) = (
            UnixTime::now(),
            provider().signature_verification_algorithms,
        );
        self.verifier
            .verify_client_cert(own.der(), intermediates, now)?;
        let own = ParsedCertificate::try_from(own.der())?;
        verify_server_cert_signed_by_trust_anchor(
            &own,
            &self.roots,
            intermediates,
            now,
            algorithms.all,
        )
    }
}
