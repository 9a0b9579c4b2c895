//! Profiles: settings for a kind of machine, and what they expect of it. The binary has those that come with Margay.
//!
//! ```text
//!   extends = "nvme"    the profile that this one changes; all begin with `base`
//!   [node]              settings
//!   [expects.FACT]      what `margay check host` and `margay check disk` look for
//!   [proof]             the load under which to compare the profile with the defaults
//! ```
//!
//! A start reads the whole profile, but uses only the settings: a host that is badly tuned must still serve.
//!
//! Not done: profiles cannot set anything for the whole cluster.

use super::expectation::Expectation;
use super::fact::Fact;
use super::file::{self, Entry};
use super::nearest::nearest;
use super::problem::{Problem, Subject};
use super::source::Source;
use margay_engine::codes::Code;
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// Name and text of each profile in the binary.
const PROFILES: [(&str, &str); 10] = [
    (
        Profile::BASE,
        include_str!("../../../tuning/profiles/base.toml"),
    ),
    (
        "laptop",
        include_str!("../../../tuning/profiles/laptop.toml"),
    ),
    ("vm", include_str!("../../../tuning/profiles/vm.toml")),
    ("cloud", include_str!("../../../tuning/profiles/cloud.toml")),
    ("nvme", include_str!("../../../tuning/profiles/nvme.toml")),
    (
        "nvme-consumer",
        include_str!("../../../tuning/profiles/nvme-consumer.toml"),
    ),
    (
        "low-latency",
        include_str!("../../../tuning/profiles/low-latency.toml"),
    ),
    (
        "throughput",
        include_str!("../../../tuning/profiles/throughput.toml"),
    ),
    ("dense", include_str!("../../../tuning/profiles/dense.toml")),
    ("wan", include_str!("../../../tuning/profiles/wan.toml")),
];

/// The key that names another profile.
const EXTENDS: &str = "extends";

/// A profile, merged with all that it extends.
#[derive(Clone, Debug, Default)]
pub struct Profile {
    /// The name or path, as given.
    pub name: String,
    /// Settings; a later one overrides an earlier one.
    pub(super) settings: Vec<(Entry, Source)>,
    /// What the host should be like.
    pub expects: BTreeMap<Fact, Expectation>,
    /// The command line of the load that the profile is made for.
    pub proof_run: Option<String>,
    /// The figures of that run to compare.
    pub proof_compare: Option<String>,
}

impl Profile {
    /// The profile with what every node needs. It has no settings.
    pub const BASE: &str = "base";

    /// Does the name stand for a file, and not for a profile in the binary?
    pub fn is_file(name: &str) -> bool {
        embedded(name).is_none() && Path::new(name).exists()
    }

    /// Reads a profile, given by name or as the path of a file. Adds what is wrong with it to `problems`.
    pub(super) fn read(name: &str, problems: &mut Vec<Problem>) -> Self {
        let mut profile = Self {
            name: name.to_owned(),
            ..Self::default()
        };
        let files = [
            read_extends_chain(name, problems),
            read_extends_chain(Self::BASE, problems),
        ];
        for entries in files.into_iter().flatten().rev() {
            profile.add(entries, problems);
        }
        profile
    }

