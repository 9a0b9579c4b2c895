//! Reads tuning profiles. A profile is a TOML file with the settings for one kind of host, and with expectations that
//! such a host should meet. The profiles that come with Margay are embedded in the binary. A profile has these parts:
//!
//! ```text
//!   extends = "nvme"    the profile that this one inherits from; every profile inherits from `base`
//!   [node]              settings of the node
//!   [expects.FACT]      an expectation for one property of the host, such as `kernel`
//!   [proof]             a benchmark for comparing the profile with the default settings
//! ```
//!
//! `margay check host` and `margay check disk` check the expectations. A starting node only parses them, so that it
//! also runs on a badly tuned host. A profile cannot contain cluster-wide settings.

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

/// The name and TOML text of each embedded profile.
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

/// The key that names the profile to inherit from.
const EXTENDS: &str = "extends";

/// A tuning profile: the settings and expectations for one kind of host, merged with those of the profiles that it
/// extends.
#[derive(Clone, Debug, Default)]
pub struct Profile {
    /// The profile's name or path, as the user gave it.
    pub name: String,
    /// The settings of the node. A later entry overrides an earlier entry with the same key.
    pub(super) settings: Vec<(Entry, Source)>,
    /// The expectations that the host should meet.
    pub expects: BTreeMap<Fact, Expectation>,
    /// The key `run` of `[proof]`: the command line of a benchmark with the load for which the profile is tuned.
    pub proof_run: Option<String>,
    /// The key `compare` of `[proof]`: which of the benchmark's results to compare, such as `p99`.
    pub proof_compare: Option<String>,
}

impl Profile {
    /// The name of the profile that all others inherit from. It contains no settings, only the expectations that apply
    /// to every host.
    pub const BASE: &str = "base";

    /// Returns whether `name` refers to an existing file, and not to an embedded profile.
    pub fn is_file(name: &str) -> bool {
        embedded_toml(name).is_none() && Path::new(name).exists()
    }

    /// Reads a profile and the profiles that it extends. `name` is the name of an embedded profile, or the path of a
    /// file. Errors are added to `problems`.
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
            profile.merge_file(entries, problems);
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
            let inherited = self.expects.remove(&fact);
            let read = Expectation::read(fact, &entries, inherited, problems);
            self.expects.extend(read.map(|it| (fact, it)));
        }
    }
}

/// Returns one list of entries for each profile in a chain: first for `name`, then for the profile that it extends, and
/// so on.
fn read_extends_chain(name: &str, problems: &mut Vec<Problem>) -> Vec<Vec<(Entry, Source)>> {
    let mut files = Vec::new();
    let mut seen = Vec::new();
    let mut next = Some((name.to_owned(), None));
    while let Some((name, extends_source)) = next.take() {
        let toml = match read_toml(&name, &mut seen) {
            Ok(toml) => toml,
            Err(problem) => {
                problems.push(Problem {
                    source: extends_source,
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

fn embedded_toml(name: &str) -> Option<&'static str> {
    PROFILES
        .iter()
        .find(|(known, _)| *known == name)
        .map(|(_, toml)| *toml)
}

/// Returns the TOML text of a profile. `seen` collects the files of the `extends` chain so far, to detect a cycle.
fn read_toml(name: &str, seen: &mut Vec<PathBuf>) -> Result<String, Box<Problem>> {
    if let Some(toml) = embedded_toml(name) {
        return Ok(toml.to_owned());
    }
    if !Path::new(name).exists() {
        return Err(Box::new(unknown_profile(name)));
    }
    // A pipe, such as `/dev/stdin`, has no canonical path, so fall back to the name.
    let path = fs::canonicalize(name).unwrap_or_else(|_| name.into());
    if seen.contains(&path) {
        let problem = Problem::new(Code::ValueRefused, Subject::Setting(EXTENDS.to_owned()));
        let reason = "the profile extends itself, directly or by way of others";
        return Err(Box::new(problem.value(name).reason(reason)));
    }
    seen.push(path);
    fs::read_to_string(name).map_err(|error| Box::new(unreadable_file(name, &error)))
}

/// Resolves `parent`, the value of `extends` in the profile `child`. A relative path starts at the folder of `child`,
/// so that the result does not depend on the working directory.
fn resolve_parent(child: &str, parent: &str) -> String {
    if parent.is_empty() || embedded_toml(parent).is_some() {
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

/// Returns the problem for a key that is outside the tables `node`, `expects` and `proof`.
fn misplaced_key(key: &str) -> Problem {
    let table = key.split_once('.').map_or(key, |(table, _)| table);
    let intended = nearest(table, [EXTENDS, "node", "expects", "proof"]).filter(|it| *it != table);
    Problem::new(Code::UnknownSetting, Subject::Setting(key.to_owned()))
        .suggest_or_remedy(intended, "put settings of a profile below [node]")
}

/// Returns the problem for a file that could not be read.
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
    // `resolve_parent` treats a misspelt profile name as a file, and may prepend a folder. Ignore that folder when
    // looking for a similar name.
    let file_name = name
        .rsplit_once('/')
        .map_or(name, |(_, file_name)| file_name);
    Problem::new(Code::UnknownProfile, Subject::Profile(name.to_owned()))
        .suggest_or_remedy(nearest(file_name, names), remedy)
}

#[cfg(test)]
mod tests {
    use super::super::setting;
    use super::*;

    #[test]
    fn embedded_profiles_are_valid() {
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
    fn an_unknown_profile_gets_a_suggestion() {
        let mut problems = Vec::new();
        assert_eq!(Profile::read("labtop", &mut problems).settings, []);
        let [problem] = &problems[..] else {
            panic!("there is none: {problems:?}");
        };
        assert_eq!(problem.code, Code::UnknownProfile);
        assert_eq!(problem.nearest.as_deref(), Some("laptop"));
    }
}
