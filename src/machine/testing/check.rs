//! The entry points of the randomized test, and the text of its failures.

extern crate std;

use crate::guard;
use crate::host::types::Types;
use crate::testing::attempt::{Attempt, ScriptOptions};
use crate::testing::coverage::Coverage;
use crate::testing::host::LOST_STATE;
use crate::testing::script::{Script, Step};
use crate::testing::shrinker::{SHRINKING_TIME_MAX, Shrinker, reproduce};
use crate::testing::transcript::changed_command;
use crate::testing::values::Values;
use crate::testing::workload::Workload;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use std::io::Write;

/// `check` reports what it has not reached only if it has run this many seeds. Fewer are usually meant to repeat one
/// failure.
const REPORTED_SEEDS_MIN: usize = 10;

/// The number of times that `replay` runs its script. A failure may depend on chance, such as the order of a hash
/// map.
const REPLAY_COUNT: usize = 32;

/// A hint about a common mistake: using `Context::serial` while a kept entry is replayed. It is added to the failure
/// message of a machine that keeps entries, if the run has had a recovery.
const SERIAL_HINT: &str = ". A new era has begun, so `context.serial()` is no longer the index: a kept command must \
                           store its serial in the residual";

/// Returns the seeds `0..count`, for `check`.
#[must_use]
pub fn seeds(count: u64) -> core::ops::Range<u64> {
    0..count
}

/// Checks that a state machine is deterministic, that a restart loses none of its state, and that it obeys the rules of
/// its [`Workload`].
///
/// First checks that the encoding can represent the types of the machine. Then, for each seed, runs two copies of the
/// machine through the same random sessions, commands, queries, repeated commands, delays and recoveries. One copy is
/// often rebuilt from a checkpoint, and both must stay equal. If the machine supports older versions, a run can begin
/// with one of them and upgrade to the newest.
///
/// A run also fails if `freeze` takes more than a millisecond, or if an event is published to a session that has ended.
///
/// After ten or more seeds, `check` warns on standard error of what they have [never reached](unreached).
///
/// # Panics
/// * If the encoding cannot represent a type. The message then lists the flaws.
/// * If a run fails or the machine panics. The message names the seed, and has a short run that fails in the same way,
///   for [`replay`]. Finding that run takes up to five seconds.
/// * If ten or more seeds have never exercised one of the workload's rules.
pub fn check<M: Workload>(seeds: impl IntoIterator<Item = u64>) {
    let summary = Summary::of::<M>(seeds);
    if summary.seed_count < REPORTED_SEEDS_MIN {
        return;
    }
    let (machine, count) = (type_name::<M>(), summary.seed_count);
    let warnings = summary
        .gaps
        .iter()
        .map(|it| format!("warning: in {count} seeds of {machine}, {it}\n"));
    // The test harness hides what `eprintln!` prints in a test that passes.
    let _ = std::io::stderr().write_all(warnings.collect::<String>().as_bytes());
    assert!(
        summary.unexercised_rules.is_empty(),
        "in {count} seeds, {}. Such a rule proves nothing: draw the commands that it is about, or raise `STEPS`",
        summary.unexercised_rules.join(", and ")
    );
}

/// Runs the seeds like [`check`], and returns a sentence for each thing that they have never reached. Require an empty
/// list to keep a workload complete as its machine grows. The list names:
///
/// * commands that were never drawn, or never had an output;
/// * events that were never published, by their variant if the type is an enum;
/// * [kinds of timers](Workload::TIMER_KINDS) that never fired;
/// * rules that were never exercised.
///
/// It also says if the workload is not deterministic.
///
/// # Panics
/// If the encoding cannot represent a type, or if a run fails.
#[must_use]
pub fn unreached<M: Workload>(seeds: impl IntoIterator<Item = u64>) -> Vec<String> {
    let summary = Summary::of::<M>(seeds);
    [summary.gaps, summary.unexercised_rules].concat()
}