    /// Lays one file over what is there.
    fn add(&mut self, entries: Vec<(Entry, Source)>, problems: &mut Vec<Problem>) {
        let mut expected: BTreeMap<Fact, Vec<_>> = BTreeMap::new();
        for (entry, source) in entries {
            match entry.key.split_once('.') {
                Some(("node", key)) => {
                    let key = key.to_owned();
                    self.settings.push((Entry { key, ..entry }, source));
                }
                Some(("expects", key)) => {
                    let name = key.split_once('.').map_or(key, |(name, _)| name);
                    match Fact::ALL.iter().find(|fact| fact.name() == name) {
                        Some(fact) => expected.entry(*fact).or_default().push((entry, source)),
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
        for (fact, entries) in expected {
            let inherited = self.expects.remove(&fact);
            let read = Expectation::read(fact, &entries, inherited, problems);
            self.expects.extend(read.map(|it| (fact, it)));
        }
    }
}

/// The entries of a profile, then those of the one that it extends, and so on.
fn read_extends_chain(name: &str, problems: &mut Vec<Problem>) -> Vec<Vec<(Entry, Source)>> {
    let mut files = Vec::new();
    let mut seen = Vec::new();
    let mut next = Some((name.to_owned(), None));
    while let Some((name, named_at)) = next.take() {
        let toml = match read_toml(&name, &mut seen) {
            Ok(toml) => toml,
            Err(problem) => {
                problems.push(Problem {
                    source: named_at,
                    ..*problem
                });
                break;
            }
        };
        let source_at = |line| Source::Profile {
            name: name.clone(),
            line,
        };
        let entries = file::entries(&name, &toml, &source_at, problems);
        let parent = entries.iter().find(|entry| entry.key == EXTENDS);
        next = parent.map(|entry| {
            (
                resolve_parent(&name, &entry.text),
                Some(source_at(entry.line)),
            )
        });
        let with_sources = entries.into_iter().map(|entry| {
            let source = source_at(entry.line);
            (entry, source)
        });
        files.push(with_sources.collect());
    }
    files
}

fn embedded(name: &str) -> Option<&'static str> {
    PROFILES
        .iter()
        .find(|(known, _)| *known == name)
        .map(|(_, toml)| *toml)
}

/// The text of a profile. `seen` has the files that were read on the way to it.
fn read_toml(name: &str, seen: &mut Vec<PathBuf>) -> Result<String, Box<Problem>> {
    if let Some(toml) = embedded(name) {
        return Ok(toml.to_owned());
    }
    if !Path::new(name).exists() {
        return Err(Box::new(unknown_profile(name)));
    }
    // A pipe has no canonical path.
    let path = fs::canonicalize(name).unwrap_or_else(|_| name.into());
    if seen.contains(&path) {
        let problem = Problem::new(Code::ValueRefused, Subject::Setting(EXTENDS.to_owned()));
        let reason = "the profile extends itself, directly or by way of others";
        return Err(Box::new(problem.value(name).reason(reason)));
    }
    seen.push(path);
    fs::read_to_string(name).map_err(|error| Box::new(unreadable_file(name, &error)))
}

/// A path in `extends` starts at the folder of its file, because a service has another current directory than a shell.
fn resolve_parent(child: &str, parent: &str) -> String {
    if parent.is_empty() || embedded(parent).is_some() {
        return parent.to_owned();
    }
    Path::new(child)
        .with_file_name(parent)
        .display()
        .to_string()
}

fn unknown_fact(key: &str, name: &str) -> Problem {
    let names: Vec<&str> = Fact::ALL.iter().map(|fact| fact.name()).collect();
    Problem::unknown_key(key, name, &names)
}

/// A key outside of the tables of a profile.
fn misplaced_key(key: &str) -> Problem {
    let first = key.split_once('.').map_or(key, |(first, _)| first);
    let meant = nearest(first, [EXTENDS, "node", "expects", "proof"]).filter(|it| *it != first);
    Problem::new(Code::UnknownSetting, Subject::Setting(key.to_owned()))
        .nearest_or(meant, "put settings of a profile below [node]")
}

/// A file that is there, and cannot be read.
pub(super) fn unreadable_file(name: &str, error: &io::Error) -> Problem {
    let problem = Problem::new(Code::FileUnreadable, Subject::File(name.to_owned()));
    if error.kind() == io::ErrorKind::InvalidData {
        return problem
            .reason("it is not text in UTF-8")
            .remedy("save it as UTF-8");
    }
    problem.reason(error)
}

fn unknown_profile(name: &str) -> Problem {
    let names = PROFILES.map(|(known, _)| known);
    let remedy = format!("give a file, or one of: {}", names.join(", "));
    // A misspelled name in `extends` was taken for a file, and has a folder before it by now.
    let last = name.rsplit_once('/').map_or(name, |(_, last)| last);
    Problem::new(Code::UnknownProfile, Subject::Profile(name.to_owned()))
        .nearest_or(nearest(last, names), remedy)
}

#[cfg(test)]
mod tests {
    use super::super::setting;
    use super::*;

    #[test]
    fn profiles_of_the_binary_hold_settings_that_exist() {
        for (name, _) in PROFILES {
            let mut problems = Vec::new();
            let profile = Profile::read(name, &mut problems);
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
    fn a_profile_that_does_not_exist_is_named_with_the_one_that_was_meant() {
        let mut problems = Vec::new();
        assert_eq!(Profile::read("labtop", &mut problems).settings, []);
        let [problem] = &problems[..] else {
            panic!("there is none: {problems:?}");
        };
        assert_eq!(problem.code, Code::UnknownProfile);
        assert_eq!(problem.nearest.as_deref(), Some("laptop"));
    }
}
