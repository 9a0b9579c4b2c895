//! Determines the version and the git commit of this binary, for `--version`.

use std::path::Path;
use std::sync::OnceLock;

/// The folder below Cargo's home in which `cargo install --git` keeps sources, each in `<repository>/<commit>`.
const CHECKOUTS: &str = "git/checkouts";
/// A placeholder that `git archive` replaces with the commit.
const ARCHIVE_COMMIT: &str = "$Format:%h$";

/// Returns the version and, if it is known, the commit, as in `0.1.0 (4be1c02)`.
///
/// The commit comes from the first of these sources that is available. None of them needs the git history.
///
/// * The environment variable `MARGAY_COMMIT` at build time.
/// * `ARCHIVE_COMMIT`, if the sources come from `git archive`.
/// * The path of the sources, if `cargo install --git` has checked them out.
pub(crate) fn version() -> &'static str {
    static VERSION: OnceLock<String> = OnceLock::new();
    let version = margay_node::VERSION;
    let archived = Some(ARCHIVE_COMMIT).filter(|commit| !commit.starts_with('$'));
    let commit = option_env!("MARGAY_COMMIT").or(archived);
    let commit = commit.or_else(|| commit_from_checkout(Path::new(env!("CARGO_MANIFEST_DIR"))));
    VERSION.get_or_init(|| match commit {
        Some(commit) => format!("{version} ({commit})"),
        None => version.to_owned(),
    })
}

/// Extracts the commit from the path of this crate, which ends in `<commit>/src/command` in a checkout by Cargo.
/// Returns `None` if the sources are not in such a checkout.
fn commit_from_checkout(sources: &Path) -> Option<&str> {
    let sources = sources.parent()?.parent()?;
    let checkouts = sources.parent()?.parent()?;
    let commit = sources.file_name()?.to_str()?;
    checkouts.ends_with(CHECKOUTS).then_some(commit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_commit_is_read_only_from_a_cargo_checkout_path() {
        let commit = |folder| commit_from_checkout(Path::new(folder));
        let checkout = "/home/me/.cargo/git/checkouts/margay-c774d914f8a7c956/4be1c02/src/command";
        assert_eq!(commit(checkout), Some("4be1c02"));
        assert_eq!(commit("/home/me/git/margay/src/command"), None);
        assert_eq!(commit("/"), None);
    }
}
