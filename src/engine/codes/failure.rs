//! Error messages: what went wrong, the facts, what to do, and the code.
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

/// An error with its code, its facts and what to do. It is printed once, when the command gives up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    code: Code,
    facts: Vec<(&'static str, String)>,
}

/// The key for what to do.
const REMEDY: &str = "do";

/// The key for the command that explains the code.
const MORE: &str = "more";

/// The key for the cause, often the text of another error.
const REASON: &str = "reason";

impl Failure {
    /// An error without facts. [`Self::with`] adds them.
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

    /// Adds what to do. Each remedy is printed on its own line. Write commands as `margay ...`: they are printed with
    /// the name that this program was started with.
    #[must_use]
    pub fn remedy(self, remedy: impl fmt::Display) -> Self {
        self.with(REMEDY, program::commands(&remedy.to_string()))
    }

    /// The title and the reasons on one line, for lists.
    #[must_use]
    pub fn summary(&self) -> String {
        let reasons = self.facts.iter().filter(|(key, _)| *key == REASON);
        let mut summary = self.code.title().to_owned();
        for (_, reason) in reasons {
            summary += &format!(": {}", reason.replace('\n', " "));
        }
        summary
    }

    /// All facts on one line, without what to do.
    #[must_use]
    pub fn facts_line(&self) -> String {
        let known = self.facts();
        let known = known.map(|(key, value)| format!("{key} {}", value.replace('\n', " ")));
        known.collect::<Vec<_>>().join(", ")
    }

    /// The first remedy.
    #[must_use]
    pub fn advice(&self) -> Option<&str> {
        self.remedies().next()
    }

    /// The facts with their names, without what to do.
    pub fn facts(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let facts = self.facts.iter().filter(|(key, _)| *key != REMEDY);
        facts.map(|(key, value)| (*key, value.as_str()))
    }

    /// What to do.
    pub fn remedies(&self) -> impl Iterator<Item = &str> {
        let remedies = self.facts.iter().filter(|(key, _)| *key == REMEDY);
        remedies.map(|(_, remedy)| remedy.as_str())
    }

    /// The code.
    #[must_use]
    pub const fn code(&self) -> Code {
        self.code
    }

    /// The exit code of the process.
    #[must_use]
    pub const fn exit(&self) -> Exit {
        self.code.exit()
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "margay: {} {}", self.code, self.code.title())?;
        let explain = program::commands(&format!("margay explain {}", self.code));
        let more = (MORE, explain.as_str());
        let facts = self.facts.iter().map(|(key, value)| (*key, value.as_str()));
        let rows: Vec<(&str, &str)> = facts.chain([more]).collect();
        let width = rows.iter().map(|(key, _)| key.len()).max();
        let width = width.unwrap_or_default();
        for (key, value) in rows {
            for (number, line) in value.lines().enumerate() {
                let key = if number == 0 { key } else { "" };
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
    fn facts_stand_in_one_column_below_the_title() {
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
