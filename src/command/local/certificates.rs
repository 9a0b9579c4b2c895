//! Creates a certificate authority and issues certificates from it, all in one folder on this host. Also installs
//! a node's certificates in its data directory, and warns of settings that leave a node unprotected.
//!
//! ```text
//!   ca.crt                the authority's certificate, which all nodes and clients need
//!   ca.key                the authority's key, which is needed only in this folder
//!   NAME.crt  NAME.key    the certificate and key of a node or a client
//! ```

use crate::terminal::file_failure;
use margay_engine::codes::{Code, Failure};
use margay_node::config::{CERTIFICATE_FILES, Config};
use margay_tls::Bundle;
use margay_tls::issue::{Authority, IssueError, IssuedCertificate, valid_for};
use std::fs::{DirBuilder, Metadata, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tempfile::NamedTempFile;

/// The file name of the authority's certificate and key, without the extension.
pub(crate) const AUTHORITY: &str = "ca";

/// The host names and addresses that are added to every node certificate, so that commands can connect over loopback.
const LOOPBACK: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// The permissions of a certificate's file.
const PUBLIC_MODE: u32 = 0o644;
/// The permissions of a key's file.
const KEY_MODE: u32 = 0o600;

/// A folder of certificates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CertificateFolder(pub(crate) PathBuf);

/// The kind of party that a certificate is issued to.
#[derive(Clone, Copy)]
pub(crate) enum Holder<'a> {
    /// A node, with the name of its cluster. If the name is `None`, it is taken from the authority's certificate.
    Node(Option<&'a str>),
    Client,
}

/// Converts a number of days into a `Duration`.
pub(crate) fn days(count: u16) -> Duration {
    Duration::from_hours(24 * u64::from(count))
}

/// Returns a warning if other hosts can reach the node's port without TLS, and a warning if every user can read its key
/// file.
pub(crate) fn warnings(config: &Config) -> impl Iterator<Item = (Code, String)> + use<> {
    let mode = config.security.as_ref().map_or("off", |it| it.mode.name());
    let is_exposed = mode != "required" && !config.listen.ip().to_canonical().is_loopback();
    let exposed_warning = is_exposed.then(|| {
        format!(
            "`security.mode` is {mode}: whoever reaches {} can do everything",
            config.listen
        )
    });
    let key = config.security.as_ref().map(|it| &it.key);
    let key = key.filter(|it| {
        it.metadata()
            .is_ok_and(|it| it.permissions().mode() & 0o004 != 0)
    });
    let key = key.map(|it| format!("every user may read the key {}: chmod o-r it", it.display()));
    exposed_warning
        .into_iter()
        .chain(key)
        .map(|text| (Code::Unprotected, text))
}

impl CertificateFolder {
    /// Returns the paths of the certificate and the key with this name.
    pub(crate) fn files(&self, name: &str) -> [PathBuf; 2] {
        ["crt", "key"].map(|extension| self.0.join(format!("{name}.{extension}")))
    }

    /// Returns the path of the certificate or the key with this name, if either exists.
    pub(crate) fn existing_file(&self, name: &str) -> Option<PathBuf> {
        let mut files = self.files(name).into_iter();
        files.find(|it| it.symlink_metadata().is_ok())
    }

    /// Creates a new authority that is valid for `validity`, and saves it. Creates the folder if it is missing.
    pub(crate) fn create_authority(
        &self,
        cluster: &str,
        validity: Duration,
    ) -> Result<IssuedCertificate, Failure> {
        let created = DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&self.0);
        created.map_err(|error| write_failure(&self.0, &error))?;
        let (_, issued) = Authority::create(cluster, valid_for(validity)).map_err(issue_failure)?;
        self.save(AUTHORITY, &issued)?;
        Ok(issued)
    }

    /// Issues and saves a certificate, replacing any existing one with this name. The certificate is valid for
    /// `validity`, but expires no later than the authority.
    pub(crate) fn issue(
        &self,
        holder: Holder<'_>,
        name: &str,
        hosts: &[String],
        validity: Duration,
    ) -> Result<IssuedCertificate, Failure> {
        let [certificate, key] = self.files(AUTHORITY);
        let authority = Authority::read(&certificate, &key).map_err(|error| {
            file_failure(&error).remedy("margay certs init DIR --cluster NAME   makes an authority")
        })?;
        let (from, until) = valid_for(validity).into_inner();
        let valid = from..=until.min(authority.certificate().expiry_seconds());
        let issued = match holder {
            Holder::Node(cluster) => {
                let cluster = cluster_of(&authority, cluster, &certificate)?;
                let loopback_hosts = LOOPBACK.map(str::to_owned).into_iter();
                let loopback_hosts = loopback_hosts.filter(|it| !hosts.contains(it));
                let hosts: Vec<String> = hosts.iter().cloned().chain(loopback_hosts).collect();
                authority.node((cluster, name), &hosts, valid)
            }
            Holder::Client => authority.client(name, hosts, valid),
        };
        let issued = issued.map_err(issue_failure)?;
        self.save(name, &issued)?;
        Ok(issued)
    }

    /// Writes the certificate and the key.
    fn save(&self, name: &str, issued: &IssuedCertificate) -> Result<(), Failure> {
        let [certificate, key] = self.files(name);
        let files = [
            (certificate, issued.certificate_pem.as_bytes(), PUBLIC_MODE),
            (key, issued.key_pem.as_bytes(), KEY_MODE),
        ];
        write_together(&self.0, &files, None).map_err(|error| write_failure(&self.0, &error))
    }
}

