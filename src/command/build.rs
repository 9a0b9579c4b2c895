//! Determines the git repository and the commit that this build comes from, for `margay generate project`. The
//! environment variables `MARGAY_REPOSITORY` and `MARGAY_COMMIT` override the detected values.

use std::path::Path;
use std::process::Command;

fn main() {
    // Without a `rerun-if` instruction, Cargo would rerun this script and rebuild the crate whenever any file changes.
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

/// Returns the commit to embed in a release build. Other builds embed the path of their sources instead, and look the
/// commit up at run time, so that a new commit does not trigger a rebuild.
fn commit(sources: &str) -> Option<String> {
    if std::env::var("PROFILE").as_deref() != Ok("release") {
        let is_repository = Path::new(sources).join(".git").exists();
        is_repository.then(|| print_instruction(&format!("rustc-env=MARGAY_SOURCES={sources}")));
        return None;
    }
    let sources = Path::new(sources);
    let reflog = sources.join(git(sources, &["rev-parse", "--git-path", "logs/HEAD"])?);
    // Cargo treats a missing file as changed, and would rerun this script in every build.
    if reflog.exists() {
        print_instruction(&format!("rerun-if-changed={}", reflog.display()));
    }
    git(sources, &["rev-parse", "HEAD"])
}

fn git(sources: &Path, arguments: &[&str]) -> Option<String> {
    // An unpacked source archive may be inside an unrelated repository, which git would then report on.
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
    // For a git dependency, `origin` is Cargo's local clone in `git/db`. The last fetch of that clone names the real
    // URL.
    let copy = Path::new(origin.trim().trim_start_matches("file://"));
    if !copy.parent().is_some_and(|it| it.ends_with("git/db")) {
        return Some(origin.trim().to_owned());
    }
    let fetched = std::fs::read_to_string(copy.join("FETCH_HEAD")).ok()?;
    Some(fetched.split_whitespace().last()?.to_owned())
}

/// Converts a git address or a local path into a URL that Cargo accepts. Except for SSH, it removes the part before the
/// `@`, which may hold a password or token that must not be embedded in the binary.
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
