//! Finds and reads the files that make up a tuning profile, and puts them in the order in which they apply.
//!
//! Both `--profile` and `extends` take a list with commas, such as `nvme,wan`. A profile applies after the profiles
//! that it extends, and a list applies from left to right. Each profile applies only once, at its first position. For
//! example, `nvme-consumer,low-latency` applies `base`, `nvme`, `nvme-consumer` and `low-latency`. Both extend `nvme`,
//! and applying `nvme` a second time would undo the values of `nvme-consumer`.

use super::built_in_profiles;
use super::file::{self, Entry, unreadable_file};
use super::nearest::nearest;
use super::problem::{Problem, Subject};
use super::source::Source;
use margay_engine::codes::Code;
use std::fs;
use std::path::{Path, PathBuf};

/// The key that names the profiles to inherit from.
pub(super) const EXTENDS: &str = "extends";

/// One built-in profile or one file, without the profiles that it extends.
pub(super) struct ProfilePart {
    /// The name of the built-in profile, or the path of the file.
    pub(super) name: String,
    pub(super) entries: Vec<(Entry, Source)>,
}

/// Identifies a profile, however its path is spelled.
#[derive(PartialEq, Eq)]
enum Identity {
    BuiltIn(String),
    File(PathBuf),
}

/// The state of a depth-first walk through `extends`.
pub(super) struct ProfileChain<'a> {
    /// The profiles that were read completely, in the order in which they apply.
    finished: Vec<(Identity, ProfilePart)>,
    /// The profiles whose parents are being read. Meeting one of them again means a cycle.
    unfinished: Vec<Identity>,
    problems: &'a mut Vec<Problem>,
}

impl<'a> ProfileChain<'a> {
    /// Reads `base`, the profiles in `list`, and all profiles that they extend. Returns them in the order in which they
    /// apply. Errors are added to `problems`. `source` is reported as the location of a mistake in `list` itself.
    pub(super) fn read(
        list: &str,
        source: Option<&Source>,
        problems: &'a mut Vec<Problem>,
    ) -> Vec<ProfilePart> {
        let mut chain = Self {
            finished: Vec::new(),
            unfinished: Vec::new(),
            problems,
        };
        chain.add(built_in_profiles::BASE, None);
        for name in split_list(list, None) {
            chain.add(&name, source);
        }
        assert!(chain.unfinished.is_empty(), "the walk has ended");
        chain.finished.into_iter().map(|(_, part)| part).collect()
    }

    /// Appends the parents of the profile `name` and then the profile itself, unless it was appended before.
    fn add(&mut self, name: &str, named_at: Option<&Source>) {
        let identity = Identity::of(name);
        if self.finished.iter().any(|(known, _)| *known == identity) {
            return;
        }
        let toml = match self.unfinished.contains(&identity) {
            true => Err(Box::new(cycle(name))),
            false => read_toml(name),
        };
        let toml = match toml {
            Ok(toml) => toml,
            Err(problem) => {
                let source = named_at.cloned();
                return self.problems.push(Problem { source, ..*problem });
            }
        };
        let source_at = |line| Source::Profile {
            name: name.to_owned(),
            line,
        };
        let entries = file::entries(name, &toml, &source_at, self.problems);
        self.unfinished.push(identity);
        if let Some(extends) = entries.iter().find(|entry| entry.key == EXTENDS) {
            for parent in split_list(&extends.text, Some(name)) {
                self.add(&parent, Some(&source_at(extends.line)));
            }
        }
        let identity = self.unfinished.pop().expect("it was pushed above");
        let entries = entries.into_iter().map(|entry| {
            let source = source_at(entry.line);
            (entry, source)
        });
        let part = ProfilePart {
            name: name.to_owned(),
            entries: entries.collect(),
        };
        self.finished.push((identity, part));
    }
}

impl Identity {
    fn of(name: &str) -> Self {
        match built_in_profiles::text(name) {
            Some(_) => Self::BuiltIn(name.to_owned()),
            // A pipe, such as `/dev/stdin`, has no canonical path, so fall back to the name.
            None => Self::File(fs::canonicalize(name).unwrap_or_else(|_| name.into())),
        }
    }
}

