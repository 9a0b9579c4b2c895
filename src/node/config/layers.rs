//! Collects the values of a node's settings from all sources: defaults, a tuning profile (settings for one kind of
//! host), the configuration file, the environment and the command line. A later source overrides an earlier one. Each
//! value is kept with its source, so that an error message can say where the value came from.

use super::Config;
use super::file::{self, Entry};
use super::problem::{Problem, Subject};
use super::profile::Profile;
use super::setting::{self, SETTINGS, Setting};
use super::source::Source;
use margay_engine::codes::Code;
use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::path::Path;

/// The prefix of Margay's environment variables.
const VARIABLE_PREFIX: &str = "MARGAY_";
/// The maximum edit distance at which an unknown `MARGAY_*` variable is reported as a misspelling of a known variable.
///
/// Other unknown variables are ignored. For example, Kubernetes sets `MARGAY_SERVICE_HOST` if a service is named
/// `margay`.
const VARIABLE_TYPO_DISTANCE_MAX: usize = 2;

/// The unparsed values of all settings from all sources, and the problems that were found while reading the sources.
/// Add the sources in ascending order of precedence.
#[derive(Clone, Debug, Default)]
pub struct Layers {
    /// The values for each key, in ascending order of precedence.
    values: BTreeMap<&'static str, Vec<SourcedValue>>,
    problems: Vec<Problem>,
    profile: Option<Profile>,
    /// The environment variable that has named `profile`, if any.
    profile_variable: Option<Source>,
}

/// A setting of a profile that has no effect, because the configuration file has a different value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProfileOverride<'a> {
    /// The profile's value.
    pub profile_value: &'a str,
    /// The location of the profile's value.
    pub profile: &'a Source,
    /// The value in the configuration file, which is in effect.
    pub file_value: &'a str,
    /// The location of the file's value.
    pub file: &'a Source,
}

/// A value from one source.
#[derive(Clone, Debug)]
struct SourcedValue {
    text: String,
    source: Source,
}

impl Layers {
    /// Creates layers that contain only the default values.
    #[must_use]
    pub fn new() -> Self {
        let mut layers = Self::default();
        for setting in SETTINGS {
            if let Some(text) = setting.default {
                layers.put(setting, text.to_owned(), Source::Default);
            }
        }
        layers
    }

    /// Adds the settings of a tuning profile. `name` is the name of a built-in profile, the path of a file, or a list
    /// of them with commas.
    pub fn add_profile(&mut self, name: &str) {
        self.add_profile_from(name, None);
    }

    /// Adds the profile that `value` names, which is the value of [`Profile::VARIABLE`]. An empty value names none.
    pub fn add_profile_variable(&mut self, value: &OsStr) {
        let source = Source::Variable(Profile::VARIABLE.to_owned());
        match value.to_str() {
            Some("") => {}
            Some(name) => self.add_profile_from(name, Some(source)),
            None => {
                let subject = Subject::Profile(value.to_string_lossy().into_owned());
                let problem = Problem::new(Code::ValueRefused, subject);
                self.problems
                    .push(problem.source(source).reason("it is not UTF-8"));
            }
        }
    }

    fn add_profile_from(&mut self, name: &str, variable: Option<Source>) {
        let profile = Profile::read(name, variable.as_ref(), &mut self.problems);
        self.profile_variable = variable;
        for (entry, source) in &profile.settings {
            self.add(&entry.key, entry.text.clone(), source.clone());
        }
        self.profile = Some(profile);
    }

    /// Returns the profile that was added last, if any.
    pub fn profile(&self) -> Option<&Profile> {
        self.profile.as_ref()
    }

    /// Returns the environment variable that has named the profile, or `None` if no variable has.
    #[must_use]
    pub const fn profile_variable(&self) -> Option<&Source> {
        self.profile_variable.as_ref()
    }

    /// Adds the settings of the configuration file at `path`.
    pub fn add_file(&mut self, path: &Path) {
        let name = path.display().to_string();
        let toml = match file::read(path) {
            Ok(toml) => toml,
            Err(error) => return self.problems.push(file::unreadable_file(&name, &error)),
        };
        let source_at = |line| Source::File {
            path: name.clone(),
            line,
        };
        for Entry { key, text, line } in file::entries(&name, &toml, &source_at, &mut self.problems)
        {
            self.add(&key, text, source_at(line));
        }
    }

