//! Chooses the random steps of one seed.
//!
//! Authors keep the seeds that have found bugs. So the order in which this module consumes random numbers must never
//! change, unless a workload opts in with a constant such as `SESSIONS`.
//!
//! A run also simulates forced recoveries by an operator. Each recovery begins a new *era*. `Context::serial`, the
//! number by which a machine identifies an entry, equals the log index in the first era, and jumps to a higher range in
//! each later one.

use crate::entries::limits::TIMER_NS_MAX;
use crate::testing::run::Run;
use crate::testing::script::{Client, Step};
use crate::testing::workload::Workload;
use alloc::vec::Vec;
use core::time::Duration;
use margay_types::Random;

/// The average number of steps between two attempts to change the options.
const STEPS_PER_ALTER: u64 = 25;
/// The average number of steps between two recoveries.
const STEPS_PER_ERA: u64 = 100;

/// A step does not wait for a timer that is further ahead than this, because many such steps would exhaust log time.
const AWAITED_TIMER_MAX: Duration = Duration::from_hours(30 * 24);

/// The random numbers of one seed.
pub(super) struct Generator {
    random: Random,
    /// A separate generator for changes of options, so that they do not consume numbers from `random`.
    options_random: Random,
    /// A separate generator for the recoveries that begin eras, so that they do not consume numbers from `random`.
    era_random: Random,
}

impl Generator {
    pub(super) const fn new(seed: u64) -> Self {
        Self {
            random: Random::new(seed),
            options_random: Random::new(seed.rotate_left(32) ^ 1),
            era_random: Random::new(seed.rotate_left(32) ^ 2),
        }
    }

    /// Returns a separate generator for the queries of `seed`, so that adding queries does not change its commands.
    pub(super) const fn query_random(seed: u64) -> Random {
        Random::new(!seed)
    }

    /// Chooses the version of the machine with which the run begins. Call it before `drive`.
    pub(super) fn version<M: Workload>(&mut self) -> u32 {
        *self
            .random
            .pick(&Vec::from_iter(M::VERSION_OLDEST..=M::VERSION))
    }

    /// Takes all steps of the run, and ends it.
    pub(super) fn drive<M: Workload>(&mut self, run: &mut Run<'_, M>) {
        let upgrade_step = self.random.below(M::STEPS);
        (0..M::SESSIONS.unwrap_or(0)).for_each(|_| open(run));
        for step in 0..M::STEPS {
            if step == upgrade_step && run.host().version() < M::VERSION {
                run.take(Step::Upgrade);
            } else {
                if self.era_random.below(STEPS_PER_ERA) == 0 {
                    run.take(Step::Recover);
                }
                self.maybe_alter_options(run);
                self.act(run);
            }
            if self.random.below(3) == 0 {
                run.take(Step::Restart);
            }
        }
        run.assert_quick_freeze();
        // In some runs, let timers with distant deadlines fire while their sessions are still open.
        if self.random.below(4) == 0 && !run.host().timers().is_empty() {
            run.take(Step::Pass(Duration::from_nanos(TIMER_NS_MAX)));
        }
        run.finish();
    }

    /// Occasionally changes the options, but only once the group runs the newest version of the machine. An older
    /// version may be unable to decode the current type of the options.
    fn maybe_alter_options<M: Workload>(&mut self, run: &mut Run<'_, M>) {
        if run.host().version() == M::VERSION
            && self.options_random.below(STEPS_PER_ALTER) == 0
            && let Some(options) = M::draw_options(&mut self.options_random)
        {
            let mut bytes = Vec::new();
            M::write_options(&options, &mut bytes);
            run.take(Step::Alter(bytes));
        }
    }

    /// Advances the clock by less than 400 ms, and takes one random action. Most actions are commands.
    fn act<M: Workload>(&mut self, run: &mut Run<'_, M>) {
        run.take(Step::Advance(Duration::from_millis(self.random.below(400))));
        let open_count = run.clients().filter(|(_, is_open)| *is_open).count();
        match (self.random.below(20), M::SESSIONS) {
            (0 | 1, None) => open(run),
            (2, _) => self
                .pick_client(run)
                .into_iter()
                .for_each(|it| run.take(Step::Close(it))),
            (3, None) => self
                .pick_client(run)
                .into_iter()
                .for_each(|it| run.take(Step::ProposeExpiry(it))),
            // Few sessions send so often that they would hardly ever be silent for long enough.
            (3, Some(_)) => self
                .pick_client(run)
                .into_iter()
                .for_each(|it| run.take(Step::Expire(it))),
            (4, _) => run.take(Step::Advance(Duration::from_secs(self.random.below(8)))),
            (5, None) => run.take(Step::Pass(Duration::ZERO)),
            // These sessions end within a minute or so, and would never see a later timer fire.
            (5, Some(_)) => {
                let time = run
                    .time_to_next_timer()
                    .filter(|it| *it <= AWAITED_TIMER_MAX);
                run.take(Step::Pass(time.unwrap_or_default()));
            }
            (6, _) if M::TAKES_LOOSE_COMMANDS => self.send_command(None, run),
            (0..10, Some(wanted)) if open_count < wanted => open(run),
            _ => self.send_in_session(run),
        }
    }

    /// Sends a random command in a random session. One time in five, then sends another random command under the same
    /// sequence number.
    fn send_in_session<M: Workload>(&mut self, run: &mut Run<'_, M>) {
        let Some(client) = self.pick_client(run) else {
            return;
        };
        self.send_command(Some(client), run);
        if self.random.below(5) == 0 {
            let other = run.draw(Some(client), &mut self.random);
            run.take(Step::Repeat(other));
        }
    }

    fn send_command<M: Workload>(&mut self, client: Option<Client>, run: &mut Run<'_, M>) {
        let before = self.random.clone();
        let drawn = run.draw(client, &mut self.random);
        run.take(Step::Command(client, drawn, Some(before)));
    }

    /// Picks a random client. Unless the workload sets `SESSIONS`, its session may already have ended.
    fn pick_client<M: Workload>(&mut self, run: &Run<'_, M>) -> Option<Client> {
        let clients = run
            .clients()
            .filter(|(_, is_open)| *is_open || M::SESSIONS.is_none());
        let clients = Vec::from_iter(clients.map(|(client, _)| client));
        (!clients.is_empty()).then(|| *self.random.pick(&clients))
    }
}

fn open<M: Workload>(run: &mut Run<'_, M>) {
    run.take(Step::Open(Client(run.clients().count())));
}
