//! Reads the files of `/proc` and `/sys` below a root. Errors are sentences that name the file.

use crate::runtime::host::placement::parse_core_list;
use std::fs;
use std::io::{self, ErrorKind, Read};
use std::path::PathBuf;

/// How much of a file [`Root::beginning`] reads.
const BEGINNING_BYTES: u64 = 128;

/// The folder that has `proc` and `sys`: `/`, except in tests.
#[derive(Debug)]
pub struct Root(pub(crate) PathBuf);

/// The values of a fact, one for each core or device that it is about, or why it is unknown.
pub type Reading = Result<Vec<String>, String>;

impl Root {
    /// That of this machine.
    pub fn real() -> Self {
        Self(PathBuf::from("/"))
    }

    pub(super) fn has(&self, path: &str) -> bool {
        self.below(path).exists()
    }

    pub(super) fn text(&self, path: &str) -> Result<String, String> {
        let bytes = fs::read(self.below(path)).map_err(|error| unread(path, &error))?;
        Ok(String::from_utf8_lossy(&bytes).trim().to_owned())
    }

    /// Reads only the first bytes of a file that the kernel would need long to produce in full.
    pub(super) fn beginning(&self, path: &str) -> Result<String, String> {
        let mut bytes = Vec::new();
        fs::File::open(self.below(path))
            .and_then(|file| file.take(BEGINNING_BYTES).read_to_end(&mut bytes))
            .map_err(|error| unread(path, &error))?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }

    pub(super) fn number(&self, path: &str) -> Result<u64, String> {
        self.text(path)?.parse().map_err(|_| strange(path))
    }

    /// A list such as `0-3,8`, which may be empty.
    pub(super) fn list(&self, path: &str) -> Result<Vec<usize>, String> {
        match self.text(path)?.as_str() {
            "" => Ok(Vec::new()),
            list => parse_core_list(list).ok_or_else(|| strange(path)),
        }
    }

    /// The words behind `title`, in the first line that begins with it.
    pub(super) fn row(&self, path: &str, title: &str) -> Result<Vec<String>, String> {
        let text = self.text(path)?;
        let row = text.lines().find_map(|line| line.strip_prefix(title));
        let row = row.ok_or_else(|| format!("{path} has no line `{title}`"))?;
        Ok(row.split_whitespace().map(str::to_owned).collect())
    }

    /// The names in a folder, sorted.
    pub(super) fn names(&self, path: &str) -> Result<Vec<String>, String> {
        let mut names = Vec::new();
        for entry in fs::read_dir(self.below(path)).map_err(|error| unread(path, &error))? {
            let name = entry.map_err(|error| unread(path, &error))?.file_name();
            names.push(name.to_string_lossy().into_owned());
        }
        names.sort_unstable();
        Ok(names)
    }

    /// The nearest folder that has `name`, from the target of `link` upwards. A partition is inside its disk, and a
    /// device inside the slot that it is plugged into.
    pub(super) fn owner(&self, link: &str, name: &str) -> Result<String, String> {
        let resolved = |path| fs::canonicalize(self.below(path)).map_err(|it| unread(path, &it));
        let (top, target) = (resolved("/")?, resolved(link)?);
        let found = target.ancestors().find(|folder| folder.join(name).exists());
        let found = found.and_then(|folder| folder.strip_prefix(&top).ok());
        let found = found.ok_or_else(|| format!("{link} has no {name}"))?;
        Ok(format!("/{}", found.display()))
    }

    fn below(&self, path: &str) -> PathBuf {
        self.0.join(path.trim_start_matches('/'))
    }
}

fn unread(path: &str, error: &io::Error) -> String {
    if error.kind() == ErrorKind::NotFound {
        return format!("there is no {path}");
    }
    format!("cannot read {path}: {error}")
}

/// Why a file that could be read says nothing.
pub(super) fn strange(path: &str) -> String {
    format!("{path} has an unexpected form")
}
