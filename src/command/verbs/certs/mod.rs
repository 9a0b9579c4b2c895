//! `margay certs`: creates a certificate authority, issues certificates for nodes and clients, installs those of a
//! node, and checks client certificates that were issued elsewhere.
//!
//! The help texts use three terms of Margay. A *principal* is the name under which a client is granted access. A *door*
//! is a proxy that serves the etcd API, and a *gateway* is a proxy that serves JSON.

mod install;

use crate::local::certificates::{AUTHORITY, CertificateFolder, Holder, days};
use crate::terminal::shell_word::quoted;
use crate::terminal::{Console, Globals, Outcome, file_failure};
use clap::{Args, Subcommand, value_parser};
use margay_engine::codes::{Code, Exit, Failure, program};
use margay_node::config::DEFAULT_ADMINISTRATOR;
use margay_tls::issue::{Authority, IssuedCertificate};
use margay_tls::{Credentials, Files, Usage, client_fault};
use serde::Serialize;
use std::net::IpAddr;
use std::path::{Path, PathBuf, absolute};

/// How many days the certificate of a node or a client is valid by default.
const CERTIFICATE_DAYS: u16 = 730;

/// The longest name that X.509 allows for a subject.
const NAME_BYTES_MAX: usize = 64;

/// Make the certificates that a cluster with TLS needs
#[derive(Args, Debug)]
#[command(after_help = program::short_commands("\
Examples:
  margay certs init certs --cluster prod --nodes n1,n2,n3
  cat certs/n1.* certs/ca.crt | ssh n1 margay certs install --data /var/lib/margay
  margay certs node certs n4 --hosts n4.example.com,10.0.0.4
  margay certs client certs alice"))]
pub(crate) struct Certs {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Make an authority for the cluster of --cluster
    Init {
        /// Folder for its files; created if it is missing
        #[arg(value_name = "DIR")]
        folder: PathBuf,

        /// How long it is valid
        #[arg(long, value_name = "N", default_value_t = 3_650)]
        #[arg(value_parser = value_parser!(u16).range(1..))]
        days: u16,

        /// Also make certificates for these nodes, and for the administrator root
        #[arg(long, value_name = "HOST,..", value_delimiter = ',', value_parser = node_host)]
        nodes: Vec<String>,

        /// Succeed, and change nothing, if it exists
        #[arg(long, conflicts_with = "nodes")]
        if_missing: bool,
    },
    /// Make the certificate of a node; it may do everything in its cluster
    #[command(mut_arg("hosts", |it| it.required(true)))]
    Node(CertificateOptions),
    /// Make the certificate of a program, a person or a door; NAME is its principal
    Client(CertificateOptions),
    /// Put the certificates of a node into its data directory, or renew them there
    Install(install::Install),
    /// Tell whether a door or gateway would let in clients with these certificates
    #[command(after_help = "Exit code: 0 if it takes all, 10 if it refuses one.")]
    Check {
        /// The certificate of each client, with its intermediate ones
        #[arg(value_name = "FILE", required = true)]
        files: Vec<PathBuf>,

        /// The authorities of the door
        #[arg(long, value_name = "FILE")]
        trusted_ca_file: PathBuf,
    },
}

#[derive(Args, Debug)]
struct CertificateOptions {
    /// Folder of the authority
    #[arg(value_name = "DIR")]
    folder: PathBuf,

    /// Its name, and that of its files
    #[arg(value_name = "NAME", value_parser = name)]
    name: String,

    /// Names and IP addresses at which it is reached, without ports
    #[arg(long, value_name = "HOST,..", value_delimiter = ',', value_parser = parse_host)]
    hosts: Vec<String>,

    /// How long it is valid
    #[arg(long, value_name = "N", default_value_t = CERTIFICATE_DAYS)]
    #[arg(value_parser = value_parser!(u16).range(1..))]
    days: u16,

    /// Replace files of this name
    #[arg(long)]
    renew: bool,

    /// Succeed, and change nothing, if it exists
    #[arg(long, conflicts_with = "renew")]
    if_missing: bool,
}

/// The JSON output that describes a new certificate and its files.
#[derive(Serialize)]
struct Report {
    name: Option<String>,
    hosts: Vec<String>,
    expires: String,
    ca: String,
    cert: String,
    key: String,
}

/// The JSON output of `margay certs init`.
#[derive(Serialize)]
struct InitReport {
    #[serde(flatten)]
    authority: Report,
    /// The certificates that `--nodes` has made: those of the nodes, and then the administrator's.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    certificates: Vec<Report>,
}