/// Runs a script that a failure of [`check`] has printed, with the same checks. The script has its commands as bytes,
/// so it keeps its meaning when the workload draws other ones. A token in a command is fixed too, so the script proves
/// nothing once the machine computes its tokens differently.
///
/// Each line is one step, and `//` begins a comment. `a` stands for any name of a session.
///
/// | line | meaning |
/// | --- | --- |
/// | `version 1` | only as the first line: the run begins with this version of the machine, and not with the newest |
/// | `open a`, `close a` | a client opens or closes its session |
/// | `expire a` | five seconds go by, and the session expires |
/// | `expire-if-silent a` | the session expires if it has sent nothing for five seconds |
/// | `command a 1:07` | the session sends the command with the id 1 and these bytes; `-` stands for no session |
/// | `repeat 1:07` | one machine restarts, and the previous line's session reuses its sequence number |
/// | `query a 1:07` | the running machine and a rebuilt one must give the same answer to this query |
/// | `advance 30s` | the clock advances; timers that become due fire at the next entry. Units: d, h, m, s, ms, ns |
/// | `pass 30s` | the clock advances, and one entry fires the timers that are due |
/// | `restart` | one of the two machines is rebuilt from a checkpoint |
/// | `upgrade` | the group is raised to the newest version |
/// | `alter :07` | the options change to these bytes, if the machine allows it |
/// | `recover` | a forced recovery, as in [`Host::recover`](super::Host::recover) |
///
/// After the last line, all sessions are closed, and the remaining timers fire.
///
/// # Panics
/// * If the script cannot be read, or if it fails. The message then shows what each step has done.
/// * If a step is impossible, such as a `repeat` that follows no command.
/// * If the bytes of a command no longer decode to the value that its comment shows.
pub fn replay<M: Workload>(text: &str) {
    let types = inspect::<M>();
    let values = Values::new(types.structure());
    let script = Script::<M>::parse(text).unwrap_or_else(|error| panic!("{error}"));
    // A script with only a comment is valid: a rule for the end can be broken without any step.
    assert!(!text.trim().is_empty(), "the script has no steps");
    for number in 0..REPLAY_COUNT {
        let options = ScriptOptions {
            redraws: false,
            times_freeze: number == 0,
        };
        let attempt = Attempt::of_script(&script, options, values);
        let lines = attempt.transcript.lines(values).join("\n    ");
        if let Some((shown, decoded)) = changed_command(text, &lines) {
            panic!(
                "the bytes of `{shown}` now mean `{decoded}`. If that is intended, correct the script's comment"
            );
        }
        assert!(
            attempt.failure.is_none(),
            "{}\n\n    {lines}\n",
            reason(&attempt, &types)
        );
        assert!(
            attempt.transcript.records().len() == script.steps.len(),
            "some steps of the script are impossible in their place. Only these were taken:\n\n    {lines}\n"
        );
    }
}

/// The commands, events, timers and rules that some seeds have never reached. All these seeds have passed.
struct Summary {
    seed_count: usize,
    /// The sentences about everything but rules.
    gaps: Vec<String>,
    unexercised_rules: Vec<String>,
}

impl Summary {
    /// Runs the seeds, and panics if one fails.
    fn of<M: Workload>(seeds: impl IntoIterator<Item = u64>) -> Self {
        assert!(M::STEPS > 0, "`Workload::STEPS` must be at least 1");
        assert!(
            M::SESSIONS != Some(0) || M::TAKES_LOOSE_COMMANDS,
            "`Workload::SESSIONS` must be at least 1, because this machine takes commands only in sessions"
        );
        let types = inspect::<M>();
        let values = Values::new(types.structure());
        let (mut coverage, mut seed_count, mut first) = (Coverage::default(), 0, None);
        for seed in seeds {
            let attempt = Attempt::<M>::of_seed(seed, values, &mut coverage);
            assert!(
                attempt.failure.is_none(),
                "{}",
                failure_text(seed, &attempt, &types)
            );
            first.get_or_insert((seed, attempt));
            seed_count += 1;
        }
        let mut gaps = coverage.unreached::<M>(values);
        let first = first.filter(|_| seed_count >= REPORTED_SEEDS_MIN);
        gaps.extend(
            first.and_then(|(seed, attempt)| nondeterministic_draw(seed, &attempt, values)),
        );
        Self {
            seed_count,
            gaps,
            unexercised_rules: coverage.unexercised_rules(),
        }
    }
}

/// Inspects the types of the machine, and panics if the encoding cannot represent one.
fn inspect<M: Workload>() -> Types {
    let types = Types::of::<M>(guard::catch);
    let flaws: Vec<String> = types.flaws().iter().map(ToString::to_string).collect();
    assert!(flaws.is_empty(), "{}", flaws.join("\n"));
    types
}

