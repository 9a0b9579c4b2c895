//! Where a value comes from, for tables and error messages.

use std::fmt;

/// The source of a value. A later variant overrides an earlier one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    /// The default.
    Default,
    /// A profile, by name or path.
    Profile {
        /// The name or path, as given.
        name: String,
        /// The line in the profile, from 1.
        line: usize,
    },
    /// The configuration file.
    File {
        /// The path, as given.
        path: String,
        /// The line in the file, from 1.
        line: usize,
    },
    /// An environment variable, by name.
    Variable(String),
    /// A flag on the command line, such as `--set`.
    Flag(String),
}

impl Source {
    /// File and line, if the source is a file or a profile.
    #[must_use]
    pub fn line(&self) -> Option<(&str, usize)> {
        match self {
            Self::Profile { name, line } => Some((name, *line)),
            Self::File { path, line } => Some((path, *line)),
            Self::Default | Self::Variable(_) | Self::Flag(_) => None,
        }
    }
}

impl fmt::Display for Source {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Default => formatter.write_str("default"),
            Self::Profile { name, line } => write!(formatter, "profile {name}:{line}"),
            Self::File { path, line } => write!(formatter, "file {path}:{line}"),
            Self::Variable(name) => write!(formatter, "env {name}"),
            Self::Flag(flag) => write!(formatter, "flag {flag}"),
        }
    }
}
