//! Describes the errors in a node's settings, which are called *problems*. A problem usually has a location, and may
//! suggest the name that was probably meant.
//!
//! All problems are collected and sorted by location. `margay check config` lists them all, so that a file can be
//! corrected in one pass.

use super::nearest::nearest;
use super::source::Source;
use margay_engine::codes::{Code, Failure};
use std::fmt::Display;

/// The setting, file, profile or flag that a problem concerns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Subject {
    /// A setting, by the name that the user wrote.
    Setting(String),
    /// A file, by its path.
    File(String),
    /// A tuning profile, by the name that the user wrote.
    Profile(String),
    /// A command line flag with its value, as typed.
    Flag(String),
}

/// One error in a node's settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// The kind of problem, as one of Margay's documented message codes.
    pub code: Code,
    /// The setting, file, profile or flag that the problem concerns.
    pub subject: Subject,
    /// The rejected value, if the problem is an invalid value.
    pub value: Option<String>,
    /// The location of the problem, such as a line of a file or a flag. `None` if there is none, as for a missing
    /// value.
    pub source: Option<Source>,
    /// What is wrong, if the code alone does not explain it.
    pub reason: Option<String>,
    /// A valid name that is similar to an unknown name, and was probably meant.
    pub nearest: Option<String>,
    /// Advice on how to fix the problem. It is shown if `nearest` is `None`.
    pub remedy: Option<String>,
}

/// A non-empty list of errors in a node's settings, sorted by location.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problems(Vec<Problem>);

impl Subject {
    /// Returns the kind of the subject, such as `setting` or `file`. Messages print it before the subject's name.
    #[must_use]
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Setting(_) => "setting",
            Self::File(_) => "file",
            Self::Profile(_) => "profile",
            Self::Flag(_) => "flag",
        }
    }

    /// Returns the name of the subject.
    #[must_use]
    pub fn name(&self) -> &str {
        match self {
            Self::Setting(name) | Self::File(name) | Self::Profile(name) | Self::Flag(name) => name,
        }
    }
}

impl Problem {
    /// Creates a problem that has only a code and a subject. The builder methods below add details.
    pub(super) const fn new(code: Code, subject: Subject) -> Self {
        Self {
            code,
            subject,
            value: None,
            source: None,
            reason: None,
            nearest: None,
            remedy: None,
        }
    }

    /// Creates the problem for an unknown `key`. `part` is the unknown part of the key, or all of it. `names` lists
    /// what would be valid in its place.
    pub(super) fn unknown_key(key: &str, part: &str, names: &[&str]) -> Self {
        let remedy = format!("it is one of: {}", names.join(", "));
        Self::new(Code::UnknownSetting, Subject::Setting(key.to_owned()))
            .suggest_or_remedy(nearest(part, names.iter().copied()), remedy)
    }

    pub(super) fn value(mut self, value: &str) -> Self {
        self.value = Some(value.to_owned());
        self
    }

    pub(super) fn source(mut self, source: Source) -> Self {
        self.source = Some(source);
        self
    }

    pub(super) fn reason(mut self, reason: impl Display) -> Self {
        self.reason = Some(reason.to_string());
        self
    }

    pub(super) fn remedy(mut self, remedy: impl Display) -> Self {
        self.remedy = Some(remedy.to_string());
        self
    }

    /// Adds `nearest` as the suggested name, or adds `remedy` if there is no suggestion.
    pub(super) fn suggest_or_remedy(self, nearest: Option<&str>, remedy: impl Display) -> Self {
        match nearest {
            Some(nearest) => Self {
                nearest: Some(nearest.to_owned()),
                ..self
            },
            None => self.remedy(remedy),
        }
    }

    /// Returns advice on how to fix the problem: the suggested name if there is one, and otherwise the remedy.
    #[must_use]
    pub fn advice(&self) -> Option<String> {
        match &self.nearest {
            Some(nearest) => Some(format!("did you mean `{nearest}`?")),
            None => self.remedy.clone(),
        }
    }
}

impl Problems {
    /// Sorts the problems by location. Returns `None` if there are no problems.
    pub(super) fn sorted(mut found: Vec<Problem>) -> Option<Self> {
        // Problems without a location, such as missing values, come last.
        found.sort_by(|left, right| {
            let sort_key = |problem: &Problem| (problem.source.is_none(), problem.source.clone());
            sort_key(left).cmp(&sort_key(right))
        });
        (!found.is_empty()).then_some(Self(found))
    }

    /// Removes the problems about missing values. Returns `None` if no problem remains.
    #[must_use]
    pub fn without_missing(mut self) -> Option<Self> {
        self.0.retain(|problem| problem.code != Code::ValueMissing);
        (!self.0.is_empty()).then_some(self)
    }

    /// Returns all problems, sorted by location.
    #[must_use]
    pub fn all(&self) -> &[Problem] {
        &self.0
    }
}

impl From<&Problem> for Failure {
    fn from(problem: &Problem) -> Self {
        let subject = &problem.subject;
        let mut failure = Self::new(problem.code).with(subject.kind(), subject.name());
        if let Some(value) = &problem.value {
            failure = failure.with("value", value);
        }
        if let Some(source) = &problem.source {
            failure = failure.with("source", source);
        }
        if let Some(reason) = &problem.reason {
            failure = failure.with("reason", reason);
        }
        match problem.advice() {
            Some(advice) => failure.remedy(advice),
            None => failure,
        }
    }
}

/// Converts the list to a single error, which has the first problem and the number of further problems.
impl From<Problems> for Failure {
    fn from(problems: Problems) -> Self {
        let (first, rest) = problems
            .0
            .split_first()
            .expect("at least one thing is wrong");
        let failure = Self::from(first);
        match rest.len() {
            0 => failure,
            more => failure
                .with(
                    "also",
                    format!(
                        "{more} more {} with the settings",
                        if more == 1 { "problem" } else { "problems" }
                    ),
                )
                .remedy("margay check config   lists all of them, with the same options"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unknown(line: usize) -> Problem {
        let path = "m.toml".to_owned();
        Problem::new(Code::UnknownSetting, Subject::Setting(format!("k{line}")))
            .source(Source::File { path, line })
    }

    #[test]
    fn problems_are_sorted_by_location_with_missing_values_last() {
        let missing = Problem::new(Code::ValueMissing, Subject::Setting("data".to_owned()));
        let flag = unknown(1).source(Source::Flag("--set".to_owned()));
        let found = vec![missing.clone(), flag.clone(), unknown(10), unknown(9)];
        let problems = Problems::sorted(found).expect("there are some");
        let sorted: Vec<&Problem> = problems.all().iter().collect();
        assert_eq!(sorted, [&unknown(9), &unknown(10), &flag, &missing]);
        assert_eq!(Problems::sorted(Vec::new()), None);
        let rest = problems
            .without_missing()
            .expect("three do not only lack a value");
        assert_eq!(rest.all().len(), 3);
        let only_missing = Problems::sorted(vec![missing]).expect("there is one");
        assert_eq!(only_missing.without_missing(), None);
    }

    #[test]
    fn a_failure_reports_the_first_problem_and_counts_the_others() {
        let two = Problems::sorted(vec![unknown(2), unknown(1)]).expect("there are some");
        let text = Failure::from(two).to_string();
        assert!(text.contains("k1") && !text.contains("k2"), "{text}");
        assert!(
            text.contains("1 more") && text.contains("check config"),
            "{text}"
        );
        let one = Problems::sorted(vec![unknown(2)]).expect("there is one");
        let text = Failure::from(one).to_string();
        assert!(!text.contains("more problem"), "{text}");
    }
}
