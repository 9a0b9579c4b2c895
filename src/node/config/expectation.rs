//! Parses and evaluates the expectations of a tuning profile (a TOML file with the settings for one kind of host).
//!
//! An expectation is a condition on one fact about the host, such as "the kernel is at least 6.1", with a severity and
//! an optional explanation. `margay check host` and `margay check disk` report the expectations that the host does not
//! meet.

use super::fact::{Fact, Form};
use super::file::Entry;
use super::problem::{Problem, Subject};
use super::source::Source;
use margay_engine::codes::Code;
use std::fmt;

/// The expectation for one fact about the host, from a table `[expects.FACT]` of a profile.
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub struct Expectation {
    pub fact: Fact,
    pub condition: Condition,
    pub severity: Severity,
    /// The profile's explanation of why the expectation matters.
    pub why: Option<String>,
}

/// The values of a fact that meet an expectation.
///
/// `AtLeast` and `AtMost` hold their bound twice: as a number for comparisons, and as the profile's text for display.
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum Condition {
    /// The value must be one of these words. The first word is the preferred value.
    Is(Vec<String>),
    AtLeast(u64, String),
    AtMost(u64, String),
}

/// How serious it is if a host does not meet an expectation of its tuning profile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    /// The check fails. For example, a node cannot start, a power failure would lose acknowledged writes, or the
    /// profile is meant for a different kind of host.
    Critical,
    /// A node can run, but an operator should investigate.
    Warning,
    /// A change is worth trying.
    Advice,
    /// The fact is not checked. A profile uses this to cancel an expectation that it has inherited.
    Off,
}

/// The keys that a table `[expects.FACT]` may have.
const KEYS: [&str; 5] = ["is", "at_least", "at_most", "severity", "why"];

impl Expectation {
    /// Builds the expectation for `fact` from `entries`, the keys of its table in one profile file. A profile can
    /// extend another profile. `inherited` is then the other profile's expectation, and supplies the keys that
    /// `entries` omits.
    ///
    /// Returns `None` if the severity is `off`, or if the entries are invalid. Errors are added to `problems`.
    pub(super) fn read(
        fact: Fact,
        entries: &[(Entry, Source)],
        inherited: Option<Self>,
        problems: &mut Vec<Problem>,
    ) -> Option<Self> {
        let (old_condition, mut severity, mut why) = match inherited {
            Some(it) => (Some(it.condition), it.severity, it.why),
            None => (None, Severity::Warning, None),
        };
        let table = format!("expects.{}", fact.name());
        let problems_before = problems.len();
        let mut condition = None;
        for (Entry { key, text, .. }, source) in entries {
            let read = match key.splitn(3, '.').nth(2) {
                None => Err("it must be a table with `is`, `at_least` or `at_most`".to_owned()),
                Some("why") => {
                    why = Some(text.clone()).filter(|it| !it.is_empty());
                    Ok(())
                }
                Some("severity") => Severity::parse(text).map(|it| severity = it),
                Some(name) if !KEYS.contains(&name) => {
                    problems.push(Problem::unknown_key(key, name, &KEYS).source(source.clone()));
                    continue;
                }
                Some(_) if condition.is_some() => Err("a fact has only one condition".to_owned()),
                Some(name) => {
                    Condition::parse(name, fact.form(), text).map(|it| condition = Some(it))
                }
            };
            if let Err(reason) = read {
                problems.push(refused_value(key, source, &reason).value(text));
            }
        }
        if severity == Severity::Off || problems.len() > problems_before {
            return None;
        }
        let Some(condition) = condition.or(old_condition) else {
            let (_, source) = entries.first()?;
            problems.push(refused_value(
                &table,
                source,
                "it needs `is`, `at_least` or `at_most`",
            ));
            return None;
        };
        Some(Self {
            fact,
            condition,
            severity,
            why,
        })
    }

    /// Returns whether `entries`, the keys of a table `[expects.FACT]`, state a condition.
    pub(super) fn has_condition(entries: &[(Entry, Source)]) -> bool {
        let mut names = entries.iter().map(|(it, _)| it.key.splitn(3, '.').nth(2));
        names.any(|it| matches!(it, Some("is" | "at_least" | "at_most")))
    }

    /// Returns whether `value` meets the expectation. Returns `None` if the condition is `AtLeast` or `AtMost`, and
    /// `value` cannot be converted to a number.
    pub fn is_met_by(&self, value: &str) -> Option<bool> {
        let number = || self.fact.form().to_number(value).ok();
        Some(match &self.condition {
            Condition::Is(words) => words.iter().any(|parse_choice| parse_choice == value),
            Condition::AtLeast(bound, _) => number()? >= *bound,
            Condition::AtMost(bound, _) => number()? <= *bound,
        })
    }
}

fn refused_value(key: &str, source: &Source, reason: &str) -> Problem {
    Problem::new(Code::ValueRefused, Subject::Setting(key.to_owned()))
        .source(source.clone())
        .reason(reason)
}

impl Condition {
    /// Parses the value `text` of the key `at_least`, `at_most` or `is`. `form` is the type of the fact's values.
    fn parse(key: &str, form: Form, text: &str) -> Result<Self, String> {
        match key {
            "at_least" => Ok(Self::AtLeast(form.to_number(text)?, text.to_owned())),
            "at_most" => Ok(Self::AtMost(form.to_number(text)?, text.to_owned())),
            _ => {
                let words = text.split('|').map(|it| accepted_word(form, it.trim()));
                words.collect::<Result<_, _>>().map(Self::Is)
            }
        }
    }
}

/// Checks one of the `|`-separated words of an `is` condition against `form`, and returns the word if it is valid.
fn accepted_word(form: Form, text: &str) -> Result<String, String> {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "._-".contains(it);
    match form {
        Form::Choice(words) if words.contains(&text) => Ok(text.to_owned()),
        Form::Choice(words) => Err(format!("it must be one of: {}", words.join(", "))),
        Form::Name if !text.is_empty() && text.chars().all(is_plain) => Ok(text.to_owned()),
        Form::Name => Err("it must be a name, or several with `|` between them".to_owned()),
        Form::Count | Form::Bytes | Form::Version => {
            Err("this fact is a number: use `at_least` or `at_most`".to_owned())
        }
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Is(words) => formatter.write_str(&words.join("|")),
            Self::AtLeast(_, text) => write!(formatter, ">= {text}"),
            Self::AtMost(_, text) => write!(formatter, "<= {text}"),
        }
    }
}

impl Severity {
    /// Returns the name of the severity, as written in profiles and reports.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Critical => "critical",
            Self::Warning => "warning",
            Self::Advice => "advice",
            Self::Off => "off",
        }
    }

    fn parse(text: &str) -> Result<Self, String> {
        let all = [Self::Critical, Self::Warning, Self::Advice, Self::Off];
        let found = all.into_iter().find(|it| it.name() == text);
        found.ok_or_else(|| format!("it must be one of: {}", all.map(Self::name).join(", ")))
    }
}
