//! Loads the TLS credentials of one side of a connection: its certificate, its private key, and the certificate
//! authorities (CAs) that it trusts. The files are validated when they are read, and are turned into rustls
//! configurations for clients and servers.

use crate::causes::describe_fault;
use crate::certificate::{Certificate, NO_HOST_FAULT, NODE_UNIT, unix_seconds};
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

/// How long before a certificate's expiry the warning begins, at most. [`WARNING_DIVISOR`] shortens this period for
/// short-lived certificates.
const WARNING_SECONDS: u64 = 14 * 24 * 3_600;
/// The expiry warning is limited to the last `1 / WARNING_DIVISOR` of a certificate's lifetime. For example, a one-day
/// certificate that is renewed twice a day causes no warning.
const WARNING_DIVISOR: u64 = 4;

/// The application protocol (ALPN) that a node offers when it connects to another node. The offer is only a hint, with
/// which the other node can recognise the handshake before it computes anything. No server selects this protocol.
pub(crate) const PEER_PROTOCOL: &[u8] = b"margay-peer";

/// The purpose of a set of credentials, which determines how strictly they are validated when they are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Usage {
    /// Credentials of a client. The certificate needs a name (see `Certificate::name`). Its dates and issuer are not
    /// checked, because only the server can decide whether it accepts them.
    Client,
    /// Credentials of a server that is not a cluster node, such as a proxy. The certificate needs a name, and must be
    /// within its validity period.
    Server,
    /// Credentials of a cluster node, which is both a client and a server of other nodes. The certificate must meet the
    /// requirements of `Server`, name a cluster, and have a DNS name or an IP address as a subject alternative name.
    /// The node's own trusted authorities must accept it both as a client and as a server certificate.
    Node,
}

/// Whether a server asks its clients for certificates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClientCertificates {
    /// Each client needs a certificate that a trusted authority has signed. If the server has no CA file, it asks for
    /// no certificate.
    Required,
    /// The server does not ask clients for certificates.
    Ignored,
}

/// The certificate, private key and trusted certificate authorities of one side of TLS connections. Credentials are
/// immutable, so reloading the files creates new credentials.
#[derive(Debug)]
pub struct Credentials {
    /// The certificate chain, starting with this side's own certificate.
    chain: Vec<Certificate>,
    authorities: Vec<Certificate>,
    pub(crate) client: Arc<ClientConfig>,
    /// Like `client`, but offers [`PEER_PROTOCOL`].
    pub(crate) peer_client: Arc<ClientConfig>,
    pub(crate) server: Arc<ServerConfig>,
    no_client_auth_server: Arc<ServerConfig>,
    /// Like `server`, but also accepts TLS 1.2.
    tls12_server: Arc<ServerConfig>,
    trust: Trust,
    pub(crate) epoch: u64,
}

/// The trusted authorities, as the roots that verify servers and as the verifier for clients.
#[derive(Debug)]
struct Trust {
    roots: Arc<RootCertStore>,
    verifier: Arc<dyn ClientCertVerifier>,
}