impl Certs {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let cluster = globals.cluster.as_deref();
        match &self.action {
            Action::Init {
                folder,
                if_missing: true,
                ..
            } if report_if_exists(console, (folder, AUTHORITY), cluster, &[])? => Ok(Exit::Done),
            Action::Node(it) | Action::Client(it)
                if it.if_missing
                    && report_if_exists(console, (&it.folder, &it.name), cluster, &it.hosts)? =>
            {
                Ok(Exit::Done)
            }
            Action::Init {
                folder,
                days,
                nodes,
                ..
            } => init(console, folder, *days, cluster, nodes),
            Action::Install(install) => install.execute(console, globals),
            Action::Node(options) => options.issue(console, Holder::Node(cluster)),
            Action::Client(options) => options.issue(console, Holder::Client),
            Action::Check {
                files,
                trusted_ca_file,
            } => check_clients(console, trusted_ca_file, files),
        }
    }
}

/// Implements `--if-missing`. Returns whether a certificate of this name exists, and if so prints that it exists.
///
/// An existing certificate causes a failure if it is unusable, if it lacks one of `hosts`, or if the folder's authority
/// belongs to another cluster than `cluster`.
fn report_if_exists(
    console: &Console,
    (folder, name): (&Path, &str),
    cluster: Option<&str>,
    hosts: &[String],
) -> Result<bool, Failure> {
    let folder = CertificateFolder(folder.into());
    let ([cert, key], [ca, ca_key]) = (folder.files(name), folder.files(AUTHORITY));
    if folder.existing_file(name).is_none() {
        return Ok(false);
    }
    let authority = Authority::read(&ca, &ca_key).map_err(|it| file_failure(&it))?;
    let mut mismatch = cluster
        .zip(authority.cluster())
        .filter(|it| it.0 != it.1)
        .map(|it| it.0);
    if name != AUTHORITY {
        let existing = Credentials::read(&Files::new(Some(ca), cert.clone(), key), Usage::Client);
        let existing = existing.map_err(|it| file_failure(&it))?;
        let mut lacking = hosts
            .iter()
            .filter(|it| !existing.certificate().hosts().contains(it));
        mismatch = mismatch.or(lacking.next().map(String::as_str));
    }
    if let Some(wanted) = mismatch {
        return Err(Failure::new(Code::CertificateNotMade)
            .with("file", cert.display())
            .with("reason", format!("it exists, and is not for {wanted}"))
            .remedy("--renew gives it other hosts; another cluster needs another folder"));
    }
    let report = serde_json::json!({"changed": false, "cert": cert.to_string_lossy()});
    console.result(&report, |_| format!("{} exists already", cert.display()));
    Ok(true)
}

/// The JSON output of `margay certs check`.
#[derive(Serialize)]
struct CheckReport {
    good: bool,
    certificates: Vec<Verdict>,
}

#[derive(Serialize)]
struct Verdict {
    file: String,
    /// Why the certificate would be refused; null if it would be accepted.
    fault: Option<String>,
}

/// Implements `certs check`: reports for each of `files` whether a proxy that trusts `authorities` would accept it as a
/// client certificate.
fn check_clients(console: &Console, authorities: &Path, files: &[PathBuf]) -> Outcome {
    let mut certificates: Vec<Verdict> = Vec::new();
    for file in files {
        certificates.push(Verdict {
            file: file.display().to_string(),
            fault: client_fault(authorities, file).map_err(|error| file_failure(&error))?,
        });
    }
    let good = certificates.iter().all(|it| it.fault.is_none());
    let line = |Verdict { file, fault }: &Verdict| match fault {
        Some(fault) => format!("{file}: refused: it {fault}"),
        None => format!("{file}: taken"),
    };
    console.result(&CheckReport { good, certificates }, |it| {
        Vec::from_iter(it.certificates.iter().map(line)).join("\n")
    });
    Ok(if good {
        Exit::Done
    } else {
        Exit::ConditionFalse
    })
}

