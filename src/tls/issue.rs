//! Creates a certificate authority (CA), and issues the certificates of nodes and clients. All generated keys are ECDSA
//! P-256. A handshake with P-384 keys, which the crate `rcgen` generates by default, takes several times as long.

use crate::certificate::{AUTHORITY_UNIT, Certificate, NODE_UNIT, date, unix_seconds};
use crate::credentials::read_certificates;
use crate::files::{self, FileError};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData,
};
use std::ops::RangeInclusive;
use std::path::Path;
use std::time::Duration;
use x509_parser::prelude::{FromDer, X509Certificate};

/// How far the start of a certificate's validity is backdated, to tolerate clock skew.
const BACKDATE_SECONDS: u64 = 600;

/// The reason why a certificate could not be issued.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct IssueError(#[from] rcgen::Error);

/// A newly issued certificate with its private key.
#[non_exhaustive]
pub struct IssuedCertificate {
    /// The parsed certificate.
    pub certificate: Certificate,
    /// The certificate in PEM format.
    pub certificate_pem: String,
    /// The private key in PEM format.
    pub key_pem: String,
}

/// Returns the validity period for a certificate that is issued now and is to last for the duration `time`. Both ends
/// are in seconds since 1970. The period starts ten minutes in the past, to tolerate clock skew.
#[must_use]
pub fn valid_for(time: Duration) -> RangeInclusive<u64> {
    let now = unix_seconds();
    now.saturating_sub(BACKDATE_SECONDS)..=now.saturating_add(time.as_secs())
}

/// A certificate authority with its private key, which can issue certificates.
pub struct Authority {
    certificate: Certificate,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    /// Creates a new self-signed authority for a cluster. Also returns its certificate and key in PEM format.
    ///
    /// # Errors
    /// Fails if the kernel provides no random bytes.
    pub fn create(
        cluster: &str,
        valid: RangeInclusive<u64>,
    ) -> Result<(Self, IssuedCertificate), IssueError> {
        // The name includes the current time, so that a replacement authority has a different name from the old one.
        let name = format!("Margay authority of {}", date(unix_seconds()));
        let unit = format!("{AUTHORITY_UNIT}{cluster}");
        let mut params = with_subject(CertificateParams::default(), (&name, &unit), &valid);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let issued = issued(&params.self_signed(&key)?, &key);
        let authority = Self {
            certificate: issued.certificate.clone(),
            issuer: Issuer::new(params, key),
        };
        Ok((authority, issued))
    }

    /// Reads an authority from its certificate file and key file. If the certificate file contains several
    /// certificates, the first one that matches the key is used.
    ///
    /// # Errors
    /// Fails if a file cannot be read or parsed, if no certificate matches the key, or if the certificate is outside
    /// its validity period.
    pub fn read(certificate: &Path, key: &Path) -> Result<Self, FileError> {
        let all = read_certificates(certificate, &files::read(certificate)?)?;
        let pair = KeyPair::try_from(&files::key(key, &files::read(key)?)?);
        let format_hint = "the key must be in PKCS#8, as `openssl pkey` writes it";
        let pair = pair.map_err(|_| FileError::new(key, format_hint))?;
        let matches_key = |it: &Certificate| {
            let parsed = X509Certificate::from_der(it.der());
            parsed.is_ok_and(|(_, it)| it.public_key().raw == pair.subject_public_key_info())
        };
        let mismatch = format!("the key does not match {}", certificate.display());
        let matching = all.into_iter().find(matches_key);
        let matching = matching.ok_or_else(|| FileError::new(key, mismatch))?;
        if let Some(fault) = matching.validity_fault() {
            return Err(FileError::new(
                certificate,
                format!("the authority {fault}"),
            ));
        }
        let issuer = Issuer::from_ca_cert_der(matching.der(), pair);
        Ok(Self {
            issuer: issuer.map_err(|error| FileError::new(certificate, error))?,
            certificate: matching,
        })
    }

    /// Returns the authority's own certificate.
    #[must_use]
    pub const fn certificate(&self) -> &Certificate {
        &self.certificate
    }

    /// Returns the name of the cluster for which [`Self::create`] created the authority, or `None` if the authority was
    /// created in another way.
    #[must_use]
    pub fn cluster(&self) -> Option<&str> {
        self.certificate.unit_after(AUTHORITY_UNIT)
    }

    /// Issues the certificate for the node `name` of `cluster`. `hosts` are the host names and IP addresses by which
    /// the node is reached.
    ///
    /// # Errors
    /// Fails if a host name is not ASCII.
    pub fn node(
        &self,
        (cluster, name): (&str, &str),
        hosts: &[String],
        valid: RangeInclusive<u64>,
    ) -> Result<IssuedCertificate, IssueError> {
        let unit = format!("{NODE_UNIT}{cluster}");
        self.sign(with_subject(
            CertificateParams::new(hosts)?,
            (name, &unit),
            &valid,
        ))
    }

    /// Issues a client certificate for the principal `name`, the identity to which roles are granted. If `hosts` is not
    /// empty, the certificate is also valid for a server on these hosts, such as the etcd proxy.
    ///
    /// # Errors
    /// Fails if a host name is not ASCII.
    pub fn client(
        &self,
        name: &str,
        hosts: &[String],
        valid: RangeInclusive<u64>,
    ) -> Result<IssuedCertificate, IssueError> {
        let params = CertificateParams::new(hosts)?;
        self.sign(with_subject(params, (name, "margay-client"), &valid))
    }

    /// Generates a key, and signs a certificate for it. The certificate is valid for a client. If `params` names any
    /// host, it is also valid for a server.
    fn sign(&self, mut params: CertificateParams) -> Result<IssuedCertificate, IssueError> {
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if !params.subject_alt_names.is_empty() {
            let usage = ExtendedKeyUsagePurpose::ServerAuth;
            params.extended_key_usages.push(usage);
        }
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        Ok(issued(&params.signed_by(&key, &self.issuer)?, &key))
    }
}

/// Sets the subject (common name and organisational unit) and the validity period in `params`.
fn with_subject(
    mut params: CertificateParams,
    (name, unit): (&str, &str),
    valid: &RangeInclusive<u64>,
) -> CertificateParams {
    let time = |seconds: u64| rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(seconds);
    (params.not_before, params.not_after) = (time(*valid.start()), time(*valid.end()));
    let mut names = DistinguishedName::new();
    names.push(DnType::OrganizationalUnitName, unit);
    names.push(DnType::CommonName, name);
    params.distinguished_name = names;
    params
}

fn issued(certificate: &rcgen::Certificate, key: &KeyPair) -> IssuedCertificate {
    IssuedCertificate {
        certificate: Certificate::read(certificate.der().clone()).expect("it was just made"),
        certificate_pem: certificate.pem(),
        key_pem: key.serialize_pem(),
    }
}
