//! Error messages with the facts and what to do, and exit codes for scripts.
//!
//! ```text
//! loadgen: the check failed: a hash differs
//!   session   17 of group 3
//!   expected  count 4,711 and hash 5c1e90a2b3c4d5e6
//! ```

use margay_client::ClientError;
use margay_client::error::Conclusion;
use margay_client::operator::OperatorError;
use std::fmt;
use std::io;
use std::path::Path;

/// The exit codes of failures. The numbers never change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Exit {
    /// The command line, or a file that it names, is not valid.
    Usage = 2,
    /// This machine or installation lacks something that the run needs.
    Configuration = 3,
    /// The cluster was not reached in time, or the run was stopped.
    NotReached = 4,
    /// The cluster refused a request.
    Refused = 5,
    /// A request may have been carried out or not.
    OutcomeUnknown = 6,
    /// The check failed, or a result is beyond a limit that the user set.
    ConditionFalse = 10,
    /// The generator was too slow. The report exists, but the generator distorts its latencies.
    Invalid = 11,
}

impl Exit {
    pub(crate) const fn number(self) -> u8 {
        self as u8
    }
}

/// Why a run failed, with the facts. It is printed once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    exit: Exit,
    title: String,
    facts: Vec<(&'static str, String)>,
}

impl Failure {
    /// A failure without facts. [`Self::with`] adds them.
    pub(crate) fn new(exit: Exit, title: impl Into<String>) -> Self {
        Self {
            exit,
            title: title.into(),
            facts: Vec::new(),
        }
    }

    /// An operation on this machine failed.
    pub(crate) fn of_io(what: &str, error: &io::Error) -> Self {
        Self::new(Exit::Configuration, format!("cannot {what}")).with("reason", error)
    }

    /// An operation on a file or a directory failed.
    pub(crate) fn of_path(what: &str, path: &Path, error: &io::Error) -> Self {
        Self::new(Exit::Configuration, format!("cannot {what}"))
            .with("path", path.display())
            .with("reason", error)
    }

    /// A request to the cluster failed.
    pub(crate) fn of_client(what: &str, error: &ClientError) -> Self {
        Self::new(exit(error.conclusion()), format!("cannot {what}")).with("reason", error)
    }

    /// A request of the operators' client failed.
    pub(crate) fn of_operator(what: &str, error: &OperatorError) -> Self {
        Self::new(exit(error.conclusion()), format!("cannot {what}")).with("reason", error)
    }

    /// Adds a fact. Facts are printed in the order in which they were added.
    #[must_use]
    pub(crate) fn with(mut self, key: &'static str, value: impl fmt::Display) -> Self {
        self.facts.push((key, value.to_string()));
        self
    }

    /// Adds what to do.
    #[must_use]
    pub(crate) fn remedy(self, remedy: impl fmt::Display) -> Self {
        self.with("do", remedy)
    }

    /// The first of two results that has failed. If both have, it names the second one, too.
    pub(crate) fn first_of(first: Result<(), Self>, second: Result<(), Self>) -> Result<(), Self> {
        match (first, second) {
            (Err(first), Err(second)) => {
                let mut both = first.with("also", second.title);
                both.facts.extend(second.facts);
                Err(both)
            }
            (first, second) => first.and(second),
        }
    }

    /// The failure in one line.
    pub(crate) fn title(&self) -> &str {
        &self.title
    }

    pub(crate) const fn exit(&self) -> Exit {
        self.exit
    }
}

/// The exit code for what is known about a request.
const fn exit(conclusion: Conclusion) -> Exit {
    match conclusion {
        Conclusion::NotApplied => Exit::NotReached,
        Conclusion::Refused => Exit::Refused,
        Conclusion::Unknown => Exit::OutcomeUnknown,
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "loadgen: {}", self.title)?;
        let width = self.facts.iter().map(|(key, _)| key.len()).max();
        let width = width.unwrap_or_default();
        for (key, value) in &self.facts {
            for (number, line) in value.lines().enumerate() {
                let key = if number == 0 { key } else { "" };
                write!(formatter, "\n  {key:width$}  {line}")?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn facts_stand_in_one_column_below_the_title() {
        let failure = Failure::new(Exit::Refused, "no")
            .with("session", 7)
            .remedy("this\nor that");
        assert_eq!(
            failure.to_string(),
            "loadgen: no\n  session  7\n  do       this\n           or that"
        );
        assert_eq!(failure.exit().number(), 5);
    }

    #[test]
    fn the_exit_code_follows_from_what_is_known_about_the_request() {
        let exit = |error| Failure::of_client("ask", &error).exit();
        assert_eq!(exit(ClientError::TimedOut), Exit::NotReached);
        assert_eq!(exit(ClientError::NoKeyspace("x".into())), Exit::Refused);
        let unknown = ClientError::OutcomeUnknown("silence".into());
        assert_eq!(exit(unknown), Exit::OutcomeUnknown);
    }
}