impl Credentials {
    /// Reads the files, and validates them for the given usage.
    ///
    /// # Errors
    /// Returns the error of the first file that cannot be read, or is not valid for this usage.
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
        check_for_usage(&chain, &trust, usage).map_err(|fault| {
            FileError::new(&files.certificate, format!("the certificate {fault}"))
        })?;
        let own = Arc::new(SingleCertAndKey::from(key));
        let mut client = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&[&TLS13])
            .expect("the provider has TLS 1.3")
            .with_root_certificates(Arc::clone(&trust.roots))
            .with_client_cert_resolver(Arc::clone(&own) as _);
        // Disable session resumption, because a resumed session would still work after its authority is no longer
        // trusted.
        client.resumption = Resumption::disabled();
        let mut peer_client = client.clone();
        peer_client.alpn_protocols = vec![PEER_PROTOCOL.to_vec()];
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
            peer_client: Arc::new(peer_client),
            server: server(Arc::clone(&trust.verifier), &[&TLS13]),
            no_client_auth_server: server(WebPkiClientVerifier::no_client_auth(), &[&TLS13]),
            tls12_server: server(Arc::clone(&trust.verifier), &[&TLS13, &TLS12]),
            trust,
            epoch: 0,
        })
    }

    /// Returns this side's own certificate.
    #[must_use]
    pub fn certificate(&self) -> &Certificate {
        &self.chain[0]
    }

    /// Returns the certificates of the trusted authorities.
    #[must_use]
    pub fn authorities(&self) -> &[Certificate] {
        &self.authorities
    }

    /// Returns whether these credentials and `other` trust a common authority.
    #[must_use]
    pub fn shares_authority_with(&self, other: &Self) -> bool {
        let mut own = self.authorities.iter();
        own.any(|it| other.authorities.contains(it))
    }

    /// Returns the certificate that expires first, among this side's own certificate and its issuers.
    ///
    /// The search goes up one issuer for each certificate in the certificate file. For example, if that file holds only
    /// this side's own certificate, only its direct issuer is considered, and not a root above that issuer.
    #[must_use]
    pub fn first_to_expire(&self) -> &Certificate {
        let mut current = self.certificate();
        let mut first = current;
        // The files may still contain the old certificate of a renewed authority. So at each step, follow the issuer
        // that expires last.
        for _ in 0..self.chain.len() {
            let all = self.authorities.iter().chain(&self.chain);
            let issuers = all.filter(|it| it.is_issuer_of(current));
            current = issuers
                .max_by_key(|it| it.expiry_seconds())
                .unwrap_or(current);
            if current.expiry_seconds() < first.expiry_seconds() {
                first = current;
            }
        }
        first
    }

    /// Returns a warning if [`Self::first_to_expire`] expires soon or has expired. Failing that, returns a warning if
    /// all trusted authorities have expired.
    #[must_use]
    pub fn expiry_warning(&self) -> Option<String> {
        let first = self.first_to_expire();
        let (name, date) = (first.name().unwrap_or("an authority"), first.expiry());
        let warning_seconds = WARNING_SECONDS.min(first.lifetime_seconds() / WARNING_DIVISOR);
        match first.expiry_seconds().checked_sub(unix_seconds()) {
            None => Some(format!("the certificate of {name} has expired on {date}")),
            Some(left) if left < warning_seconds => {
                Some(format!("the certificate of {name} expires on {date}"))
            }
            Some(_) => self.expired_authorities_warning(),
        }
    }

    /// Returns a warning if all trusted authorities have expired. An expired authority among valid ones causes no
    /// warning here, because CA bundles often keep one next to its successor.
    ///
    /// `first_to_expire` does not cover this case. It looks only at the issuers of this side's certificate, and a
    /// server may trust other authorities for its clients.
    fn expired_authorities_warning(&self) -> Option<String> {
        let latest = self
            .authorities
            .iter()
            .max_by_key(|it| it.expiry_seconds())?;
        (latest.expiry_seconds() < unix_seconds()).then(|| {
            format!(
                "every authority in its CA file has expired, the last on {}",
                latest.expiry()
            )
        })
    }

    /// Returns whether the trusted authorities accept `chain`, either as a client's or as a server's certificate chain.
    /// An empty chain is accepted. Use this after a reload, to verify a connection that was opened with earlier
    /// credentials.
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

    /// Returns the *epoch* of these credentials: the number of reloads by their [`Store`](crate::Store) that have
    /// removed a trusted authority. A connection that was opened in an earlier epoch may rely on an authority that is
    /// no longer trusted.
    #[must_use]
    pub const fn epoch(&self) -> u64 {
        self.epoch
    }

    /// Returns the rustls configuration of a TLS 1.3 server that offers the given application protocols through ALPN.
    #[must_use]
    pub fn server(&self, clients: ClientCertificates, protocols: &[&str]) -> Arc<ServerConfig> {
        let server = match clients {
            ClientCertificates::Required => &self.server,
            ClientCertificates::Ignored => &self.no_client_auth_server,
        };
        with_alpn(server, protocols)
    }

    /// Returns the rustls configuration of a server that accepts both TLS 1.2 and TLS 1.3. The server offers the given
    /// application protocols through ALPN. It asks for client certificates as with [`ClientCertificates::Required`].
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

/// Returns the cryptography provider, with AES-128 as the preferred cipher because it is the fastest.
///
/// The key exchange uses X25519 or P-256, which every client of TLS 1.3 must support. A rustls server that knows P-384
/// chooses it whenever a client lists it. Go and OpenSSL list it without sending a key for it, so each of their
/// handshakes would take a second round trip, and several times the processor time.
#[allow(
    deprecated,
    reason = "`ring` has no post-quantum key exchange; the manual says so"
)]
fn provider() -> CryptoProvider {
    let mut provider = ring::default_provider();
    let fastest = ring::cipher_suite::TLS13_AES_128_GCM_SHA256;
    provider.cipher_suites.sort_by_key(|it| *it != fastest);
    provider.kx_groups = vec![ring::kx_group::X25519, ring::kx_group::SECP256R1];
    provider
}