/// Writes a node's certificates into its data directory, which is created if it is missing. If root does this, the
/// files get the owner of the directory, so that the service can read its key.
pub(crate) fn install(data: &Path, bundle: &Bundle) -> io::Result<()> {
    std::fs::create_dir_all(data)?;
    let directory = data.metadata()?;
    let is_for_other_user = rustix::process::geteuid().is_root() && directory.uid() != 0;
    let [authorities, certificate, key] = CERTIFICATE_FILES.map(|name| data.join(name));
    let [authorities_pem, certificate_pem, key_pem] = bundle.parts();
    let files = [
        (authorities, authorities_pem, PUBLIC_MODE),
        (certificate, certificate_pem, PUBLIC_MODE),
        (key, key_pem, KEY_MODE),
    ];
    write_together(data, &files, is_for_other_user.then_some(&directory))
}

/// Writes files in `folder`, each given as its path, its content and its mode. With `owner`, they get the user and the
/// group of that file.
///
/// All files are complete and synced before any is renamed into place, and a key is never readable by other users.
fn write_together(
    folder: &Path,
    files: &[(PathBuf, &[u8], u32)],
    owner: Option<&Metadata>,
) -> io::Result<()> {
    let mut written = Vec::new();
    for (path, content, mode) in files {
        let mut file = NamedTempFile::new_in(folder)?;
        file.write_all(content)?;
        file.as_file()
            .set_permissions(Permissions::from_mode(*mode))?;
        if let Some(owner) = owner {
            fchown(file.as_file(), Some(owner.uid()), Some(owner.gid()))?;
        }
        file.as_file().sync_all()?;
        written.push((file, path));
    }
    for (file, path) in written {
        file.persist(path)?;
    }
    std::fs::File::open(folder)?.sync_all()
}

/// Returns the cluster name for a node certificate: `given_name` if given, or else the name in the authority's
/// certificate. `path` is that certificate's file, for the error message.
fn cluster_of<'a>(
    authority: &'a Authority,
    given_name: Option<&'a str>,
    path: &Path,
) -> Result<&'a str, Failure> {
    given_name.or(authority.cluster()).ok_or_else(|| {
        Failure::new(Code::Misused)
            .with("reason", format!("{} names no cluster", path.display()))
            .remedy("add --cluster NAME")
    })
}

fn issue_failure(error: IssueError) -> Failure {
    Failure::new(Code::CertificateNotMade).with("reason", error)
}

fn write_failure(folder: &Path, error: &io::Error) -> Failure {
    Failure::new(Code::CertificateNotMade)
        .with("folder", folder.display())
        .with("reason", error)
}
