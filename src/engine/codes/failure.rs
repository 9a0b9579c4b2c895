//! Defines the error message of a failed command. A message has up to four parts: a code with its title, *facts*
//! (key-value pairs that describe the failure), *remedies* (the `do` lines), and the command that explains the code
//! (the `more` line).
//!
//! ```text
//! margay: M114 the data directory belongs to another cluster
//!   directory  data/n2 (cluster 9f3c-11d0)
//!   expected   cluster 41aa-0c2e, as told by 127.0.0.1:7400
//!   do         start this node with its own cluster's addresses, or give it an empty directory
//!   more       margay explain M114
//! ```

use super::{Code, Exit, program};
use std::error::Error;
use std::fmt;

/// An error for the user, with a message code, facts (key-value pairs) and remedies. `Display` formats the whole
/// message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    code: Code,
    facts: Vec<(&'static str, String)>,
}

/// The key of a remedy. Remedies are stored in `Failure::facts` with this key, and are printed like facts.
const REMEDY: &str = "do";

/// The key for the command that explains the code.
const MORE: &str = "more";

/// The key for the cause, often the text of another error.
const REASON: &str = "reason";

impl Failure {
    /// Creates an error without facts. [`Self::with`] adds them.
    #[must_use]
    pub const fn new(code: Code) -> Self {
        Self {
            code,
            facts: Vec::new(),
        }
    }

    /// Adds a fact. Facts are printed in the order in which they were added.
    #[must_use]
    pub fn with(mut self, key: &'static str, value: impl fmt::Display) -> Self {
        self.facts.push((key, value.to_string()));
        self
    }

    /// Adds a remedy, which tells the user what to do. Each remedy is printed on its own line.
    ///
    /// Write commands as `margay ...`. They are printed with the name that this program was started with.
    #[must_use]
    pub fn remedy(self, remedy: impl fmt::Display) -> Self {
        self.with(REMEDY, program::rename_commands(&remedy.to_string()))
    }

    /// Replaces the code, and keeps the facts and the remedies.
    #[must_use]
    pub fn with_code(self, code: Code) -> Self {
        Self { code, ..self }
    }

    /// Removes the facts with this key.
    #[must_use]
    pub fn without(mut self, key: &str) -> Self {
        self.facts.retain(|(it, _)| *it != key);
        self
    }

    /// Returns a one-line summary for use in lists: the title of the code, followed by each fact whose key is `reason`.
    #[must_use]
    pub fn summary(&self) -> String {
        let reasons = self.facts.iter().filter(|(key, _)| *key == REASON);
        let mut summary = self.code.title().to_owned();
        for (_, reason) in reasons {
            summary += &format!(": {}", reason.replace('\n', " "));
        }
        summary
    }

    /// Returns all facts on one line, without the remedies.
    #[must_use]
    pub fn facts_line(&self) -> String {
        let pairs = self.facts();
        let pairs = pairs.map(|(key, value)| format!("{key} {}", value.replace('\n', " ")));
        pairs.collect::<Vec<_>>().join(", ")
    }

    /// Returns the first remedy, if there is any.
    #[must_use]
    pub fn first_remedy(&self) -> Option<&str> {
        self.remedies().next()
    }

    /// Returns the facts as key-value pairs, without the remedies.
    pub fn facts(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let facts = self.facts.iter().filter(|(key, _)| *key != REMEDY);
        facts.map(|(key, value)| (*key, value.as_str()))
    }

    /// Returns the remedies, in the order in which they were added.
    pub fn remedies(&self) -> impl Iterator<Item = &str> {
        let remedies = self.facts.iter().filter(|(key, _)| *key == REMEDY);
        remedies.map(|(_, remedy)| remedy.as_str())
    }

    /// Returns the message code of this error.
    #[must_use]
    pub const fn code(&self) -> Code {
        self.code
    }

    /// Returns the exit code with which the process ends after this error.
    #[must_use]
    pub const fn exit(&self) -> Exit {
        self.code.exit()
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "margay: {} {}", self.code, self.code.title())?;
        let explain = program::rename_commands(&format!("margay explain {}", self.code));
        let more = (MORE, explain.as_str());
        let facts = self.facts.iter().map(|(key, value)| (*key, value.as_str()));
        let rows: Vec<(&str, &str)> = facts.chain([more]).collect();
        let width = rows.iter().map(|(key, _)| key.len()).max();
        let width = width.unwrap_or_default();
        for (key, value) in rows {
            for (line_index, line) in value.lines().enumerate() {
                let key = if line_index == 0 { key } else { "" };
                write!(formatter, "\n  {key:width$}  {line}")?;
            }
        }
        Ok(())
    }
}

impl Error for Failure {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn facts_are_aligned_below_the_title() {
        let failure = Failure::new(Code::OtherCluster)
            .with("directory", "data/n2")
            .remedy("give it\nan empty one");
        assert_eq!(
            failure.to_string(),
            "margay: M114 the data directory belongs to another cluster\n  \
             directory  data/n2\n  \
             do         give it\n             \
             an empty one\n  \
             more       margay explain M114"
        );
        assert_eq!(failure.exit().number(), 20);
    }
}
