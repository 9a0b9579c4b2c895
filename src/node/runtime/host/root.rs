//! Reads the files of `/proc` and `/sys` below a root. Errors are sentences that name the file.

use crate::runtime::host::placement::parse_core_list;
use std::fs;
use std::io::{self, ErrorKind, Read};
use std::path::PathBuf;

/// How much of a file [`HostRoot::head`] reads.
const HEAD_BYTES: u64 = 128;

/// The folder that has `proc` and `sys`: `/`, except in tests.
#[derive(Debug)]
pub struct HostRoot(pub(crate) PathBuf);

/// The values of a fact, one for each core or device that it is about, or why it is unknown.
pub type Reading = Result<Vec<String>, String>;

impl HostRoot {
    /// That of this machine.
    pub fn real() -> Self {
        Self(PathBuf::from("/"))
    }

    pub(super) fn exists(&self, path: &str) -> bool {
        self.join(path).exists()
    }

    pub(super) fn text(&self, path: &str) -> Result<String, String> {
        let bytes = fs::read(self.join(path)).map_err(|error| read_error(path, &error))?;
        Ok(String::from_utf8_lossy(&bytes).trim().to_owned())
    }

    /// Reads only the first bytes of a file that the kernel would need long to produce in full.
    pub(super) fn head(&self, path: &str) -> Result<String, String> {
        let mut bytes = Vec::new();
        fs::File::open(self.join(path))
            .and_then(|file| file.take(HEAD_BYTES).read_to_end(&mut bytes))
            .map_err(|error| read_error(path, &error))?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }

    pub(super) fn number(&self, path: &str) -> Result<u64, String> {
        self.text(path)?.parse().map_err(|_| format_error(path))
    }

    /// A list such as `0-3,8`, which may be empty.
    pub(super) fn list(&self, path: &str) -> Result<Vec<usize>, String> {
        match self.text(path)?.as_str() {
            "" => Ok(Vec::new()),
            list => parse_core_list(list).ok_or_else(|| format_error(path)),
        }
    }

    /// The words behind `label`, in the first line that begins with it.
    pub(super) fn row(&self, path: &str, label: &str) -> Result<Vec<String>, String> {
        let text = self.text(path)?;
        let row = text.lines().find_map(|line| line.strip_prefix(label));
        let row = row.ok_or_else(|| format!("{path} has no line `{label}`"))?;
        Ok(row.split_whitespace().map(str::to_owned).collect())
    }

    /// The names in a folder, sorted.
    pub(super) fn names(&self, path: &str) -> Result<Vec<String>, String> {
        let mut names = Vec::new();
        for entry in fs::read_dir(self.join(path)).map_err(|error| read_error(path, &error))? {
            let name = entry.map_err(|error| read_error(path, &error))?.file_name();
            names.push(name.to_string_lossy().into_owned());
        }
        names.sort_unstable();
        Ok(names)
    }

    /// The nearest folder that has `name`, from the target of `link` upwards. A partition is inside its disk, and a
    /// device inside the slot that it is plugged into.
    pub(super) fn ancestor_with(&self, link: &str, name: &str) -> Result<String, String> {
        let resolved = |path| fs::canonicalize(self.join(path)).map_err(|it| read_error(path, &it));
        let (top, target) = (resolved("/")?, resolved(link)?);
        let found = target.ancestors().find(|folder| folder.join(name).exists());
        let found = found.and_then(|folder| folder.strip_prefix(&top).ok());
        let found = found.ok_or_else(|| format!("{link} has no {name}"))?;
        Ok(format!("/{}", found.display()))
    }

    fn join(&self, path: &str) -> PathBuf {
        self.0.join(path.trim_start_matches('/'))
    }
}

fn read_error(path: &str, error: &io::Error) -> String {
    if error.kind() == ErrorKind::NotFound {
        return format!("there is no {path}");
    }
    format!("cannot read {path}: {error}")
}

/// Why a file that could be read says nothing.
pub(super) fn format_error(path: &str) -> String {
    format!("{path} has an unexpected form")
}