/// Splits a list of profiles at its commas. A comma is no separator inside the path of an existing file, and the
/// longest such path wins.
///
/// `child` is the profile that has the list in `extends`. A relative path then starts at the folder of `child`, so that
/// the result does not depend on the working directory.
pub(super) fn split_list(list: &str, child: Option<&str>) -> Vec<String> {
    let resolve = |name: &str| match child {
        Some(child) if !name.is_empty() && built_in_profiles::text(name).is_none() => {
            Path::new(child).with_file_name(name).display().to_string()
        }
        Some(_) | None => name.to_owned(),
    };
    let is_file = |path: &str| fs::metadata(path).is_ok_and(|it| !it.is_dir());
    let pieces: Vec<&str> = list.split(',').collect();
    let (mut rest, mut names) = (pieces.as_slice(), Vec::new());
    while let Some(first) = rest.first() {
        let mut paths = (1..=rest.len()).map(|count| (count, resolve(&rest[..count].join(","))));
        let longest = paths.rfind(|(_, path)| is_file(path));
        let (count, name) = longest.unwrap_or_else(|| (1, resolve(first.trim())));
        names.push(name);
        rest = &rest[count..];
    }
    names
}

fn read_toml(name: &str) -> Result<String, Box<Problem>> {
    if let Some(toml) = built_in_profiles::text(name) {
        return Ok(toml.to_owned());
    }
    if !Path::new(name).exists() {
        return Err(Box::new(unknown_profile(name)));
    }
    file::read(name).map_err(|error| Box::new(unreadable_file(name, &error)))
}

fn cycle(name: &str) -> Problem {
    Problem::new(Code::ValueRefused, Subject::Setting(EXTENDS.to_owned()))
        .value(name)
        .reason("the profile extends itself, directly or by way of others")
}

fn unknown_profile(name: &str) -> Problem {
    let names: Vec<&str> = built_in_profiles::names().collect();
    let remedy = format!("give a file, or one of: {}", names.join(", "));
    // `split_list` treats a misspelt profile name as a file, and may prepend a folder. Ignore that folder when looking
    // for a similar name.
    let file_name = name
        .rsplit_once('/')
        .map_or(name, |(_, file_name)| file_name);
    Problem::new(Code::UnknownProfile, Subject::Profile(name.to_owned()))
        .suggest_or_remedy(nearest(file_name, names), remedy)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order(list: &str) -> Vec<String> {
        let mut problems = Vec::new();
        let parts = ProfileChain::read(list, None, &mut problems);
        assert_eq!(problems, []);
        parts.into_iter().map(|it| it.name).collect()
    }

    #[test]
    fn a_shared_ancestor_applies_once_and_before_both_heirs() {
        assert_eq!(order("nvme, wan"), ["base", "nvme", "wan"]);
        assert_eq!(order("nvme,base,nvme"), ["base", "nvme"]);
        assert_eq!(
            order("nvme-consumer,low-latency"),
            ["base", "nvme", "nvme-consumer", "low-latency"]
        );
    }

    #[test]
    fn a_comma_in_the_path_of_a_file_is_no_separator() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name).display().to_string();
        fs::write(path("nvme,wan"), "").unwrap();
        fs::write(path("a,b"), "extends = 'vm,nvme,wan'").unwrap();
        assert_eq!(
            order(&format!("dense,{},laptop", path("a,b"))),
            [
                "base",
                "dense",
                "vm",
                &path("nvme,wan"),
                &path("a,b"),
                "laptop"
            ]
        );
    }

    #[test]
    fn each_empty_or_unknown_name_of_a_list_is_refused() {
        for (list, count) in [("", 1), ("nvme,", 1), (",", 2), ("nvm,wan,wam", 2)] {
            let mut problems = Vec::new();
            ProfileChain::read(list, None, &mut problems);
            let codes: Vec<Code> = problems.iter().map(|it| it.code).collect();
            assert_eq!(codes, vec![Code::UnknownProfile; count], "{list}");
        }
    }
}
