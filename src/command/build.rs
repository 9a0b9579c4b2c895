//! The build script. It determines the git repository and the commit that this build comes from, and passes them to the
//! compiler as `MARGAY_BUILT_FROM` and `MARGAY_BUILT_AT`. `margay generate project` needs them. The environment
//! variables `MARGAY_REPOSITORY` and `MARGAY_COMMIT` override the detected values.

use std::path::Path;
use std::process::Command;

fn main() {
    // Without a `rerun-if` instruction, Cargo would rerun this script and rebuild the crate whenever any file of the
    // package changes.
    print_instruction("rerun-if-env-changed=MARGAY_REPOSITORY");
    let manifest_dir = std::env::var("CARGO_MANIFEST_DIR").unwrap_or_default();
    let sources = manifest_dir
        .strip_suffix("/src/command")
        .unwrap_or(&manifest_dir);
    let from_env = std::env::var("MARGAY_REPOSITORY").ok();
    if let Some(address) = from_env.or_else(|| repository(Path::new(sources))) {
        print_instruction(&format!("rustc-env=MARGAY_BUILT_FROM={}", url(&address)));
    }
    print_instruction("rerun-if-env-changed=MARGAY_COMMIT");
    let from_env = std::env::var("MARGAY_COMMIT").ok();
    if let Some(commit) = from_env.or_else(|| commit(sources)) {
        print_instruction(&format!("rustc-env=MARGAY_BUILT_AT={commit}"));
    }
}

/// Returns the commit to embed, if this is a release build.
///
/// For other builds, returns `None`, so that a new commit does not trigger a rebuild. If the sources are a git
/// repository, their path is embedded instead, as `MARGAY_SOURCES`. The program then looks the commit up at run time.
fn commit(sources: &str) -> Option<String> {
    if std::env::var("PROFILE").as_deref() != Ok("release") {
        let is_repository = Path::new(sources).join(".git").exists();
        is_repository.then(|| print_instruction(&format!("rustc-env=MARGAY_SOURCES={sources}")));
        return None;
    }
    let sources = Path::new(sources);
    let reflog = sources.join(git(sources, &["rev-parse", "--git-path", "logs/HEAD"])?);
    // Watch the reflog only if it exists. Cargo treats a missing file as changed, and would rerun this script in every
    // build.
    if reflog.exists() {
        print_instruction(&format!("rerun-if-changed={}", reflog.display()));
    }
    git(sources, &["rev-parse", "HEAD"])
}

/// Runs git in `sources`, and returns its output. Returns `None` if git fails or prints nothing.
fn git(sources: &Path, arguments: &[&str]) -> Option<String> {
    // Require a `.git` in this very directory. An unpacked source archive may be inside an unrelated repository, and
    // git would then describe that repository.
    sources.join(".git").exists().then_some(())?;
    let mut git = Command::new("git");
    let output = git.current_dir(sources).args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?.trim().to_owned();
    (output.status.success() && !text.is_empty()).then_some(text)
}

fn print_instruction(instruction: &str) {
    println!("cargo::{instruction}");
}

/// Returns the address of the repository that the sources were cloned from, or their own path if they have no `origin`.
/// Returns `None` if the sources are no git repository.
fn repository(sources: &Path) -> Option<String> {
    sources.join(".git").exists().then_some(())?;
    let origin = git(sources, &["config", "remote.origin.url"]);
    let origin = origin.unwrap_or_else(|| sources.display().to_string());
    // If Cargo fetched Margay as a git dependency, `origin` is Cargo's local clone in `git/db`. The real URL is then at
    // the end of that clone's `FETCH_HEAD`.
    let origin_path = Path::new(origin.trim().trim_start_matches("file://"));
    if !origin_path
        .parent()
        .is_some_and(|it| it.ends_with("git/db"))
    {
        return Some(origin.trim().to_owned());
    }
    let fetched = std::fs::read_to_string(origin_path.join("FETCH_HEAD")).ok()?;
    Some(fetched.split_whitespace().last()?.to_owned())
}

/// Converts a git address or a local path into a URL that Cargo accepts. Removes the `user:password@` part, so that no
/// secret is embedded in the binary. An SSH address is the exception: it keeps everything before the `@`, which is
/// normally just the user.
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
