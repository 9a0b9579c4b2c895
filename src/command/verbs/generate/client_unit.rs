//! Builds the command line for a systemd unit that runs a client of the cluster: the etcd proxy (*door*), the JSON
//! gateway, or a backup.

use super::readable;
use super::unit::{Account, with_link_targets};
use super::unit_word::{absolute, argument, program};
use crate::terminal::{CLUSTER_VARIABLE, Console, ENDPOINTS_VARIABLE, Globals};
use margay_client::tls::Mode;
use margay_engine::codes::{Code, Failure};
use std::env::var_os;
use std::path::PathBuf;

/// The command that a unit runs.
pub(super) struct ClientCommand {
    /// The value of `ExecStart=`.
    pub(super) line: String,
    /// The paths of the binary and of the files that the command reads, including the targets of symbolic links.
    pub(super) paths: Vec<String>,
}

/// The subcommand that a unit runs.
pub(super) struct ClientVerb {
    /// What error messages call the service, such as `gateway`.
    pub(super) noun: &'static str,
    /// The subcommand and its options, except those in `files`.
    pub(super) words: Vec<String>,
    /// The options that take a file, each with its path if the user gave one.
    pub(super) files: Vec<(&'static str, Option<PathBuf>)>,
}

impl ClientCommand {
    /// Builds the command line from `verb`, and adds the options for reaching the cluster: endpoints, TLS files,
    /// cluster name and timeout. These options must be explicit, because the service does not inherit the caller's
    /// environment variables.
    pub(super) fn new(
        verb: ClientVerb,
        account: &Account,
        console: &Console,
        globals: &Globals,
    ) -> Result<Self, Failure> {
        let (
            ClientVerb {
                noun,
                mut words,
                mut files,
            },
            mut globals,
        ) = (verb, globals.clone());
        if globals.config.is_some() {
            return Err(misused(format!(
                "a {noun} reads no configuration: leave --config out"
            )));
        }
        globals
            .apply_endpoints_variable(var_os(ENDPOINTS_VARIABLE))
            .map_err(misused)?;
        globals
            .apply_cluster_variable(var_os(CLUSTER_VARIABLE))
            .map_err(misused)?;
        words.push(format!("--endpoints={}", globals.addresses().join(",")));
        let tls = globals.tls.apply()?;
        if tls.mode != Some(Mode::Off) {
            // The certificate must be named on the command line. One that comes from an environment variable is
            // probably the administrator's, and not meant for the service.
            if tls.certificate != globals.tls.explicit().certificate {
                return Err(misused(format!(
                    "name the {noun}'s own certificate with --tls-cert and --tls-key, or say --tls off"
                )));
            }
            words.extend((tls.mode == Some(Mode::Prefer)).then(|| "--tls=prefer".to_owned()));
            files.extend([
                ("--tls-ca", tls.authorities),
                ("--tls-cert", tls.certificate),
                ("--tls-key", tls.key),
            ]);
        }
        let mut paths = vec![account.binary.clone()];
        for (flag, path) in files
            .into_iter()
            .filter_map(|(flag, path)| Some((flag, path?)))
        {
            let path = absolute(&path)?;
            words.push(format!("{flag}={path}"));
            paths.push(path);
        }
        words.extend(globals.cluster.map(|it| format!("--cluster={it}")));
        let timeout = globals.timeout.map(humantime::format_duration);
        words.extend(timeout.map(|it| format!("--timeout={it}")));
        readable::warn(console, &account.user, paths.iter().map(String::as_str));
        let words: Result<Vec<String>, _> = words.iter().map(|it| argument(it)).collect();
        Ok(Self {
            line: format!("{} {}", program(&account.binary)?, words?.join(" ")),
            paths: with_link_targets(paths.iter().map(String::as_str)),
        })
    }
}

/// Returns the failure for options that are used wrongly.
pub(super) fn misused(reason: String) -> Failure {
    Failure::new(Code::Misused).with("reason", reason)
}
