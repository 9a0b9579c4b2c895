//! Warns about files that the user of a systemd unit cannot read, such as a private key in root's home directory.

use crate::terminal::Console;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;

/// The permission bit `r`.
const READ: u32 = 4;
/// The permission bit `x`, which allows entering a folder.
const ENTER: u32 = 1;

/// Prints a warning for each path that `user` cannot read, judging only by the permission bits. Does nothing if the
/// user does not exist yet. If a file does not exist yet, only its existing ancestor folders are checked.
pub(super) fn warn<'a>(console: &Console, user: &str, paths: impl Iterator<Item = &'a str>) {
    // `user_ids` has one element, the uid of `user`. It equals `[0]` for root, who may read everything.
    let (Some(user_ids), Some(groups)) = (ids("-u", user), ids("-G", user)) else {
        return;
    };
    let lacks = |path: &Path, bit: u32| {
        path.metadata().is_ok_and(|it| {
            let shift = match (user_ids.contains(&it.uid()), groups.contains(&it.gid())) {
                (true, _) => 6,
                (false, true) => 3,
                (false, false) => 0,
            };
            user_ids != [0] && (it.mode() >> shift) & bit == 0
        })
    };
    for path in paths.map(Path::new) {
        let resolved = path.canonicalize().unwrap_or_else(|_| path.to_owned());
        let mut folders = path.ancestors().skip(1).chain(resolved.ancestors().skip(1));
        let cause = match folders.find(|it| lacks(it, ENTER)) {
            Some(folder) => format!("it may not enter {}", folder.display()),
            None if lacks(path, READ) => "its mode forbids that".to_owned(),
            None => continue,
        };
        console.warn(&format!(
            "warning: the service will not start, because the user {user} cannot read {}: {cause}",
            path.display()
        ));
    }
}

/// Runs `id OPTION USER`, and returns the numbers that it prints: the uid for `-u`, or the gids for `-G`.
///
/// This program may be linked statically, and then cannot look up users in name services such as LDAP. `id` can.
fn ids(option: &str, user: &str) -> Option<Vec<u32>> {
    let output = Command::new("id")
        .args([option, user])
        .output()
        .ok()
        .filter(|it| it.status.success())?;
    String::from_utf8_lossy(&output.stdout)
        .split_whitespace()
        .map(|it| it.parse().ok())
        .collect()
}