pub(crate) fn read_certificates(path: &Path, bytes: &[u8]) -> Result<Vec<Certificate>, FileError> {
    let all = files::certificates(path, bytes)?.into_iter();
    let all: Option<Vec<Certificate>> = all.map(Certificate::read).collect();
    all.ok_or_else(|| FileError::new(path, "a certificate in it is damaged"))
}

/// Parses the certificate chain and the private key, and puts the certificate that matches the key first.
///
/// Some tools write the chain with the root first. To handle that, the part of the chain up to the matching certificate
/// is reversed. If an elliptic-curve key file lacks the public key, the public key is taken from a certificate.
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
    let key_rule = "the key must be RSA of 2048 to 4096 bits, P-256, P-384 or Ed25519";
    let match_hint = secret.map_or("", |_| ", and match its certificate");
    let key = key.ok_or_else(|| FileError::new(&files.key, format!("{key_rule}{match_hint}")))?;
    let certified = |chain: &[Certificate]| CertifiedKey::new(to_der_list(chain), Arc::clone(&key));
    let Some(own) = (0..chain.len()).find(|at| certified(&chain[*at..]).keys_match().is_ok())
    else {
        if let Err(Error::InvalidCertificate(fault)) = certified(&chain).keys_match() {
            let reason = format!("the certificate {}", describe_fault(&fault));
            return Err(FileError::new(&files.certificate, reason));
        }
        let reason = format!("the key does not match {}", files.certificate.display());
        return Err(FileError::new(&files.key, reason));
    };
    chain[..=own].reverse();
    let certified = certified(&chain);
    Ok((chain, certified))
}

fn to_der_list(certificates: &[Certificate]) -> Vec<CertificateDer<'static>> {
    certificates.iter().map(|it| it.der().clone()).collect()
}

/// Checks this side's certificate against the requirements of `usage`. The error is a phrase that is worded to follow
/// "the certificate".
fn check_for_usage(chain: &[Certificate], trust: &Trust, usage: Usage) -> Result<(), String> {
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
    if !own.names_host() {
        return Err(NO_HOST_FAULT.to_owned());
    }
    trust
        .verify(own, &to_der_list(&chain[1..]))
        .map_err(|error| describe_error(&error))
}

fn describe_error(error: &Error) -> String {
    if let Error::InvalidCertificate(fault) = error {
        describe_fault(fault)
    } else {
        format!("is not valid: {error}")
    }
}

/// Checks whether a server that trusts the CA file `authorities` would accept the client certificate in the file
/// `certificate`. Returns `None` if it would. Otherwise returns the reason, which is worded to follow "the
/// certificate".
///
/// The chain may begin with the root, as for `Credentials::read`. There is no key to match here, so the client's own
/// certificate is the first one that has issued no other certificate in the file.
///
/// # Errors
/// Fails if a file cannot be read, or contains no valid certificate.
pub fn client_fault(authorities: &Path, certificate: &Path) -> Result<Option<String>, FileError> {
    let (provider, read) = (Arc::new(provider()), |path| {
        read_certificates(path, &files::read(path)?)
    });
    let trust = Trust::new(Some(authorities), &read(authorities)?, &provider)?;
    let mut chain = read(certificate)?;
    let is_leaf = |it: &Certificate| {
        !chain
            .iter()
            .any(|other| other != it && it.is_issuer_of(other))
    };
    let own = chain.iter().position(is_leaf).unwrap_or(0);
    chain[..=own].reverse();
    let verified = trust.verifier.verify_client_cert(
        chain[0].der(),
        &to_der_list(&chain[1..]),
        UnixTime::now(),
    );
    let key_rule = "needs a key that is RSA of 2048 to 8192 bits, P-256, P-384 or Ed25519";
    Ok(match verified {
        Ok(_) => (!keys::has_supported_key(&chain[0], &provider)).then(|| key_rule.to_owned()),
        Err(error) => Some(describe_error(&error)),
    })
}

impl Trust {
    /// Builds the roots and the client verifier from `authorities`, which were read from the CA file `path`. Without a
    /// CA file, no server is trusted, and clients are not asked for certificates.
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
        for der in to_der_list(authorities) {
            roots.add(der).map_err(|it| FileError::new(path, it))?;
        }
        let roots = Arc::new(roots);
        let verifier =
            WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(provider));
        let verifier = verifier.clear_root_hint_subjects().build();
        let verifier = verifier.map_err(|error| FileError::new(path, error))?;
        Ok(Self { roots, verifier })
    }

    /// Verifies that the trusted authorities accept `own` both as a client and as a server certificate.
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
