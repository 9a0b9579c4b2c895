//! Records where the value of a setting came from, for listings of the settings and for error messages.

use std::fmt;

/// The origin of a setting's value. The variants are in ascending order of precedence.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    /// The built-in default value.
    Default,
    /// A tuning profile.
    Profile {
        /// The profile's name or path.
        name: String,
        /// The line number in the profile, counted from 1.
        line: usize,
    },
    /// The configuration file.
    File {
        /// The file's path, as the user gave it.
        path: String,
        /// The line number in the file, counted from 1.
        line: usize,
    },
    /// An environment variable, by name.
    Variable(String),
    /// A flag on the command line, such as `--set`.
    Flag(String),
}

impl Source {
    /// Returns the file or profile name and the line number, if the source is a file or a profile.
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
