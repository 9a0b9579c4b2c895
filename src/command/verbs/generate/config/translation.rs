//! Translates the settings of an etcd member into settings of Margay, and into options of the *door* (Margay's etcd
//! proxy).
//!
//! A setting whose value is false or 0 counts as absent. Any other setting that has no equivalent produces a note for
//! the operator.

use super::draft::Severity;
use super::etcd_file::Flags;
use crate::terminal::argument_value;
use crate::terminal::shell_word::quoted;
use margay_client::input::Endpoint;
use std::collections::btree_map::Entry;
use std::net::SocketAddr;

/// The settings of etcd that the door accepts as options of the same name.
const SAME_NAME_OPTIONS: [&str; 6] = [
    "quota-backend-bytes",
    "max-request-bytes",
    "max-txn-ops",
    "auth-token-ttl",
    "auto-compaction-mode",
    "auto-compaction-retention",
];

/// The words that etcd reads as true, in lower case: those of Go (for environment variables) and those of YAML 1.1.
const TRUE_WORDS: [&str; 6] = ["true", "t", "1", "yes", "y", "on"];
const FALSE_WORDS: [&str; 6] = ["false", "f", "0", "no", "n", "off"];

/// Advice about etcd settings that have no equivalent, as `(prefixes of the setting's name, severity, advice)`. The
/// first matching row is used.
const ADVICE: [(&[&str], Severity, &str); 20] = [
    (
        &["client-crl-file"],
        Severity::Access,
        "REVOKED CERTIFICATES GET IN AGAIN, unless users or another authority keep them out",
    ),
    (
        &["client-cert-allowed-", "allowed-"],
        Severity::Access,
        "every certificate of the authority gets in, unless users keep it out",
    ),
    (
        &["host-whitelist"],
        Severity::Access,
        "a door has no list of host names",
    ),
    (
        &["cipher-suites", "tls-max-version"],
        Severity::Access,
        "a door offers its own ciphers, up to TLS 1.3",
    ),
    (
        &["enable-v2", "experimental-enable-v2v3"],
        Severity::Outage,
        "CLIENTS OF API VERSION 2 WILL FAIL, such as Patroni with `etcd:` instead of `etcd3:`",
    ),
    (
        &["listen-client-http-urls"],
        Severity::Outage,
        "nothing listens there; a door serves HTTP at the addresses of etcd.listen",
    ),
    (
        &["cors"],
        Severity::Outage,
        "a door refuses the calls of browsers",
    ),
    (
        &["auth-token"],
        Severity::Outage,
        "there is no JWT, so restart clients that log in only once",
    ),
    (
        &["auto-tls"],
        Severity::Outage,
        "a door needs --cert-file and --key-file",
    ),
    (
        &[
            "cert-file",
            "key-file",
            "trusted-ca-file",
            "client-cert-auth",
        ],
        Severity::Outage,
        "it is unused, because listen-client-urls has no https; check that the file has all settings",
    ),
    (
        &["initial-cluster-state"],
        Severity::Task,
        "if etcd has grown, initial-cluster is out of date: give all hosts the same --nodes",
    ),
    (
        &["discovery"],
        Severity::Task,
        "give all hosts the same --nodes",
    ),
    (
        &["data-dir"],
        Severity::Task,
        "`data` is a directory of its own; import this one with `margay restore --from`",
    ),
    (
        &["wal-dir"],
        Severity::Task,
        "before the import, link it to member/wal",
    ),
    (
        &["peer-"],
        Severity::Task,
        "nodes need certificates of their own, from `margay certs node`",
    ),
    (
        &["election-timeout"],
        Severity::Task,
        "the cluster stores it: margay config set election_timeout",
    ),
    (
        &["heartbeat-interval"],
        Severity::Remark,
        "it follows from the election timeout",
    ),
    (
        &["initial-"],
        Severity::Remark,
        "the settings cluster.* found the cluster",
    ),
    (
        &["listen-peer-urls"],
        Severity::Remark,
        "nodes use the port of `listen`",
    ),
    (
        &["name"],
        Severity::Remark,
        "a node is known by its address",
    ),
];

/// The settings of one etcd member, translated for Margay.
pub(super) struct Translation {
    /// The settings of etcd that have not been translated yet.
    rest: Flags,
    /// The name of the cluster, from `initial-cluster-token` if that is a valid name.
    pub(super) name: Option<String>,
    /// The addresses of the nodes, from the hosts in `initial-cluster`.
    pub(super) nodes: Vec<String>,
    /// The addresses at which the door listens for clients.
    pub(super) listen: Vec<SocketAddr>,
    /// The command-line options of the door.
    pub(super) options: Vec<String>,
    pub(super) notes: Vec<(Severity, String)>,
}