    /// Adds the settings from environment variables, which are given as pairs of name and value.
    pub fn add_environment(&mut self, variables: impl IntoIterator<Item = (OsString, OsString)>) {
        for (name, value) in variables {
            let Some(name) = name
                .to_str()
                .filter(|name| name.starts_with(VARIABLE_PREFIX))
            else {
                continue;
            };
            let known = SETTINGS.iter().find(|setting| setting.variable() == name);
            let source = Source::Variable(name.to_owned());
            match (known, value.into_string()) {
                (Some(setting), Ok(text)) => self.put(setting, text, source),
                (Some(setting), Err(value)) => {
                    self.problems.push(non_utf8_value(setting, &value, source))
                }
                (None, _) => self.problems.extend(misspelled_variable(name, source)),
            }
        }
    }

    /// Adds the setting from one `--set KEY=VALUE`.
    pub fn add_assignment(&mut self, assignment: &str) {
        let source = Source::Flag("--set".to_owned());
        match assignment.split_once('=') {
            Some((key, text)) => self.add(key.trim(), text.trim().to_owned(), source),
            None => {
                let subject = Subject::Flag(format!("--set {assignment}"));
                let problem = Problem::new(Code::ValueRefused, subject)
                    .source(source)
                    .reason("it has no `=`")
                    .remedy("write --set KEY=VALUE");
                self.problems.push(problem);
            }
        }
    }

    /// Adds a value for the setting `key` from a dedicated command line flag, such as `--data`.
    pub fn add_flag(&mut self, key: &str, text: String, flag: &str) {
        self.add(key, text, Source::Flag(flag.to_owned()));
    }

    /// Returns the effective value of a setting as text, together with its source.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<(&str, &Source)> {
        let sourced = self.values.get(key)?.last()?;
        Some((&sourced.text, &sourced.source))
    }

    /// Detects an environment variable or a flag that overrides the configuration file with a different value for
    /// `key`. Returns the name of the variable or flag, and the location of the overridden value.
    #[must_use]
    pub fn file_override(&self, key: &str) -> Option<(&str, &Source)> {
        let (key, values) = self.values.get_key_value(key)?;
        let (last, earlier) = values.split_last()?;
        let (Source::Variable(name) | Source::Flag(name)) = &last.source else {
            return None;
        };
        let from_file = earlier
            .iter()
            .rfind(|it| matches!(it.source, Source::File { .. }))?;
        (!self.is_same(key, from_file, last)).then_some((name, &from_file.source))
    }

    /// Detects that the effective value of `key` comes from the configuration file, and differs from the profile's.
    #[must_use]
    pub fn profile_override(&self, key: &str) -> Option<ProfileOverride<'_>> {
        let (key, values) = self.values.get_key_value(key)?;
        let from_file = values
            .last()
            .filter(|it| matches!(it.source, Source::File { .. }))?;
        let is_of_profile = |it: &&SourcedValue| matches!(it.source, Source::Profile { .. });
        let from_profile = values.iter().rfind(is_of_profile)?;
        (!self.is_same(key, from_file, from_profile)).then_some(ProfileOverride {
            profile_value: &from_profile.text,
            profile: &from_profile.source,
            file_value: &from_file.text,
            file: &from_file.source,
        })
    }

    /// Returns whether two values of `key` mean the same, as `1GiB` and `1024MiB` do.
    fn is_same(&self, key: &'static str, one: &SourcedValue, other: &SourcedValue) -> bool {
        one.text == other.text
            || self
                .parse_with(key, one)
                .is_some_and(|it| self.parse_with(key, other) == Some(it))
    }

    /// Returns the configuration that results if `key` has `value`, without its unparsed texts. Returns `None` if that
    /// configuration is invalid.
    fn parse_with(&self, key: &'static str, value: &SourcedValue) -> Option<Config> {
        let mut layers = self.clone();
        layers.values.insert(key, vec![value.clone()]);
        let mut config = Config::new(&layers).ok()?;
        config.tuning.clear();
        Some(config)
    }

    /// Returns the problems that were found while reading the sources. Invalid values are found later, by
    /// [`Self::value`].
    pub(super) fn problems(&self) -> Vec<Problem> {
        self.problems.clone()
    }

    /// Parses the values of a setting from all sources, and returns the valid value with the highest precedence.
    ///
    /// Adds a problem if the setting has no value, and one for each invalid value. Overridden values are checked too,
    /// so that an environment variable cannot hide an error in the file.
    pub(super) fn value<T>(
        &self,
        setting: &Setting,
        parse: fn(&Setting, &str) -> Result<T, String>,
        problems: &mut Vec<Problem>,
    ) -> Option<T> {
        let Some(sourced_values) = self.values.get(setting.key) else {
            problems.push(missing_value(setting));
            return None;
        };
        let mut value = None;
        for sourced in sourced_values {
            match parse(setting, &sourced.text) {
                Ok(parsed) => value = Some(parsed),
                Err(reason) => problems.push(
                    Problem::new(Code::ValueRefused, Subject::Setting(setting.key.to_owned()))
                        .value(&sourced.text)
                        .source(sourced.source.clone())
                        .reason(reason),
                ),
            }
        }
        value
    }

    /// Adds a value for the setting named `key`, or records a problem if there is no such setting.
    fn add(&mut self, key: &str, text: String, source: Source) {
        match setting::find(key) {
            Some(setting) => self.put(setting, text, source),
            None => self.problems.push(unknown_setting(key, source)),
        }
    }

    /// Adds a value for a known setting. It overrides the earlier values.
    fn put(&mut self, setting: &Setting, text: String, source: Source) {
        let sourced_values = self.values.entry(setting.key).or_default();
        sourced_values.push(SourcedValue { text, source });
    }
}

