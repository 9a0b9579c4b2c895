//! Selects the *mutant* (the deliberate bug) that is active in this process, and checks that tests detect mutants.
//!
//! A test proves nothing if it still passes when the code that it covers is broken. To check a test, `demand_noticed`
//! runs it in a child process with a mutant active, and asserts that it fails. A mutant is *noticed* if a test fails
//! because of it. Messages and test names also call a mutant a *broken rule*.

use super::Mutant;
use core::sync::atomic::{AtomicU8, Ordering};
use std::env;
use std::fs::File;
use std::io::Write;
use std::process::Command;

/// The value of `CHOSEN` until `choose` is called or `MARGAY_MUTANT` is read.
const UNINITIALIZED: u8 = u8::MAX;
/// The value of `CHOSEN` when no mutant is active.
const NONE: u8 = u8::MAX - 1;

/// The discriminant of the active mutant, or `NONE`, or `UNINITIALIZED`.
static CHOSEN: AtomicU8 = AtomicU8::new(UNINITIALIZED);

/// Activates `mutant` for the whole process, replacing any earlier choice. `None` deactivates all mutants.
pub fn choose(mutant: Option<Mutant>) {
    let number = mutant.map_or(NONE, |mutant| mutant as u8);
    CHOSEN.store(number, Ordering::Relaxed);
}

/// Returns whether this mutant is active. Unless `choose` was called, the environment variable `MARGAY_MUTANT` names
/// the active mutant.
///
/// # Panics
/// Panics if `MARGAY_MUTANT` is read and holds UTF-8 text that is not the name of a mutant. Otherwise a typo would
/// silently inject no bug.
#[must_use]
#[inline]
pub fn is(mutant: Mutant) -> bool {
    match CHOSEN.load(Ordering::Relaxed) {
        UNINITIALIZED => choose_from_environment() == Some(mutant),
        chosen => chosen == mutant as u8,
    }
}

/// Asserts for each `Guard` (a pair of a mutant and a test) that the test detects the mutant.
///
/// The test must belong to the calling test binary. It runs twice, each time in a child process. It must pass without a
/// mutant, and fail with the mutant active.
///
/// # Panics
/// Panics if a test passes with its mutant active, or fails without it.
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
        let is_undetected = guard.passes(Some(mutant));
        assert!(!is_undetected, "{test} {script} allows {}", mutant.name());
        noticed(mutant, &[test, script].join(" "));
    }
}

/// Records that the test named in `by` failed because of this mutant, by printing a line to stderr. If `MARGAY_NOTICED`
/// names a file, the line is also appended to that file, which `.ci/mutants` reads.
///
/// # Panics
/// Panics if that file cannot be written.
pub fn noticed(mutant: Mutant, by: &str) {
    let line = std::format!("{mutant:?} is noticed by {by}\n");
    std::eprint!("{line}");
    if let Some(path) = env::var_os("MARGAY_NOTICED") {
        let file = File::options().create(true).append(true).open(path);
        let written = file.and_then(|mut file| file.write_all(line.as_bytes()));
        written.expect("MARGAY_NOTICED names a file that can be written");
    }
}

/// A mutant, paired with a test that must fail when that mutant is active. The test guards against that bug. This is
/// plain data, and does nothing when it is dropped.
#[derive(Clone, Copy, Debug)]
pub struct Guard<'a> {
    /// The deliberate bug that the test must detect.
    pub mutant: Mutant,
    /// The full name of the test, including its module path.
    pub test: &'a str,
    /// For a test that runs several scripted scenarios, the name of the scenario to run. It is passed to the test as
    /// `MARGAY_SCRIPT`. Empty for other tests.
    pub script: &'a str,
}

impl Guard<'_> {
    /// Creates a guard for a test that has no scripts.
    #[must_use]
    pub const fn of(mutant: Mutant, test: &str) -> Guard<'_> {
        Guard {
            mutant,
            test,
            script: "",
        }
    }

    /// Runs the test in a child process, and returns whether it passed. `active` is the mutant to activate there, if
    /// any.
    fn passes(&self, active: Option<Mutant>) -> bool {
        let program = env::current_exe().expect("a test knows its own file");
        let mut command = Command::new(program);
        command
            .args(["--exact", self.test])
            .env_remove("MARGAY_MUTANT");
        if !self.script.is_empty() {
            command.env("MARGAY_SCRIPT", self.script);
        }
        command.envs(active.map(|active| ("MARGAY_MUTANT", active.name())));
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
