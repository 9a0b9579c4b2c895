//! What the units of nodes, doors, gateways and backups have in common.

use super::unit_word::word;
use margay_engine::codes::{Failure, program};
use std::path::Path;

/// Ports below this one take a capability.
pub(super) const UNPRIVILEGED_PORT_MIN: u16 = 1024;

/// The end of a unit that starts with its host.
pub(super) const AT_BOOT: &str = "\n[Install]\nWantedBy=multi-user.target\n";

/// Who runs a service, and the whole path of its program.
pub(super) struct Account {
    pub(super) user: String,
    pub(super) binary: String,
}

pub(super) fn unit_name() -> String {
    program::name().replace(|it: char| !it.is_alphanumeric() && !"_-.".contains(it), "-")
}

/// The paths, and where links among them lead.
pub(super) fn with_targets<'a>(named: impl IntoIterator<Item = &'a str>) -> Vec<String> {
    let mut paths = Vec::new();
    for path in named {
        paths.push(path.to_owned());
        let real = Path::new(path).canonicalize().ok();
        paths.extend(real.and_then(|it| it.into_os_string().into_string().ok()));
    }
    paths.dedup();
    paths
}

pub(super) fn mounts(paths: &[String]) -> Result<String, Failure> {
    let words: Result<Vec<String>, _> = paths.iter().map(|it| word(it)).collect();
    Ok(words?.join(" "))
}

/// The sandbox of a service. It hides none of these paths.
pub(super) fn sandbox(paths: &[String], has_privileged_port: bool) -> String {
    let is_below = |tops: &[&str]| {
        paths
            .iter()
            .any(|it| tops.iter().any(|top| Path::new(it).starts_with(top)))
    };
    let has_home = is_below(&["/home", "/root", "/run/user"]);
    let has_tmp = is_below(&["/tmp", "/var/tmp"]);
    format!(
        include_str!("sandbox.service"),
        protect_home = if has_home { "read-only" } else { "yes" },
        private_tmp = if has_tmp { "no" } else { "yes" },
        capabilities = if has_privileged_port {
            "CAP_NET_BIND_SERVICE"
        } else {
            ""
        },
    )
}