/// Returns the message for the failed run of `seed`: the reason, and a short run that fails in the same way.
fn failure_text<M: Workload>(seed: u64, original: &Attempt<M>, types: &Types) -> String {
    let values = Values::new(types.structure());
    let mut paragraphs = Vec::from([format!("seed {seed}: {}", reason(original, types))]);
    paragraphs
        .extend(nondeterministic_draw(seed, original, values).map(|it| format!("Note that {it}.")));
    let count = original.transcript.records().len();
    if let Some((short, is_complete)) = Shrinker::new(original, values).map(Shrinker::shrink) {
        paragraphs.extend(short_run_text(&short, count, is_complete, types));
    } else if original.transcript.has_query_in_ending() {
        paragraphs.push(format!(
            "This failure cannot be shrunk, because the query fails only after the last step, when all sessions are \
             closed and the remaining timers fire. `check([{seed}])` runs the seed again."
        ));
    } else {
        paragraphs.push(format!(
            "This failure cannot be shrunk, because the same {count} steps do not fail in the same way again. It \
             depends on something besides them, such as a static variable, a clock, or the workload's own code. \
             `check([{seed}])` runs the seed again."
        ));
    }
    paragraphs.join("\n\n") + "\n"
}

/// Returns the paragraphs that show `short`, which was shrunk from `original_count` steps.
fn short_run_text<M: Workload>(
    short: &Attempt<M>,
    original_count: usize,
    is_complete: bool,
    types: &Types,
) -> Vec<String> {
    let values = Values::new(types.structure());
    let (count, script) = (
        short.transcript.records().len(),
        short.transcript.lines(values).join("\n        "),
    );
    let mut heading = match count < original_count {
        true => format!("Shrunk from {original_count} steps to {count}"),
        false => format!("This failure cannot be shrunk below its {count} steps"),
    };
    if !is_complete {
        heading += &format!(" within {SHRINKING_TIME_MAX:?}");
    }
    let hashes = (1..)
        .map(|count| "#".repeat(count))
        .find(|it| !script.contains(&format!("\"{it}")));
    let (hashes, machine) = (hashes.unwrap_or_default(), type_name::<M>());
    let mut paragraphs = Vec::from([
        format!("{heading}, where {}", reason(short, types)),
        format!("    testing::replay::<{machine}>(r{hashes}\"\n        {script}\n    \"{hashes});"),
    ]);
    let (kind, parsed) = (
        short.failure_kind().unwrap_or_default(),
        Script::<M>::parse(&script),
    );
    if !parsed
        .is_ok_and(|it| (0..REPLAY_COUNT).any(|_| reproduce(&it, &kind, false, values).is_some()))
    {
        paragraphs.push(
            "`replay` does not repeat this failure, so keep the seed in your test.".to_string(),
        );
    }
    paragraphs
}

/// Returns why a run has failed, with the hints that the machine's types allow.
fn reason<M: Workload>(attempt: &Attempt<M>, types: &Types) -> String {
    let message = attempt.failure.as_deref().unwrap_or_default();
    if let Some(unordered) = types
        .unordered_states()
        .next()
        .filter(|_| message.contains(LOST_STATE))
    {
        return format!("the rebuilt machine differs: {unordered}");
    }
    let has_recovered = attempt
        .transcript
        .records()
        .iter()
        .any(|it| matches!(it.step, Step::Recover));
    let has_hint = has_recovered && M::HAS_KEPT_COMMANDS;
    format!("{message}{}", if has_hint { SERIAL_HINT } else { "" })
}

/// Runs `seed` again. Returns a sentence if the workload then draws something else than in the run `first`.
fn nondeterministic_draw<M: Workload>(
    seed: u64,
    first: &Attempt<M>,
    values: Values<'_>,
) -> Option<String> {
    let second =
        guard::catch_silently(|| Attempt::<M>::of_seed(seed, values, &mut Coverage::default()))
            .ok()?;
    let step = first.transcript.first_other_draw(&second.transcript)?;
    Some(format!(
        "the workload is not deterministic: a second run of seed {seed} draws something else in step {step}. It must \
         depend only on its arguments, and not on the order of a hash map"
    ))
}

/// Returns the name of the type `M` without its module.
fn type_name<M>() -> &'static str {
    let name = core::any::type_name::<M>();
    let path_end = name.find('<').unwrap_or(name.len());
    &name[name[..path_end].rfind("::").map_or(0, |it| it + 2)..]
}
