//! `margay generate project`: creates a new Rust project by copying `tests/template`, and gives it the name that the
//! user chose.

use super::source::SourceChoice;
use crate::terminal::shell_word;
use clap::Args;
use margay_engine::codes::{Code, Failure};
use std::fs;
use std::path::PathBuf;

/// Embeds files of the template, as an array of `(path, contents)`.
macro_rules! files {
    ($($path:literal),*) => {
        [$(($path, include_str!(concat!("../../../../tests/template/", $path)))),*]
    };
}

const FILES: [(&str, &str); 8] = files![
    ".cargo/config.toml",
    ".gitignore",
    "Cargo.toml",
    "src/lib.rs",
    "src/main.rs",
    "src/bin/visit.rs",
    "src/bin/visit-async.rs",
    "tests/application.rs"
];

/// The names that a project cannot have, separated by spaces. The template already uses the first few for its
/// dependencies, binaries and test. Rust or Cargo reserve the rest.
const RESERVED_NAMES: &str = "margay margay_client margay_json margay_machine schemars serde tokio visit visit_async \
    application std core alloc test build deps examples incremental abstract as async await become box break const \
    continue crate do dyn else enum extern false final fn for gen if impl in let loop macro match mod move mut \
    override priv pub ref return self static struct super trait true try type typeof unsafe unsized use virtual \
    where while yield";

/// Write a Rust project with a machine, its server, two clients and their tests
#[derive(Args, Debug)]
pub(super) struct Project {
    /// Name of the project and of its server
    #[arg(value_parser = name)]
    name: String,

    /// Write into this folder [default: NAME]
    #[arg(long, value_name = "DIR")]
    to: Option<PathBuf>,

    #[command(flatten)]
    source: SourceChoice,
}

impl Project {
    /// Writes the project's files, and returns instructions for the next steps.
    pub(super) fn write_project(&self) -> Result<String, Failure> {
        let source = self.source.chosen()?;
        let folder = self.to.clone().unwrap_or_else(|| self.name.clone().into());
        if fs::read_dir(&folder).is_ok_and(|mut files| files.next().is_some()) {
            return Err(Failure::new(Code::DirectoryNotEmpty)
                .with("directory", folder.display())
                .remedy("take another name, or another folder with --to"));
        }
        let files = FILES
            .map(|(path, text)| (path, source.fill_placeholder(&self.with_project_name(text))));
        for (path, text) in files.into_iter().chain(source.lock_file()) {
            let path = folder.join(path);
            let written = fs::create_dir_all(path.parent().unwrap_or(&folder));
            written
                .and_then(|()| fs::write(&path, text))
                .map_err(|error| {
                    Failure::new(Code::ResultLost)
                        .with("file", path.display())
                        .with("reason", error)
                        .remedy("name a folder that this user may write to, with --to")
                })?;
        }
        let folder = shell_word::quoted(&folder.to_string_lossy());
        Ok(format!(
            "wrote {folder}, with Margay from {source}\nIts machine is in src/lib.rs. Next:\n  \
             cd {folder}\n  cargo test\n  cargo run -- dev"
        ))
    }

    /// Returns the text of a template file, with the package and its server binary renamed from `visits` to the
    /// project's name. The template's state machine is also called `visits`, but is not renamed.
    fn with_project_name(&self, text: &str) -> String {
        let name = &self.name;
        text.replace("= \"visits\"", &format!("= \"{name}\""))
            .replace("visits::", &format!("{}::", name.replace('-', "_")))
            .replace("EXE_visits", &format!("EXE_{name}"))
    }
}

/// Validates a project name from the command line.
fn name(text: &str) -> Result<String, String> {
    let is_allowed = |it: char| it.is_ascii_lowercase() || it.is_ascii_digit() || "-_".contains(it);
    if !text.starts_with(|it: char| it.is_ascii_lowercase()) || !text.chars().all(is_allowed) {
        return Err("begin with one of a-z, and go on with a-z 0-9 - _".to_owned());
    }
    match RESERVED_NAMES
        .split(' ')
        .any(|it| it == text.replace('-', "_"))
    {
        true => Err("Rust or the project already has a use for this name".to_owned()),
        false => Ok(text.to_owned()),
    }
}
