//! Finds the repository that this build comes from, for `margay generate project`. `MARGAY_REPOSITORY` overrides it.

use std::path::Path;
use std::process::Command;

fn main() {
    // Otherwise a change of any file would run this again, and rebuild the crate.
    tell("rerun-if-env-changed=MARGAY_REPOSITORY");
    let here = std::env::var("CARGO_MANIFEST_DIR").unwrap_or_default();
    let sources = here.strip_suffix("/src/command").unwrap_or(&here);
    let named = std::env::var("MARGAY_REPOSITORY").ok();
    if let Some(address) = named.or_else(|| repository(Path::new(sources))) {
        tell(&format!("rustc-env=MARGAY_BUILT_FROM={}", url(&address)));
    }
}

fn tell(instruction: &str) {
    println!("cargo::{instruction}");
}

fn repository(sources: &Path) -> Option<String> {
    // An unpacked archive may lie in somebody else's repository.
    sources.join(".git").exists().then_some(())?;
    let mut git = Command::new("git");
    let origin = git
        .current_dir(sources)
        .args(["config", "remote.origin.url"])
        .output();
    let origin = origin.ok().and_then(|it| String::from_utf8(it.stdout).ok());
    let origin = origin.filter(|it| !it.trim().is_empty());
    let origin = origin.unwrap_or_else(|| sources.display().to_string());
    // Cargo checks out from a copy of its own, whose last fetch names the real address.
    let copy = Path::new(origin.trim().trim_start_matches("file://"));
    if !copy.parent().is_some_and(|it| it.ends_with("git/db")) {
        return Some(origin.trim().to_owned());
    }
    let fetched = std::fs::read_to_string(copy.join("FETCH_HEAD")).ok()?;
    Some(fetched.split_whitespace().last()?.to_owned())
}

/// The address as Cargo takes it. A password or token in it must not get into the binary.
fn url(address: &str) -> String {
    let Some((scheme, rest)) = address.split_once("://") else {
        return match address.split_once(':') {
            Some((host, path)) if !host.contains('/') => format!("ssh://{host}/{path}"),
            _ => format!("file://{address}"),
        };
    };
    let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
    let host = authority.rsplit_once('@').filter(|_| scheme != "ssh");
    format!("{scheme}://{}/{path}", host.map_or(authority, |it| it.1))
}