/// Returns the problem for an unknown key. A few names are set in some other way, and get advice on that instead of a
/// spelling suggestion.
fn unknown_setting(key: &str, source: Source) -> Problem {
    let keys = SETTINGS.map(|setting| setting.key);
    let problem = Problem::unknown_key(key, key, &keys).source(source);
    let remedy = match key.rsplit('.').next().unwrap_or(key) {
        "profile" => "a profile is named on the command line: --profile NAME, or in MARGAY_PROFILE"
            .to_owned(),
        name @ ("election_timeout" | "dead_after" | "leases") => {
            format!("the cluster stores it, for all nodes: margay config set {name} VALUE")
        }
        _ => return problem,
    };
    Problem {
        nearest: None,
        ..problem.remedy(remedy)
    }
}

fn missing_value(setting: &Setting) -> Problem {
    // `data` is the only setting without a default, and it has a flag of the same name.
    let remedy = format!(
        "set it with --{key}, with {variable} or in the file",
        key = setting.key,
        variable = setting.variable()
    );
    Problem::new(Code::ValueMissing, Subject::Setting(setting.key.to_owned())).remedy(remedy)
}

fn non_utf8_value(setting: &Setting, value: &OsStr, source: Source) -> Problem {
    Problem::new(Code::ValueRefused, Subject::Setting(setting.key.to_owned()))
        .value(&value.to_string_lossy())
        .source(source)
        .reason("it is not UTF-8")
}

/// Returns a problem if the unknown variable `name` looks like a misspelling of one of Margay's variables.
fn misspelled_variable(name: &str, source: Source) -> Option<Problem> {
    let intended = SETTINGS
        .iter()
        .map(|setting| setting.variable())
        .find(|variable| strsim::levenshtein(name, variable) <= VARIABLE_TYPO_DISTANCE_MAX)?;
    let subject = Subject::Setting(name.to_owned());
    let problem = Problem::new(Code::UnknownSetting, subject)
        .source(source)
        .suggest_or_remedy(Some(&intended), "");
    Some(problem)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::ffi::OsStringExt;

    fn variable(name: &str, value: &str) -> [(OsString, OsString); 1] {
        [(name.into(), value.into())]
    }

    #[test]
    fn a_later_source_wins_and_is_remembered() {
        let mut layers = Layers::new();
        assert_eq!(layers.get("log.spares"), Some(("2", &Source::Default)));
        layers.add_environment(variable("MARGAY_LOG_SPARES", "3"));
        layers.add_assignment("log.spares = 4");
        let flag = Source::Flag("--set".to_owned());
        assert_eq!(layers.get("log.spares"), Some(("4", &flag)));
        assert_eq!(layers.problems(), []);
    }

    #[test]
    fn a_misspelled_variable_is_refused_and_an_unrelated_one_ignored() {
        let mut layers = Layers::new();
        layers.add_environment(variable("MARGAY_SERVICE_HOST", "10.0.0.1"));
        assert_eq!(layers.problems(), []);
        layers.add_environment(variable("MARGAY_LISTN", ""));
        let problems = layers.problems();
        assert_eq!(problems[0].nearest.as_deref(), Some("MARGAY_LISTEN"));
    }

    #[test]
    fn a_variable_that_is_not_utf8_is_refused() {
        let mut layers = Layers::new();
        let value = OsString::from_vec(b"/data/\xff".to_vec());
        layers.add_environment([("MARGAY_DATA".into(), value)]);
        assert_eq!(layers.problems()[0].code, Code::ValueRefused);
    }

    #[test]
    fn an_assignment_without_a_value_is_refused() {
        let mut layers = Layers::new();
        layers.add_assignment("listen");
        assert_eq!(layers.problems()[0].code, Code::ValueRefused);
    }
}
