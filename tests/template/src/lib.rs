//! A machine that counts visits.

use margay_machine::{Answer, Apply, Commit, Context, Machine, Never, Residual, View, operations};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Counts one visit; its output is the number of visits so far. Once published, change neither: add a new command.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Visit;

/// Asks for the number of visits.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Count;

/// The machine: the number of visits.
pub struct Visits(u64);

operations! { Visits {
    described by margay_json;
    command 1 Visit;
    query 1 Count;
    residual
} }

impl Machine for Visits {
    type Options = ();
    type Event = Never;
    // Clients then refuse a keyspace of another machine.
    const NAME: Option<&str> = Some("visits");

    fn new(_: ()) -> Self {
        Self(0)
    }
}

/// A panic here would stop the group on all nodes: use checked arithmetic, and never unwrap input.
impl Apply<Visit> for Visits {
    type Output = u64;

    fn apply(&mut self, _: Commit<Visit>, _: &mut Context<Self>) -> u64 {
        self.0 += 1;
        self.0
    }
}

impl Answer<Count> for Visits {
    type Output<'a> = u64;

    fn answer(&self, _: Count, _: &View) -> u64 {
        self.0
    }
}

/// What a checkpoint has to remember.
impl Residual for Visits {
    type Frozen = u64;

    fn freeze(&self) -> u64 {
        self.0
    }

    fn restore(_: (), visits: u64) -> Self {
        Self(visits)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use margay_machine::testing::{
        self, AppliedCommand, Drawn, Host, Invariants, Model, Random, Workload,
    };

    #[test]
    fn visits_are_counted_and_outlive_a_checkpoint() {
        let mut host = Host::<Visits>::new();
        let session = host.open();
        assert_eq!(host.call(session, &Visit), 1);
        host.rebuild();
        assert_eq!(host.call(session, &Visit), 2);
        assert_eq!(host.query(session, &Count, |count| count), 2);
    }

    impl Workload for Visits {
        fn draw(_: &mut Random) -> Drawn<Self> {
            Drawn::command(&Visit)
        }

        fn model() -> Option<Box<dyn Model<Self>>> {
            Some(Box::new(SeenVisits(0)))
        }
    }

    /// The test's own count. A model sees each command, event and change of a session, and states the rules.
    struct SeenVisits(u64);

    impl Model<Visits> for SeenVisits {
        fn on_command(&mut self, command: &AppliedCommand<'_, Visits>, rules: &mut Invariants<'_>) {
            if let Some((Visit, output)) = command.of() {
                self.0 += 1;
                rules.equal("each visit counts once", output, self.0);
            }
        }
    }

    /// Runs random sessions, repetitions and restarts. The rules must hold, and a replica that is rebuilt must equal
    /// one that never stopped. A failure prints a short run, which you can paste into a test.
    #[test]
    fn all_replicas_compute_the_same() {
        testing::check::<Visits>(testing::seeds(20));
    }
}
