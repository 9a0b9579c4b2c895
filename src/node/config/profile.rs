//! Reads tuning profiles. A profile is a TOML file with the settings for one kind of host, and with expectations that
//! such a host should meet. The profiles that come with Margay are embedded in the binary. A profile has these parts:
//!
//! ```text
//!   extends = "nvme"    the profiles that this one inherits from, such as "nvme,wan"; all inherit from `base`
//!   [node]              settings of the node
//!   [expects.FACT]      an expectation for one property of the host, such as `kernel`
//!   [proof]             a benchmark for comparing the profile with the default settings
//! ```
//!
//! `margay check host` and `margay check disk` check the expectations. A starting node only parses them, so that it
//! also runs on a badly tuned host. A profile cannot contain cluster-wide settings.

use super::built_in_profiles;
use super::expectation::{Expectation, Severity};
use super::fact::Fact;
use super::file::Entry;
use super::nearest::nearest;
use super::problem::{Problem, Subject};
use super::profile_chain::{EXTENDS, ProfileChain, split_list};
use super::source::Source;
use margay_engine::codes::Code;
use std::collections::BTreeMap;
use std::path::Path;

/// A tuning profile: the settings and expectations for one kind of host, merged with those of the profiles that it
/// extends.
#[derive(Clone, Debug, Default)]
pub struct Profile {
    /// The profile's name or path, or a list of them, as the user gave it.
    pub name: String,
    /// The settings of the node. A later entry overrides an earlier entry with the same key.
    pub(super) settings: Vec<(Entry, Source)>,
    /// The expectations that the host should meet.
    pub expects: BTreeMap<Fact, Expectation>,
    /// The key `run` of `[proof]`: the command line of a benchmark with the load for which the profile is tuned.
    pub proof_run: Option<String>,
    /// The key `compare` of `[proof]`: which of the benchmark's results to compare, such as `p99`.
    pub proof_compare: Option<String>,
    /// The inherited expectations that were turned off, each with the severity `Off`. An entry is used only while
    /// `expects` lacks its fact.
    cancelled: BTreeMap<Fact, Expectation>,
    files: Vec<String>,
}

impl Profile {
    /// The name of the profile that all others inherit from. It contains no settings, only the expectations that apply
    /// to every host.
    pub const BASE: &str = built_in_profiles::BASE;

    /// The environment variable that names the profile if `--profile` does not.
    pub const VARIABLE: &str = "MARGAY_PROFILE";

    /// Returns the names of the embedded profiles.
    pub fn built_in_names() -> impl Iterator<Item = &'static str> {
        built_in_profiles::names()
    }

    /// Returns the TOML text of the embedded profile `name`, if there is one.
    #[must_use]
    pub fn built_in_text(name: &str) -> Option<&'static str> {
        built_in_profiles::text(name)
    }

    /// Returns whether `name` refers to an existing file, and not to an embedded profile.
    pub fn is_file(name: &str) -> bool {
        Self::built_in_text(name).is_none() && Path::new(name).exists()
    }

    /// Returns the names and paths in the user's list of profiles.
    #[must_use]
    pub fn listed_names(&self) -> Vec<String> {
        split_list(&self.name, None)
    }

    /// Returns the paths of all files that the profile was read from, including those that it extends.
    #[must_use]
    pub fn files(&self) -> &[String] {
        &self.files
    }

    /// Reads profiles and the profiles that they extend. `list` has names of embedded profiles and paths of files,
    /// separated by commas. Errors are added to `problems`. `source` is the location of a mistake in `list` itself.
    pub(super) fn read(list: &str, source: Option<&Source>, problems: &mut Vec<Problem>) -> Self {
        let mut profile = Self {
            name: list.to_owned(),
            ..Self::default()
        };
        for part in ProfileChain::read(list, source, problems) {
            profile.merge_file(part.entries, problems);
            if Self::built_in_text(&part.name).is_none() {
                profile.files.push(part.name);
            }
        }
        profile
    }

    /// Merges the entries of one file into the profile. They override those of the files that were added before.
    fn merge_file(&mut self, entries: Vec<(Entry, Source)>, problems: &mut Vec<Problem>) {
        let mut entries_by_fact: BTreeMap<Fact, Vec<_>> = BTreeMap::new();
        for (entry, source) in entries {
            match entry.key.split_once('.') {
                Some(("node", key)) => {
                    let key = key.to_owned();
                    self.settings.push((Entry { key, ..entry }, source));
                }
                Some(("expects", key)) => {
                    let name = key.split_once('.').map_or(key, |(name, _)| name);
                    match Fact::ALL.iter().find(|fact| fact.name() == name) {
                        Some(fact) => entries_by_fact
                            .entry(*fact)
                            .or_default()
                            .push((entry, source)),
                        None => problems.push(unknown_fact(&entry.key, name).source(source)),
                    }
                }
                Some(("proof", "run")) => self.proof_run = Some(entry.text),
                Some(("proof", "compare")) => self.proof_compare = Some(entry.text),
                Some(("proof", name)) => {
                    let problem = Problem::unknown_key(&entry.key, name, &["run", "compare"]);
                    problems.push(problem.source(source));
                }
                None if entry.key == EXTENDS => {}
                Some(_) | None => problems.push(misplaced_key(&entry.key).source(source)),
            }
        }
        for (fact, entries) in entries_by_fact {
            self.merge_expectation(fact, &entries, problems);
        }
    }

    /// Merges the table `[expects.FACT]` of one file into the profile.
    fn merge_expectation(
        &mut self,
        fact: Fact,
        entries: &[(Entry, Source)],
        problems: &mut Vec<Problem>,
    ) {
        // In the list `a,b`, `a` may cancel an expectation of `base` whose severity `b` changes. `b` is valid by
        // itself, so it must still find the condition of `base`.
        let cancelled = self.cancelled.get(&fact).cloned();
        let cancelled = cancelled.filter(|_| !Expectation::has_condition(entries));
        let inherited = self.expects.remove(&fact).or(cancelled);
        match Expectation::read(fact, entries, inherited.clone(), problems) {
            Some(expectation) => drop(self.expects.insert(fact, expectation)),
            None => {
                let severity = Severity::Off;
                let cancelled = inherited.map(|it| (fact, Expectation { severity, ..it }));
                self.cancelled.extend(cancelled);
            }
        }
    }
}

