//! Problems with settings, each with its place and the name or value that was probably meant.
//!
//! All problems are reported at once, in the order of their places, so that a file can be corrected in one go.

use super::nearest::nearest;
use super::source::Source;
use margay_engine::codes::{Code, Failure};
use std::fmt::Display;

/// What a problem is about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Subject {
    /// The name of a setting, as given.
    Setting(String),
    /// The path of a file.
    File(String),
    /// The name of a profile, as given.
    Profile(String),
    /// A flag with its value, as typed.
    Flag(String),
}

/// One problem.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// The code that explains it.
    pub code: Code,
    /// What it is about.
    pub subject: Subject,
    /// The value that was refused, if the problem is a value.
    pub value: Option<String>,
    /// The place of the value; `None` if a value is missing.
    pub source: Option<Source>,
    /// What is wrong, if the code alone does not say it.
    pub reason: Option<String>,
    /// The name that was probably meant.
    pub nearest: Option<String>,
    /// What to do, if there is no similar name.
    pub remedy: Option<String>,
}

/// All problems; at least one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problems(Vec<Problem>);

impl Subject {
    /// The kind of subject, which is printed before its name.
    #[must_use]
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Setting(_) => "setting",
            Self::File(_) => "file",
            Self::Profile(_) => "profile",
            Self::Flag(_) => "flag",
        }
    }

    /// The name of the subject.
    #[must_use]
    pub fn name(&self) -> &str {
        match self {
            Self::Setting(name) | Self::File(name) | Self::Profile(name) | Self::Flag(name) => name,
        }
    }
}

impl Problem {
    /// A problem with its code and subject. Other methods add the rest.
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

    /// A key of which `part` is none of `names`.
    pub(super) fn unknown_key(key: &str, part: &str, names: &[&str]) -> Self {
        let remedy = format!("it is one of: {}", names.join(", "));
        Self::new(Code::UnknownSetting, Subject::Setting(key.to_owned()))
            .nearest_or(nearest(part, names.iter().copied()), remedy)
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

    /// Adds the most similar name, or else what to do.
    pub(super) fn nearest_or(self, nearest: Option<&str>, remedy: impl Display) -> Self {
        match nearest {
            Some(nearest) => Self {
                nearest: Some(nearest.to_owned()),
                ..self
            },
            None => self.remedy(remedy),
        }
    }

    /// What to do about it.
    #[must_use]
    pub fn advice(&self) -> Option<String> {
        match &self.nearest {
            Some(nearest) => Some(format!("did you mean `{nearest}`?")),
            None => self.remedy.clone(),
        }
    }
}

impl Problems {
    /// All of `found` in the order of their places; `None` if there are none.
    pub(super) fn sorted(mut found: Vec<Problem>) -> Option<Self> {
        // A missing value has no place and comes last.
        found.sort_by(|left, right| {
            let sort_key = |problem: &Problem| (problem.source.is_none(), problem.source.clone());
            sort_key(left).cmp(&sort_key(right))
        });
        (!found.is_empty()).then_some(Self(found))
    }

    /// The problems other than missing values.
    #[must_use]
    pub fn without_missing(mut self) -> Option<Self> {
        self.0.retain(|problem| problem.code != Code::ValueMissing);
        (!self.0.is_empty()).then_some(self)
    }

    /// Every problem, in order.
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

/// The first problem and the number of others, for commands other than `check config`.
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
    fn problems_stand_in_the_order_of_their_places_and_what_is_missing_comes_last() {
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
        let alone = Problems::sorted(vec![missing]).expect("there is one");
        assert_eq!(alone.without_missing(), None);
    }

    #[test]
    fn a_failure_tells_the_first_problem_and_counts_the_others() {
        let two = Problems::sorted(vec![unknown(2), unknown(1)]).expect("there are some");
        let text = Failure::from(two).to_string();
        assert!(text.contains("k1") && !text.contains("k2"), "{text}");
        assert!(
            text.contains("1 more") && text.contains("check config"),
            "{text}"
        );
        let one = Problems::sorted(vec![unknown(2)]).expect("there is one");
        let text = Failure::from(one).to_string();
        assert!(!text.contains("more of"), "{text}");
    }
}
