//! Reads the files of `/proc` and `/sys` relative to a root folder, so that tests can supply a fake host. Errors are
//! messages for the user that name the file.

use crate::runtime::host::placement::parse_core_list;
use std::fs;
use std::io::{self, ErrorKind, Read};
use std::path::PathBuf;

/// The number of bytes that [`HostRoot::head`] reads.
const HEAD_BYTES: u64 = 128;

/// The folder that contains `proc` and `sys`. It is `/`, except in tests.
#[derive(Debug)]
pub struct HostRoot(pub(crate) PathBuf);

/// The values of a host property, or the reason why they are unknown. A property can have several values, because it
/// may differ between CPU cores or devices.
pub type Reading = Result<Vec<String>, String>;

impl HostRoot {
    /// Returns the root of the real host, which is `/`.
    pub fn real() -> Self {
        Self(PathBuf::from("/"))
    }

    pub(super) fn exists(&self, path: &str) -> bool {
        self.join(path).exists()
    }

    /// Reads a file as text, without leading and trailing whitespace.
    pub(super) fn text(&self, path: &str) -> Result<String, String> {
        let bytes = fs::read(self.join(path)).map_err(|error| read_error(path, &error))?;
        Ok(String::from_utf8_lossy(&bytes).trim().to_owned())
    }

    /// Reads at most the first `HEAD_BYTES` bytes of a file. Use it for files that the kernel would take a long time to
    /// generate in full.
    pub(super) fn head(&self, path: &str) -> Result<String, String> {
        let mut bytes = Vec::new();
        fs::File::open(self.join(path))
            .and_then(|file| file.take(HEAD_BYTES).read_to_end(&mut bytes))
            .map_err(|error| read_error(path, &error))?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }

    /// Reads a file that contains a single number.
    pub(super) fn number(&self, path: &str) -> Result<u64, String> {
        self.text(path)?.parse().map_err(|_| parse_error(path))
    }

    /// Reads a file with numbers and ranges such as `0-3,8`, and returns each number. An empty file gives an empty
    /// list.
    pub(super) fn list(&self, path: &str) -> Result<Vec<usize>, String> {
        match self.text(path)?.as_str() {
            "" => Ok(Vec::new()),
            list => parse_core_list(list).ok_or_else(|| parse_error(path)),
        }
    }

    /// Finds the first line of a file that begins with `label`, and returns the words after the label.
    pub(super) fn row(&self, path: &str, label: &str) -> Result<Vec<String>, String> {
        let text = self.text(path)?;
        let row = text.lines().find_map(|line| line.strip_prefix(label));
        let row = row.ok_or_else(|| format!("{path} has no line `{label}`"))?;
        Ok(row.split_whitespace().map(str::to_owned).collect())
    }

    /// Returns the sorted names of the entries in a folder.
    pub(super) fn names(&self, path: &str) -> Result<Vec<String>, String> {
        let mut names = Vec::new();
        for entry in fs::read_dir(self.join(path)).map_err(|error| read_error(path, &error))? {
            let name = entry.map_err(|error| read_error(path, &error))?.file_name();
            names.push(name.to_string_lossy().into_owned());
        }
        names.sort_unstable();
        Ok(names)
    }

    /// Resolves the symbolic link `link`, and walks up from its target to the first folder that has an entry `name`.
    /// Returns the path of that folder.
    ///
    /// In sysfs, a partition's folder is inside its disk's folder, and a device's folder is inside that of its bus
    /// slot. So this function can find the disk or the slot.
    pub(super) fn ancestor_with(&self, link: &str, name: &str) -> Result<String, String> {
        let resolved = |path| fs::canonicalize(self.join(path)).map_err(|it| read_error(path, &it));
        let (root_path, target) = (resolved("/")?, resolved(link)?);
        let found = target.ancestors().find(|folder| folder.join(name).exists());
        let found = found.and_then(|folder| folder.strip_prefix(&root_path).ok());
        let found = found.ok_or_else(|| format!("{link} has no {name}"))?;
        Ok(format!("/{}", found.display()))
    }

    /// Returns the location of the absolute path `path` below this root.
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

/// Returns the error message for a file that was read but could not be parsed.
pub(super) fn parse_error(path: &str) -> String {
    format!("{path} has an unexpected form")
}