/// Implements `certs init`: creates an authority in the folder `path`, valid for `day_count` days. If `nodes` is not
/// empty, also issues a certificate for each of these hosts, and one for the default administrator.
fn init(
    console: &Console,
    path: &Path,
    day_count: u16,
    cluster: Option<&str>,
    nodes: &[String],
) -> Outcome {
    let missing_cluster = || Failure::new(Code::Misused).with("reason", "it needs --cluster NAME");
    let (cluster, folder) = (
        cluster.ok_or_else(missing_cluster)?,
        CertificateFolder(path.into()),
    );
    let remedy = "name another folder: without its key, an authority can sign nothing more";
    require_name_free(&folder, AUTHORITY, remedy)?;
    let holders = nodes.iter().map(|host| {
        (
            Holder::Node(None),
            host.as_str(),
            std::slice::from_ref(host),
        )
    });
    let administrator = nodes
        .first()
        .map(|_| (Holder::Client, DEFAULT_ADMINISTRATOR, &[][..]));
    let holders: Vec<_> = holders.chain(administrator).collect();
    for (_, name, _) in &holders {
        require_name_free(&folder, name, "name another folder")?;
    }
    let authority = folder.create_authority(cluster, days(day_count))?;
    let mut report = InitReport {
        authority: Report::new(&folder, AUTHORITY, &authority),
        certificates: Vec::new(),
    };
    for (holder, name, hosts) in holders {
        let issued = folder.issue(holder, name, hosts, days(CERTIFICATE_DAYS))?;
        report
            .certificates
            .push(Report::new(&folder, name, &issued));
    }
    console.result(&report, |it| {
        let Report { expires, cert, key, .. } = &it.authority;
        let next = program::rename_commands(&it.next_steps(&quoted(&path.to_string_lossy())));
        format!(
            "made an authority for cluster {cluster}, valid until {expires}\n  {cert}   for all nodes and clients\n  \
             {key}   signs certificates: keep it off the nodes\n{next}"
        )
    });
    Ok(Exit::Done)
}

impl InitReport {
    /// Returns the commands that follow `certs init`. `folder` is the quoted path of the authority's folder.
    fn next_steps(&self, folder: &str) -> String {
        let Some((administrator, nodes)) = self.certificates.split_last() else {
            return format!(
                "Next:\n  margay certs node {folder} NAME --hosts HOST,..   for each node\n  \
                 margay certs client {folder} NAME                 for each program and person"
            );
        };
        let names = Vec::from_iter(nodes.iter().filter_map(|it| it.name.as_deref())).join(", ");
        format!(
            "made certificates for {names} and {DEFAULT_ADMINISTRATOR}, valid until {}\nNext, for each node:\n  \
             cat {folder}/NODE.crt {folder}/NODE.key {folder}/ca.crt | ssh NODE margay certs install --data DIR\n\
             To act as the administrator:\n{}",
            administrator.expires,
            administrator.exports()
        )
    }
}

impl CertificateOptions {
    /// Checks a renewal against the existing certificate, if there is a readable one. Fails if a node's certificate
    /// would become a client's, or the reverse.
    ///
    /// Also fails if the old certificate has hosts and `--hosts` is missing. A door needs the hosts in its certificate,
    /// so forgetting the option would break it.
    fn require_same_kind(
        &self,
        folder: &CertificateFolder,
        holder: Holder<'_>,
    ) -> Result<(), Failure> {
        let ([certificate, key], [authority, _]) =
            (folder.files(&self.name), folder.files(AUTHORITY));
        let files = Files::new(Some(authority), certificate.clone(), key);
        let Ok(old) = Credentials::read(&files, Usage::Client) else {
            return Ok(());
        };
        let (old, is_node) = (old.certificate(), matches!(holder, Holder::Node(_)));
        let reason = match (old.cluster().is_some(), is_node) {
            (true, false) => "it is that of a node".to_owned(),
            (false, true) => "it is that of a client".to_owned(),
            _ if self.hosts.is_empty() && !old.hosts().is_empty() => {
                format!("it has --hosts {}", old.hosts().join(","))
            }
            _ => return Ok(()),
        };
        Err(Failure::new(Code::CertificateNotMade)
            .with("file", certificate.display())
            .with("reason", reason)
            .remedy("renew it as what it is, or delete its two files first"))
    }