fn unknown_fact(key: &str, name: &str) -> Problem {
    let names: Vec<&str> = Fact::ALL.iter().map(|fact| fact.name()).collect();
    Problem::unknown_key(key, name, &names)
}

/// Returns the problem for a key that is outside the tables `node`, `expects` and `proof`.
fn misplaced_key(key: &str) -> Problem {
    let table = key.split_once('.').map_or(key, |(table, _)| table);
    let intended = nearest(table, [EXTENDS, "node", "expects", "proof"]).filter(|it| *it != table);
    Problem::new(Code::UnknownSetting, Subject::Setting(key.to_owned()))
        .suggest_or_remedy(intended, "put settings of a profile below [node]")
}

#[cfg(test)]
mod tests {
    use super::super::setting;
    use super::*;

    #[test]
    fn embedded_profiles_are_valid() {
        for name in Profile::built_in_names() {
            let mut problems = Vec::new();
            let profile = Profile::read(name, None, &mut problems);
            assert_eq!(problems, [], "an embedded profile is good");
            assert_eq!(profile.settings.is_empty(), name == Profile::BASE);
            assert_eq!(profile.proof_run.is_none(), name == Profile::BASE);
            assert!(
                profile.expects.values().all(|it| it.why.is_some()),
                "{name}"
            );
            for (entry, _) in profile.settings {
                assert!(setting::find(&entry.key).is_some(), "{}", entry.key);
            }
        }
    }

    #[test]
    fn a_later_profile_wins_only_in_what_it_states() {
        let folder = tempfile::tempdir().unwrap();
        let read = |first: &str, second: &str| {
            let paths = [("a", first), ("b", second)].map(|(name, toml)| {
                std::fs::write(folder.path().join(name), toml).unwrap();
                folder.path().join(name).display().to_string()
            });
            let mut problems = Vec::new();
            let profile = Profile::read(&paths.join(","), None, &mut problems);
            assert_eq!(problems, []);
            let kernel = profile.expects.get(&Fact::Kernel);
            kernel.map(|it| (it.condition.to_string(), it.severity))
        };
        let newer = "expects.kernel = { at_least = '9.9', severity = 'advice' }";
        let (off, warn) = (
            "expects.kernel.severity = 'off'",
            "expects.kernel.severity = 'warning'",
        );
        assert_eq!(
            read(newer, "extends = 'base'"),
            Some((">= 9.9".to_owned(), Severity::Advice))
        );
        assert_eq!(
            read(newer, warn),
            Some((">= 9.9".to_owned(), Severity::Warning))
        );
        assert_eq!(read(off, warn), read("", warn));
        assert_eq!(read(off, "expects.kernel.why = 'other'"), None);
        assert_eq!(read(newer, off), None);
    }

    #[test]
    fn an_unknown_profile_gets_a_suggestion() {
        let mut problems = Vec::new();
        assert_eq!(Profile::read("labtop", None, &mut problems).settings, []);
        let [problem] = &problems[..] else {
            panic!("there is none: {problems:?}");
        };
        assert_eq!(problem.code, Code::UnknownProfile);
        assert_eq!(problem.nearest.as_deref(), Some("laptop"));
    }
}
