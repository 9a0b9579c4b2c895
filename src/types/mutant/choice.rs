//! Which rule is broken in this process, and the proof that a test notices it.

use super::Mutant;
use core::sync::atomic::{AtomicU8, Ordering};
use std::env;
use std::fs::File;
use std::io::Write;
use std::process::Command;

/// The environment was not asked yet.
const UNASKED: u8 = u8::MAX;
/// No rule is broken.
const NONE: u8 = u8::MAX - 1;

static CHOSEN: AtomicU8 = AtomicU8::new(UNASKED);

/// Breaks this rule from now on, or none.
pub fn choose(mutant: Option<Mutant>) {
    let number = mutant.map_or(NONE, |mutant| mutant as u8);
    CHOSEN.store(number, Ordering::Relaxed);
}

/// Is this rule broken?
///
/// # Panics
/// When `MARGAY_MUTANT` is no mutant's name: a run that breaks nothing by mistake would prove nothing.
#[must_use]
#[inline]
pub fn is(mutant: Mutant) -> bool {
    match CHOSEN.load(Ordering::Relaxed) {
        UNASKED => choose_from_environment() == Some(mutant),
        chosen => chosen == mutant as u8,
    }
}

/// Does somebody notice? Each rule is broken in a process of its own, which runs one test of the calling program and
/// must fail; and pass when no rule is broken. `script` goes to the test as `MARGAY_SCRIPT`.
///
/// # Panics
/// When a test allows what it should notice, or fails anyway.
pub fn demand_noticed<'a>(guards: impl IntoIterator<Item = Guard<'a>>) {
    for guard in guards {
        let Guard {
            mutant,
            test,
            script,
        } = guard;
        assert!(
            guard.passes(None),
            "{test} {script} fails with no rule broken"
        );
        let is_allowed = guard.passes(Some(mutant));
        assert!(!is_allowed, "{test} {script} allows {}", mutant.name());
        noticed(mutant, &[test, script].join(" "));
    }
}

/// Records that this rule was broken, and that a test failed for it. The line goes to the file that `MARGAY_NOTICED`
/// names, which `.ci/mutants` reads.
///
/// # Panics
/// When that file cannot be written.
pub fn noticed(mutant: Mutant, by: &str) {
    let line = std::format!("{mutant:?} is noticed by {by}\n");
    std::eprint!("{line}");
    if let Some(path) = env::var_os("MARGAY_NOTICED") {
        let file = File::options().create(true).append(true).open(path);
        let written = file.and_then(|mut file| file.write_all(line.as_bytes()));
        written.expect("MARGAY_NOTICED names a file that can be written");
    }
}

/// A test that stands guard over a rule.
#[derive(Clone, Copy, Debug)]
pub struct Guard<'a> {
    /// The rule.
    pub mutant: Mutant,
    /// The whole name of the test.
    pub test: &'a str,
    /// Which of its scripts it plays; empty when it has none.
    pub script: &'a str,
}

impl Guard<'_> {
    /// A test without scripts.
    #[must_use]
    pub const fn of(mutant: Mutant, test: &str) -> Guard<'_> {
        Guard {
            mutant,
            test,
            script: "",
        }
    }

    fn passes(&self, broken: Option<Mutant>) -> bool {
        let program = env::current_exe().expect("a test knows its own file");
        let mut command = Command::new(program);
        command
            .args(["--exact", self.test])
            .env_remove("MARGAY_MUTANT");
        if !self.script.is_empty() {
            command.env("MARGAY_SCRIPT", self.script);
        }
        command.envs(broken.map(|broken| ("MARGAY_MUTANT", broken.name())));
        let output = command.output().expect("a test can be run");
        output.status.success()
    }
}

#[cold]
fn choose_from_environment() -> Option<Mutant> {
    let mutant = from_environment();
    choose(mutant);
    mutant
}

fn from_environment() -> Option<Mutant> {
    let name = env::var("MARGAY_MUTANT").ok()?;
    let mutant = Mutant::named(&name);
    assert!(
        mutant.is_some(),
        "MARGAY_MUTANT is {name}; mutants are {:?}",
        Mutant::ALL.map(Mutant::name)
    );
    mutant
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broken_rule_is_found_by_its_name() {
        for mutant in Mutant::ALL {
            assert_eq!(Mutant::named(mutant.name()), Some(mutant));
        }
        assert_eq!(Mutant::named("none"), None);
    }
}