impl Translation {
    /// Translates the settings of one etcd member.
    ///
    /// # Errors
    /// Fails if the settings cannot be translated reliably. For example, a value cannot be parsed, the settings for TLS
    /// are incomplete, or etcd reads its settings from another file.
    pub(super) fn of(mut flags: Flags) -> Result<Self, String> {
        flags.retain(|_, value| !FALSE_WORDS.contains(&value.to_lowercase().as_str()));
        // If `config-file` is set, etcd ignores all other variables. Translating them could give a wrong result, such
        // as a door without TLS.
        if let Some(path) = flags.get("config-file") {
            return Err(format!(
                "etcd reads {path} instead of these variables, so name that file"
            ));
        }
        let mut it = Self {
            rest: flags,
            name: None,
            nodes: Vec::new(),
            listen: Vec::new(),
            options: Vec::new(),
            notes: Vec::new(),
        };
        it.take_cluster()?;
        let has_tls = it.take_addresses()?;
        it.take_tls(has_tls)?;
        SAME_NAME_OPTIONS
            .iter()
            .try_for_each(|name| it.copy_option(name).map(drop))?;
        for prefix in ["experimental-", ""] {
            if let Some(time) = it.take(&format!("{prefix}watch-progress-notify-interval"))? {
                // In YAML, the interval is a plain number of nanoseconds.
                let time = time
                    .parse()
                    .map_or(time, |ns: u64| format!("{}ms", ns.div_ceil(1_000_000)));
                it.options
                    .retain(|it| !it.starts_with("--progress-interval="));
                it.options.push(format!("--progress-interval={time}"));
            }
        }
        for name in std::mem::take(&mut it.rest).into_keys() {
            let matches = |prefixes: &[&str]| prefixes.iter().any(|it| name.starts_with(it));
            it.notes
                .push(match ADVICE.iter().find(|row| matches(row.0)) {
                    Some((_, severity, advice)) => {
                        (*severity, format!("{name} has no equivalent; {advice}"))
                    }
                    None => (Severity::Remark, format!("{name} has no equivalent")),
                });
        }
        Ok(it)
    }

    /// Returns the door's options as the value of the setting `etcd.options`.
    pub(super) fn options_text(&self) -> String {
        let word = |option: &String| match option.split_once('=') {
            Some((name, value)) => format!("{name}={}", quoted(value)),
            None => option.clone(),
        };
        Vec::from_iter(self.options.iter().map(word)).join(" ")
    }

    /// Returns the value of the door's option with the given name (without the leading dashes), if it is set.
    pub(super) fn option(&self, name: &str) -> Option<&str> {
        (self.options.iter())
            .find_map(|it| it.strip_prefix("--")?.strip_prefix(name)?.strip_prefix('='))
    }

    /// Removes a setting from `rest` and returns its value. Fails if the value is not literal (see `needs_expansion`).
    fn take(&mut self, name: &str) -> Result<Option<String>, String> {
        match self.rest.remove(name) {
            Some(value) if needs_expansion(&value) => Err(format!(
                "{name} is `{value}`: write its value, without a variable, a placeholder or a command"
            )),
            value => Ok(value),
        }
    }

    /// Turns a setting of etcd into the door's option of the same name. Returns whether the setting was present.
    fn copy_option(&mut self, name: &str) -> Result<bool, String> {
        let option = self.take(name)?.map(|value| format!("--{name}={value}"));
        self.options.extend(option.clone());
        Ok(option.is_some())
    }

    fn take_urls(&mut self, name: &str) -> Result<Vec<Url>, String> {
        let text = self.take(name)?.unwrap_or_default();
        let urls = text.split(',').map(str::trim).filter(|it| !it.is_empty());
        // In `initial-cluster`, each URL is preceded by `NAME=`.
        let read = |url: &str| Url::read(url.rsplit('=').next().unwrap_or(url));
        urls.map(|it| {
            read(it).ok_or_else(|| format!("{name} has `{it}`, which is no URL with a port"))
        })
        .collect()
    }

    /// Translates `initial-cluster-token` into `name`, and `initial-cluster` into `nodes`.
    fn take_cluster(&mut self) -> Result<(), String> {
        let token = self.take("initial-cluster-token")?;
        self.name = token.filter(|it| argument_value::name(it).is_ok());
        let members = self
            .rest
            .get("initial-cluster")
            .cloned()
            .unwrap_or_default();
        let entries = members
            .split(',')
            .map(str::trim)
            .filter(|it| !it.is_empty());
        let mut seen: Vec<&str> = Vec::new();
        // A member with several URLs appears once for each. Only its first URL is used.
        for (member, url) in entries.zip(self.take_urls("initial-cluster")?) {
            let name = member.split('=').next().unwrap_or(member);
            if !seen.contains(&name) {
                seen.push(name);
                self.nodes.push(url.host.parse::<Endpoint>()?.to_string());
            }
        }
        // Sort, so that all hosts generate the same list even if their etcd files order the members differently.
        self.nodes.sort_unstable();
        Ok(())
    }

