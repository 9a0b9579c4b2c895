//! Chooses where a generated project gets its Margay dependencies from: a git repository or a local folder.

use clap::Args;
use core::fmt;
use margay_engine::codes::{Code, Failure};
use std::fs;
use std::path::Path;
use std::process::Command;

/// The text in the template's `Cargo.toml` that is replaced by the chosen source.
const PLACEHOLDER: &str = "git = \"https://example.com/margay.git\"";

/// The Margay crates that the template depends on, as `(crate name, subfolder of Margay's source tree)`.
const CRATES: [(&str, &str); 4] = [
    ("margay", ""),
    ("margay-machine", "/src/machine"),
    ("margay-json", "/src/json"),
    ("margay-client", "/src/client"),
];

/// The options that choose the source.
#[derive(Args, Debug)]
pub(super) struct SourceChoice {
    /// Margay's repository [default: the one this binary was built from]
    #[arg(long, value_name = "URL", value_parser = url)]
    git: Option<String>,

    /// Pin this commit or tag [default without --git: the commit of this binary]
    #[arg(long, value_name = "COMMIT", value_parser = parse_toml_safe)]
    rev: Option<String>,

    /// Take Margay from this folder of its sources, instead of a repository
    #[arg(long, value_name = "DIR", value_parser = parse_source_folder, conflicts_with_all = ["git", "rev"])]
    path: Option<String>,
}

/// The source that was chosen.
pub(super) enum Source {
    Repository { url: String, commit: Option<String> },
    Folder(String),
}

impl SourceChoice {
    /// Returns the source that the options select. The default is the repository and commit that this binary was built
    /// from.
    pub(super) fn chosen(&self) -> Result<Source, Failure> {
        if let Some(folder) = &self.path {
            return Ok(Source::Folder(folder.clone()));
        }
        let url = self.git.as_deref().or(option_env!("MARGAY_BUILT_FROM"));
        let url = url.ok_or_else(|| {
            Failure::new(Code::ValueRefused)
                .with("reason", "this binary was not built from a repository")
                .remedy("name Margay's repository with --git URL, or its sources with --path DIR")
        })?;
        // Pin this binary's commit only without `--git`, because another repository may lack that commit.
        let default_commit = || self.git.is_none().then(build_commit).flatten();
        Ok(Source::Repository {
            url: url.to_owned(),
            commit: self.rev.clone().or_else(default_commit),
        })
    }
}

impl Source {
    /// Returns the text of a template file, with the placeholder replaced by this source.
    pub(super) fn fill_placeholder(&self, text: &str) -> String {
        CRATES
            .iter()
            .fold(text.to_owned(), |text, (name, subfolder)| {
                let keys = match self {
                    Self::Repository { url, commit: None } => format!("git = \"{url}\""),
                    Self::Repository {
                        url,
                        commit: Some(commit),
                    } => format!("git = \"{url}\", rev = \"{commit}\""),
                    Self::Folder(folder) => format!("path = \"{folder}{subfolder}\""),
                };
                let line = |keys: &str| format!("{name} = {{ {keys} }}");
                text.replace(&line(PLACEHOLDER), &line(&keys))
            })
    }

    /// Returns the name and contents of `Cargo.lock` if the source is a folder that has one. With that file, Cargo uses
    /// the versions of dependencies that Margay was tested with.
    pub(super) fn lock_file(&self) -> Option<(&'static str, String)> {
        let Self::Folder(folder) = self else {
            return None;
        };
        let text = fs::read_to_string(Path::new(folder).join("Cargo.lock")).ok()?;
        Some(("Cargo.lock", text))
    }
}

impl fmt::Display for Source {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Repository { url, commit } => match commit {
                Some(commit) => write!(formatter, "{url} at {commit}"),
                None => write!(formatter, "{url} at its newest commit; --rev pins one"),
            },
            Self::Folder(folder) => formatter.write_str(folder),
        }
    }
}

/// Returns the commit that this binary was built from, if it is known. A release build has the commit embedded. Other
/// builds approximate it by the current `HEAD` of the source tree that was built.
fn build_commit() -> Option<String> {
    option_env!("MARGAY_BUILT_AT")
        .map(str::to_owned)
        .or_else(|| {
            let arguments = ["-C", option_env!("MARGAY_SOURCES")?, "rev-parse", "HEAD"];
            let output = Command::new("git").args(arguments).output().ok()?;
            let commit = String::from_utf8(output.stdout).ok()?;
            output.status.success().then(|| commit.trim().to_owned())
        })
}

/// Accepts text that can appear between double quotes in `Cargo.toml` without escaping.
fn parse_toml_safe(text: &str) -> Result<String, String> {
    match text.is_empty() || text.contains(|it: char| it.is_control() || "\"\\".contains(it)) {
        true => Err("it must not be empty, or have quotes, backslashes or line breaks".to_owned()),
        false => Ok(text.to_owned()),
    }
}

/// Validates the URL that `--git` names.
fn url(text: &str) -> Result<String, String> {
    let url = parse_toml_safe(text).ok().filter(|it| it.contains("://"));
    let advice = "write a URL, such as https://HOST/PATH, ssh://git@HOST/PATH or file:///PATH";
    url.ok_or_else(|| advice.to_owned())
}

/// Checks that a folder has Margay's sources, and returns its absolute path. A relative path would not work, because
/// Cargo would resolve it from the folder of the generated project.
fn parse_source_folder(text: &str) -> Result<String, String> {
    let folder = fs::canonicalize(text).map_err(|error| error.to_string())?;
    let folder = parse_toml_safe(&folder.to_string_lossy())?;
    let has_manifest = |subfolder| Path::new(&format!("{folder}{subfolder}/Cargo.toml")).is_file();
    match CRATES.iter().all(|(_, subfolder)| has_manifest(subfolder)) {
        true => Ok(folder),
        false => Err("name the top folder of Margay's sources".to_owned()),
    }
}
