//! The error type of `loadgen`. A failure has an exit code for scripts, a title, and a list of *facts*: labelled lines
//! that give details or suggest a remedy. This example has two facts:
//!
//! ```text
//! loadgen: the check failed: a session was lost
//!   command  4711 of session 17 in group 3
//!   index    52803
//! ```

use margay_client::ClientError;
use margay_client::error::Conclusion;
use margay_client::operator::OperatorError;
use std::fmt;
use std::io;
use std::path::Path;

/// The exit codes of failures. Scripts rely on the numbers, so they must not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Exit {
    /// The command line, or a file that it names, is not valid.
    Usage = 2,
    /// This host or installation lacks something that the run needs, or a local I/O operation has failed.
    Configuration = 3,
    /// The run could not proceed. For example, the cluster was unreachable or too slow to answer, a node exited, or the
    /// run was stopped.
    NotReached = 4,
    /// The cluster refused a request, or is unfit for the load. For example, it runs the wrong state machine, or its
    /// store is close to its quota.
    Refused = 5,
    /// It is unknown whether the cluster executed a request.
    OutcomeUnknown = 6,
    /// The correctness check failed, or a result violates a limit that the user set.
    ConditionFalse = 10,
    /// The measurement is invalid or inconclusive, for example because the generator was too slow and distorted the
    /// latencies. An invalid measurement is still reported.
    Invalid = 11,
}

impl Exit {
    pub(crate) const fn number(self) -> u8 {
        self as u8
    }
}

/// The reason why a run failed: an exit code, a title and labelled facts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    exit: Exit,
    title: String,
    facts: Vec<(&'static str, String)>,
}

impl Failure {
    /// Creates a failure without facts. [`Self::with`] adds them.
    pub(crate) fn new(exit: Exit, title: impl Into<String>) -> Self {
        Self {
            exit,
            title: title.into(),
            facts: Vec::new(),
        }
    }

    /// Creates the failure "cannot `what`" for a local I/O error.
    pub(crate) fn of_io(what: &str, error: &io::Error) -> Self {
        Self::new(Exit::Configuration, format!("cannot {what}")).with("reason", error)
    }

    /// Creates the failure "cannot `what`" for an I/O error on a file or a directory.
    pub(crate) fn of_path(what: &str, path: &Path, error: &io::Error) -> Self {
        Self::new(Exit::Configuration, format!("cannot {what}"))
            .with("path", path.display())
            .with("reason", error)
    }

    /// Creates the failure "cannot `what`" for a failed client request to the cluster.
    pub(crate) fn of_client(what: &str, error: &ClientError) -> Self {
        Self::new(exit(error.conclusion()), format!("cannot {what}")).with("reason", error)
    }

    /// Creates the failure "cannot `what`" for a failed administrative request to the cluster.
    pub(crate) fn of_operator(what: &str, error: &OperatorError) -> Self {
        Self::new(exit(error.conclusion()), format!("cannot {what}")).with("reason", error)
    }

    /// Adds a fact. Facts are printed in the order in which they were added.
    #[must_use]
    pub(crate) fn with(mut self, key: &'static str, value: impl fmt::Display) -> Self {
        self.facts.push((key, value.to_string()));
        self
    }

    /// Adds a fact with the label `do`, which tells the user how to solve the problem.
    #[must_use]
    pub(crate) fn remedy(self, remedy: impl fmt::Display) -> Self {
        self.with("do", remedy)
    }

    /// Combines two results, and fails if either has failed. If both have, the title and the facts of `second` are
    /// appended to the facts of `first`.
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

    /// Returns the one-line summary of the failure.
    pub(crate) fn title(&self) -> &str {
        &self.title
    }

    pub(crate) const fn exit(&self) -> Exit {
        self.exit
    }
}

/// Returns the exit code for a failed request. `conclusion` says what is known about the request's effect.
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
    fn facts_are_aligned_below_the_title() {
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