    /// Translates the listen and advertise URLs. Returns whether clients use TLS. At most one advertise URL is kept,
    /// preferably not a loopback address.
    fn take_addresses(&mut self) -> Result<bool, String> {
        if let Entry::Vacant(entry) = self.rest.entry("listen-client-urls".to_owned()) {
            let text = format!(
                "listen-client-urls is not in the file, so etcd's default is assumed: {}; if etcd gets flags or \
                 further variables, add them to a copy of the file",
                entry.insert("http://localhost:2379".to_owned())
            );
            self.notes.push((Severity::Outage, text));
        }
        let urls = self.take_urls("listen-client-urls")?;
        let has_tls = urls.iter().any(Url::has_tls);
        self.listen = self.usable_addresses("listen-client-urls", urls, has_tls);
        if self.listen.is_empty() {
            return Err("listen-client-urls has no IP address".to_owned());
        }
        let urls = self.take_urls("listen-metrics-urls")?;
        let for_metrics = self.usable_addresses("listen-metrics-urls", urls, false);
        self.options.extend(
            for_metrics
                .iter()
                .map(|it| format!("--listen-metrics={it}")),
        );
        let urls = self.take_urls("advertise-client-urls")?;
        let advertised = urls.iter().filter(|it| it.has_tls() == has_tls);
        let advertised =
            advertised.filter(|it| !it.address().is_some_and(|it| it.ip().is_unspecified()));
        let advertised =
            advertised.min_by_key(|it| it.address().is_some_and(|it| it.ip().is_loopback()));
        self.options
            .extend(advertised.map(|it| format!("--advertise={it}")));
        Ok(has_tls)
    }

    /// Returns the socket addresses of those `urls` that the door can listen on, and adds a note for each other URL.
    /// `name` is the etcd setting that lists them.
    ///
    /// A URL is usable if `Url::address` can convert it to a socket address, and it uses TLS exactly if `has_tls` is
    /// true. The door cannot mix TLS and plain text among its client addresses.
    fn usable_addresses(&mut self, name: &str, urls: Vec<Url>, has_tls: bool) -> Vec<SocketAddr> {
        let mut addresses: Vec<SocketAddr> = Vec::new();
        for url in urls {
            match url.address().filter(|_| url.has_tls() == has_tls) {
                Some(address) if addresses.contains(&address) => {}
                Some(address) => addresses.push(address),
                None => self.notes.push((Severity::Outage, format!(
                    "{name} has no equivalent for {url}, so its clients will fail; here it takes only IP addresses, \
                     and all {} TLS",
                    if has_tls { "with" } else { "without" }
                ))),
            }
        }
        addresses
    }

    /// Translates the TLS settings for clients. Adds `--insecure` unless the door will require client certificates.
    fn take_tls(&mut self, has_tls: bool) -> Result<(), String> {
        let mut has_authorities = false;
        if has_tls {
            if !(self.copy_option("cert-file")? && self.copy_option("key-file")?) {
                return Err(
                    "clients use TLS, but cert-file or key-file is not set; there is no auto-tls"
                        .to_owned(),
                );
            }
            has_authorities = self.copy_option("trusted-ca-file")?;
            let min_version = self.take("tls-min-version")?;
            self.options.push(format!(
                "--tls-min-version={}",
                min_version.as_deref().unwrap_or("TLS1.2")
            ));
            if let Some(value) = self.take("client-cert-auth")? {
                if !TRUE_WORDS.contains(&value.to_lowercase().as_str()) {
                    return Err(format!(
                        "client-cert-auth is `{value}`: write true or false"
                    ));
                }
                if !has_authorities {
                    return Err("client-cert-auth needs trusted-ca-file here".to_owned());
                }
                self.options.push("--client-cert-auth".to_owned());
            }
        }
        if !has_authorities {
            self.options.push("--insecure".to_owned());
            let text =
                "the door asks its clients for no certificate, because the file asks for none";
            self.notes.push((Severity::Task, text.to_owned()));
        }
        Ok(())
    }
}

/// Returns whether the value seems to contain syntax that a shell, a template engine or systemd would process before
/// etcd sees it.
fn needs_expansion(value: &str) -> bool {
    let has_specifier = value
        .split('%')
        .skip(1)
        .any(|it| it.starts_with(char::is_alphabetic));
    value.contains(['$', '`'])
        || value.contains("{{")
        || value.starts_with('~')
        || value.ends_with(';')
        || has_specifier
}

struct Url {
    scheme: String,
    host: String,
    port: u16,
}

impl Url {
    fn read(text: &str) -> Option<Self> {
        let (scheme, rest) = text.trim_end_matches('/').split_once("://")?;
        let (host, port) = rest.rsplit_once(':')?;
        Some(Self {
            scheme: scheme.to_lowercase(),
            host: host.to_owned(),
            port: port.parse().ok()?,
        })
    }

    fn has_tls(&self) -> bool {
        self.scheme == "https"
    }

    /// Returns the address to listen on. Returns `None` for a host name other than `localhost`, and for a scheme such
    /// as `unix`.
    fn address(&self) -> Option<SocketAddr> {
        let host = match self.host.as_str() {
            "localhost" => "127.0.0.1",
            // etcd treats these hosts as all IPv4 and IPv6 addresses. Margay needs `[::]` for that, because its 0.0.0.0
            // means IPv4 only.
            "" | "0.0.0.0" => "[::]",
            host => host,
        };
        format!("{host}:{}", self.port)
            .parse()
            .ok()
            .filter(|_| self.scheme.starts_with("http"))
    }
}

impl std::fmt::Display for Url {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{}://{}:{}", self.scheme, self.host, self.port)
    }
}
