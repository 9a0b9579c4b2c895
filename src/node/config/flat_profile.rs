//! Writes a tuning profile as a single TOML text that extends only `base`.
//!
//! A profile that extends a file works only on hosts that have that file. The flat text has the same effect, and can be
//! copied to any host. It leaves out the expectations that are those of `base`, so that it does not reset the values of
//! an earlier profile when it is used in a list.

use super::expectation::{Condition, Expectation, Severity};
use super::fact::Fact;
use super::profile::Profile;
use super::profile_chain::EXTENDS;
use std::collections::BTreeMap;
use toml::Value;

impl Profile {
    /// Returns the text of an equivalent profile that refers to no file. The text has `extends = "base"`, and then the
    /// tables `node`, `expects` and `proof`, which may be empty.
    #[must_use]
    pub fn flat_text(&self) -> String {
        let mut text = string_line(EXTENDS, Self::BASE) + "\n[node]\n";
        let settings = self.settings.iter().map(|(it, _)| (&it.key, &it.text));
        // The map keeps the last value of each key.
        for (key, value) in settings.collect::<BTreeMap<_, _>>() {
            text += &typed_line(key, value);
        }
        text += "\n[expects]\n";
        let base = Self::read(Self::BASE, None, &mut Vec::new());
        for fact in Fact::ALL.iter() {
            let (own, inherited) = (self.expects.get(fact), base.expects.get(fact));
            if own != inherited {
                text += &format!("\n[expects.{}]\n", fact.name());
                text += &expectation_lines(own, inherited);
            }
        }
        text += "\n[proof]\n";
        for (key, value) in [("run", &self.proof_run), ("compare", &self.proof_compare)] {
            text.extend(value.iter().map(|it| string_line(key, it)));
        }
        text
    }
}

/// Returns the keys that turn the expectation `inherited` into `own`. `None` means that the fact is not checked.
fn expectation_lines(own: Option<&Expectation>, inherited: Option<&Expectation>) -> String {
    let Some(own) = own else {
        return string_line("severity", Severity::Off.name());
    };
    let mut lines = match &own.condition {
        Condition::Is(words) => string_line("is", &words.join("|")),
        Condition::AtLeast(_, text) => typed_line("at_least", text),
        Condition::AtMost(_, text) => typed_line("at_most", text),
    };
    lines += &string_line("severity", own.severity.name());
    // An empty explanation removes the inherited one.
    if own.why.is_some() || inherited.is_some() {
        lines += &string_line("why", own.why.as_deref().unwrap_or_default());
    }
    lines
}

fn string_line(key: &str, text: &str) -> String {
    format!("{key} = {}\n", Value::from(text))
}

/// Writes `text` as an integer or a boolean if reading that value gives the same text again, and otherwise as a string.
fn typed_line(key: &str, text: &str) -> String {
    let is_integer = text.parse::<i64>().is_ok_and(|it| it.to_string() == text);
    match is_integer || text.parse::<bool>().is_ok() {
        true => format!("{key} = {text}\n"),
        false => string_line(key, text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    fn read(list: &str) -> Profile {
        let mut problems = Vec::new();
        let profile = Profile::read(list, None, &mut problems);
        assert_eq!(problems, [], "{list}");
        profile
    }

    fn read_text(toml: &str) -> Profile {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, toml).unwrap();
        read(file.path().to_str().unwrap())
    }

    fn assert_flat_text_is_equivalent(profile: &Profile) {
        let effect = |profile: &Profile| {
            let settings = profile.settings.iter();
            let settings = settings.map(|(it, _)| (it.key.clone(), it.text.clone()));
            let proof = (profile.proof_run.clone(), profile.proof_compare.clone());
            (
                settings.collect::<BTreeMap<_, _>>(),
                profile.expects.clone(),
                proof,
            )
        };
        let text = profile.flat_text();
        let table: toml::Table = text.parse().unwrap();
        assert_eq!(table["extends"].as_str(), Some("base"));
        assert!(
            ["node", "expects", "proof"]
                .iter()
                .all(|it| table[*it].is_table())
        );
        assert_eq!(effect(&read_text(&text)), effect(profile), "{text}");
    }

    #[test]
    fn every_built_in_profile_and_every_pair_equals_its_flat_text() {
        for first in Profile::built_in_names() {
            assert_flat_text_is_equivalent(&read(first));
            for second in Profile::built_in_names() {
                assert_flat_text_is_equivalent(&read(&format!("{first},{second}")));
            }
        }
    }

    #[test]
    fn unusual_values_and_cancelled_expectations_survive() {
        assert_flat_text_is_equivalent(&read_text(
            r#"extends = "nvme"
            node = { data = "/a \"b\" \\ 'c'", log.spares = "007", log.reserve_checkpoints = true }
            expects.kernel.severity = "off"
            expects.nvme.severity = "off"
            expects.io_uring.why = ""
            expects.memory = { at_least = "1GiB", why = "one\ntwo" }"#,
        ));
    }
}