    /// Issues a certificate for a node or a client, and prints how to use it.
    fn issue(&self, console: &Console, holder: Holder<'_>) -> Outcome {
        let (folder, name) = (CertificateFolder(self.folder.clone()), &self.name);
        if !self.renew {
            require_name_free(&folder, name, "add --renew to replace it")?;
        }
        self.require_same_kind(&folder, holder)?;
        let issued = folder.issue(holder, name, &self.hosts, days(self.days))?;
        console.result(&Report::new(&folder, name, &issued), |it| {
            let [ca, cert, key] = [&it.ca, &it.cert, &it.key].map(|it| quoted(it));
            let usage = match holder {
                Holder::Node(_) => program::rename_commands(&format!(
                    "To give it to the node:\n  cat {cert} {key} {ca} | ssh NODE margay certs install --data DIR\n\
                     If security.cert and security.key of the node name files, replace those instead."
                )),
                Holder::Client => format!(
                    "To act as {name}:\n{}\nUnless security.admin names it, it needs a role:\n  {}",
                    it.exports(),
                    program::rename_commands(&format!("margay access grant {name} write KEYSPACE"))
                ),
            };
            let hosts = (!it.hosts.is_empty()).then(|| format!(" at {}", it.hosts.join(", ")));
            let hosts = hosts.unwrap_or_default();
            format!("made a certificate for {name}{hosts}, valid until {}\n{usage}", it.expires)
        });
        Ok(Exit::Done)
    }
}

impl Report {
    /// Returns the shell commands that make `margay` use this certificate.
    fn exports(&self) -> String {
        let [ca, cert, key] = [&self.ca, &self.cert, &self.key].map(|it| quoted(it));
        format!(
            "  export MARGAY_TLS_CA={ca}\n  export MARGAY_TLS_CERT={cert}\n  export MARGAY_TLS_KEY={key}"
        )
    }

    fn new(folder: &CertificateFolder, name: &str, issued: &IssuedCertificate) -> Self {
        let absolute_text = |path: PathBuf| absolute(&path).unwrap_or(path).display().to_string();
        let ([cert, key], [ca, _]) = (
            folder.files(name).map(absolute_text),
            folder.files(AUTHORITY).map(absolute_text),
        );
        Self {
            name: issued.certificate.name().map(str::to_owned),
            hosts: issued.certificate.hosts().to_vec(),
            expires: issued.certificate.expiry(),
            ca,
            cert,
            key,
        }
    }
}

fn require_name_free(folder: &CertificateFolder, name: &str, remedy: &str) -> Result<(), Failure> {
    folder.existing_file(name).map_or(Ok(()), |path| {
        Err(Failure::new(Code::CertificateNotMade)
            .with("file", path.display())
            .with("reason", "it exists")
            .remedy(remedy))
    })
}

/// Parses the argument `NAME`, which becomes the certificate's subject and the name of its files.
fn name(text: &str) -> Result<String, String> {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "._-@".contains(it);
    let has_valid_start = text.starts_with(|it: char| it.is_ascii_alphanumeric());
    if text == AUTHORITY {
        Err("that is the name of the authority".to_owned())
    } else if has_valid_start && text.len() <= NAME_BYTES_MAX && text.chars().all(is_plain) {
        Ok(text.to_owned())
    } else {
        Err(format!(
            "write up to {NAME_BYTES_MAX} letters, digits and `._-@`, beginning with a letter or digit"
        ))
    }
}

/// Parses one value of `--nodes`. The host also becomes the certificate's subject and the name of its files.
fn node_host(text: &str) -> Result<String, String> {
    let host = parse_host(text)?;
    let is_taken = [AUTHORITY, DEFAULT_ADMINISTRATOR].contains(&host.as_str());
    if is_taken || host.starts_with('*') || host.len() > NAME_BYTES_MAX {
        return Err(
            "this host cannot name a certificate: use `certs node` with another name".to_owned(),
        );
    }
    Ok(host)
}

/// Parses one value of `--hosts`: an IP address, or a host name that may begin with `*.`. A name that ends in a numeric
/// label, such as the mistyped address `10.0.0`, is rejected.
fn parse_host(text: &str) -> Result<String, String> {
    let text = text.trim().trim_start_matches('[').trim_end_matches(']');
    let is_label = |it: &str| {
        !it.is_empty()
            && it
                .chars()
                .all(|it| it.is_ascii_alphanumeric() || "-_".contains(it))
    };
    let name = text.strip_prefix("*.").unwrap_or(text);
    let ends_in_number = name
        .rsplit('.')
        .next()
        .is_some_and(|it| it.parse::<u64>().is_ok());
    match text.parse::<IpAddr>() {
        Ok(address) if address.is_unspecified() => {
            Err("write an address that others reach".to_owned())
        }
        Ok(address) => Ok(address.to_string()),
        Err(_) if name.split('.').all(is_label) && !ends_in_number => Ok(text.to_owned()),
        Err(_) => Err("write a host name or an IP address, without a port".to_owned()),
    }
}
