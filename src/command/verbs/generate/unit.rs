//! Helpers for generating the systemd units of nodes, etcd proxies, JSON gateways and backups.

use super::unit_word::word;
use margay_engine::codes::{Failure, program};
use std::path::Path;

/// By default, binding a port below this number requires `CAP_NET_BIND_SERVICE`.
pub(super) const UNPRIVILEGED_PORT_MIN: u16 = 1024;

/// The last section of a unit that starts at boot.
pub(super) const INSTALL_SECTION: &str = "\n[Install]\nWantedBy=multi-user.target\n";

/// The user that runs a service, and the absolute path of the service's binary.
pub(super) struct Account {
    pub(super) user: String,
    pub(super) binary: String,
}

/// Returns the program's name for use in unit names, with unusual characters replaced by `-`.
pub(super) fn unit_name() -> String {
    program::name().replace(|it: char| !it.is_alphanumeric() && !"_-.".contains(it), "-")
}

/// Returns the paths, each followed by its canonical form if that differs. This adds the targets of symbolic links.
pub(super) fn with_link_targets<'a>(given: impl IntoIterator<Item = &'a str>) -> Vec<String> {
    let mut paths = Vec::new();
    for path in given {
        paths.push(path.to_owned());
        let real = Path::new(path).canonicalize().ok();
        paths.extend(real.and_then(|it| it.into_os_string().into_string().ok()));
    }
    paths.dedup();
    paths
}

/// Formats the paths as the value of `RequiresMountsFor=`.
pub(super) fn mounts(paths: &[String]) -> Result<String, Failure> {
    let words: Result<Vec<String>, _> = paths.iter().map(|it| word(it)).collect();
    Ok(words?.join(" "))
}

/// Returns the sandboxing directives of a service. `ProtectHome=` and `PrivateTmp=` are relaxed if they would hide one
/// of `paths`. With `has_privileged_port`, the service keeps the capability to bind such a port.
pub(super) fn sandbox(paths: &[String], has_privileged_port: bool) -> String {
    let is_below = |roots: &[&str]| {
        paths
            .iter()
            .any(|it| roots.iter().any(|top| Path::new(it).starts_with(top)))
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
