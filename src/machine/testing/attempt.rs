//! Runs a seed or a script once, and turns the panic of a failed check into a value.

use crate::guard;
use crate::testing::coverage::Coverage;
use crate::testing::generator::Generator;
use crate::testing::host::LOST_STATE;
use crate::testing::observer::BROKEN_RULE;
use crate::testing::run::Run;
use crate::testing::script::{Script, Step};
use crate::testing::transcript::Transcript;
use crate::testing::values::Values;
use crate::testing::workload::Workload;
use alloc::string::{String, ToString};
use margay_types::Random;

/// The result of one run.
pub(super) struct Attempt<M> {
    pub(super) transcript: Transcript<M>,
    /// The message of the check that has failed, if any.
    pub(super) failure: Option<String>,
}

/// How a script is run.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ScriptOptions {
    /// Whether the workload draws each command again, from the same random numbers but in the new state.
    pub(super) redraws: bool,
    /// Whether the time of `freeze` is checked after the last step.
    pub(super) times_freeze: bool,
}

impl<M: Workload> Attempt<M> {
    /// Runs `seed`, and adds what it reaches to `coverage`. A panic is printed with its location, as usual.
    pub(super) fn of_seed(seed: u64, values: Values<'_>, coverage: &mut Coverage) -> Self {
        let mut generator = Generator::new(seed);
        let start = (
            generator.version::<M>(),
            Some(Generator::query_random(seed)),
        );
        Self::of(start, values, coverage, |run| generator.drive(run))
    }

    /// Runs `script`. A panic is printed with its location, as usual.
    pub(super) fn of_script(
        script: &Script<M>,
        options: ScriptOptions,
        values: Values<'_>,
    ) -> Self {
        Self::of(
            (script.version, None),
            values,
            &mut Coverage::default(),
            |run| {
                for step in &script.steps {
                    if let (Step::Command(client, _, Some(random)), true) = (step, options.redraws)
                    {
                        let drawn = run.draw(*client, &mut random.clone());
                        run.take(Step::Command(*client, drawn, Some(random.clone())));
                    } else {
                        run.take(step.clone());
                    }
                }
                if options.times_freeze {
                    run.assert_quick_freeze();
                }
                run.finish();
            },
        )
    }

    fn of(
        (version, query_random): (u32, Option<Random>),
        values: Values<'_>,
        coverage: &mut Coverage,
        mut drive: impl FnMut(&mut Run<'_, M>),
    ) -> Self {
        let (mut run, mut coverage) = (None, Some(coverage));
        // Creating the run calls the machine and the workload too, so it can fail as well.
        let outcome = guard::catch(&mut || {
            let coverage = coverage.take().expect("`catch` calls this once");
            drive(run.insert(Run::new(version, query_random.clone(), values, coverage)));
        });
        Self {
            transcript: run.map_or_else(|| Transcript::new(version), Run::into_transcript),
            failure: outcome.err(),
        }
    }

    /// Returns a text that is equal for two runs that fail in the same way, or `None` if the run has passed.
    ///
    /// For a broken rule, that is the rule's name. All differences between the two machines count as one kind, because
    /// it is chance where nondeterminism shows first. For other failures, it is the first line of the message without
    /// its numbers, which are mostly log indexes.
    pub(super) fn failure_kind(&self) -> Option<String> {
        let message = self.failure.as_deref()?;
        if let Some((rule, _)) = message
            .strip_prefix(BROKEN_RULE)
            .and_then(|it| it.split_once("` is broken"))
        {
            return Some(rule.to_string());
        }
        if message.contains(LOST_STATE) {
            return Some(LOST_STATE.to_string());
        }
        // A list, such as that of the remaining timers, gets shorter with the run.
        let start = message.split(['\n', '[']).next().unwrap_or_default();
        Some(
            start
                .split("\\n")
                .next()
                .unwrap_or_default()
                .replace(|it: char| it.is_ascii_digit(), ""),
        )
    }
}
