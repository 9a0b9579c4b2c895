//! Finds the repository and the commit that this build comes from, for `margay generate project`. `MARGAY_REPOSITORY`
//! and `MARGAY_COMMIT` override them.

use std::path::Path;
use std::process::Command;

fn main() {
    // Otherwise a change of any file would run this again, and rebuild the crate.
    print_instruction("rerun-if-env-changed=MARGAY_REPOSITORY");
    let here = std::env::var("CARGO_MANIFEST_DIR").unwrap_or_default();
    let sources = here.strip_suffix("/src/command").unwrap_or(&here);
    let named = std::env::var("MARGAY_REPOSITORY").ok();
    if let Some(address) = named.or_else(|| repository(Path::new(sources))) {
        print_instruction(&format!("rustc-env=MARGAY_BUILT_FROM={}", url(&address)));
    }
    print_instruction("rerun-if-env-changed=MARGAY_COMMIT");
    let named = std::env::var("MARGAY_COMMIT").ok();
    if let Some(commit) = named.or_else(|| commit(sources)) {
        print_instruction(&format!("rustc-env=MARGAY_BUILT_AT={commit}"));
    }
}

/// Only a release has its commit built in. Other builds ask their sources later, so that no commit rebuilds them.
fn commit(sources: &str) -> Option<String> {
    if std::env::var("PROFILE").as_deref() != Ok("release") {
        let is_repository = Path::new(sources).join(".git").exists();
        is_repository.then(|| print_instruction(&format!("rustc-env=MARGAY_SOURCES={sources}")));
        return None;
    }
    let sources = Path::new(sources);
    let reflog = sources.join(git(sources, &["rev-parse", "--git-path", "logs/HEAD"])?);
    // Cargo takes a missing file for one that has changed.
    if reflog.exists() {
        print_instruction(&format!("rerun-if-changed={}", reflog.display()));
    }
    git(sources, &["rev-parse", "HEAD"])
}

fn git(sources: &Path, arguments: &[&str]) -> Option<String> {
    // An unpacked archive may lie in somebody else's repository.
    sources.join(".git").exists().then_some(())?;
    let mut git = Command::new("git");
    let output = git.current_dir(sources).args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?.trim().to_owned();
    (output.status.success() && !text.is_empty()).then_some(text)
}

fn print_instruction(instruction: &str) {
    println!("cargo::{instruction}");
}

fn repository(sources: &Path) -> Option<String> {
    sources.join(".git").exists().then_some(())?;
    let origin = git(sources, &["config", "remote.origin.url"]);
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
