//! Tools for testing a state machine: a `Host` that a test calls directly, and the randomized test `check`.
//!
//! ```
//! # use margay_machine::{testing, Apply, Commit, Context, Machine, Never, Residual, operations};
//! # #[derive(serde::Serialize, serde::Deserialize)]
//! # pub struct Add {
//! #     pub by: u64,
//! # }
//! # pub struct Sum(u64);
//! # operations! { Sum { command 1 Add; residual } }
//! # impl Machine for Sum {
//! #     type Options = ();
//! #     type Event = Never;
//! #     fn new(_: ()) -> Self {
//! #         Sum(0)
//! #     }
//! # }
//! # impl Apply<Add> for Sum {
//! #     type Output = u64;
//! #     fn apply(&mut self, commit: Commit<Add>, _: &mut Context<Self>) -> u64 {
//! #         self.0 += commit.command.by;
//! #         self.0
//! #     }
//! # }
//! # impl Residual for Sum {
//! #     type Frozen = u64;
//! #     fn freeze(&self) -> u64 {
//! #         self.0
//! #     }
//! #     fn restore(_: (), sum: u64) -> Self {
//! #         Sum(sum)
//! #     }
//! # }
//! impl testing::Workload for Sum {
//!     fn draw(random: &mut testing::Random) -> testing::Drawn<Self> {
//!         testing::Drawn::command(&Add { by: 2 * random.below(10) })
//!     }
//!     fn invariants(&self, rules: &mut testing::Invariants) {
//!         rules.holds("the sum is even", self.0 % 2 == 0);
//!     }
//! }
//! testing::check::<Sum>(testing::seeds(20));
//! ```
//!
//! `check` verifies the workload's [rules](Workload::invariants) and its [`Model`], and mainly two properties that
//! every machine must have:
//!
//! * At every index, a machine that is rebuilt from its checkpoint and its kept log entries equals the running machine.
//!   Both have the same digest, give the same answers to [queries](Workload::draw_query), and behave the same from then
//!   on.
//! * A command that repeats the last sequence number of its session gets the first output again.
//!
//! A failure names its seed, and `check([seed])` reproduces it. It also prints a short script for [`replay`].
//!
//! # Older versions
//!
//! If a machine supports older versions, `check` begins with a random version, and upgrades to the newest at a random
//! index. [`Host::of_version`] and [`Host::raise`] do the same by hand. In this example, version 2 also counts the
//! additions, for a new query:
//!
//! ```
//! # use margay_machine::{testing, Apply, Commit, Context, Machine, Never, Residual, operations};
//! # use margay_machine::{Answer, Decode, DecodeError, Encode, Sink, View};
//! # #[derive(serde::Serialize, serde::Deserialize)]
//! # pub struct Add {
//! #     pub by: u64,
//! # }
//! # #[derive(serde::Serialize, serde::Deserialize)]
//! # pub struct Count;
//! # pub struct Sum {
//! #     sum: u64,
//! #     count: u64,
//! # }
//! operations! { Sum { command 1 Add; query 1 Count; residual } }
//!
//! impl Machine for Sum {
//!     const VERSION: u32 = 2;
//!     const VERSION_OLDEST: u32 = 1;
//! #     type Options = ();
//! #     type Event = Never;
//! #     fn new(_: ()) -> Self {
//! #         Sum { sum: 0, count: 0 }
//! #     }
//!     // ...
//! }
//! impl Apply<Add> for Sum {
//!     type Output = u64;
//!     fn apply(&mut self, commit: Commit<Add>, context: &mut Context<Self>) -> u64 {
//!         self.sum += commit.command.by;
//!         if context.version() >= 2 {
//!             self.count += 1; // version 1 would forget it at the next checkpoint
//!         }
//!         self.sum
//!     }
//! }
//! # impl Answer<Count> for Sum {
//! #     type Output<'a> = u64;
//! #     fn answer(&self, _: Count, _: &View) -> u64 {
//! #         self.count
//! #     }
//! # }
//! impl Residual for Sum {
//!     type Frozen = (u64, u64);
//! #     fn freeze(&self) -> (u64, u64) {
//! #         (self.sum, self.count)
//! #     }
//! #     fn restore(_: (), (sum, count): (u64, u64)) -> Self {
//! #         Sum { sum, count }
//! #     }
//!     fn restore_old(_: u32, _: (), bytes: &[u8]) -> Result<Self, DecodeError> {
//!         let sum = u64::decode(bytes)?;
//!         Ok(Sum { sum, count: 0 })
//!     }
//!     fn write_old(_: u32, (sum, _): &(u64, u64), sink: &mut dyn Sink) {
//!         sum.encode_to(sink);
//!     }
//!     // ...
//! }
//! # impl testing::Workload for Sum {
//! #     fn draw(random: &mut testing::Random) -> testing::Drawn<Self> {
//! #         testing::Drawn::command(&Add { by: random.below(10) })
//! #     }
//! # }
//! # testing::check::<Sum>(testing::seeds(20));
//!
//! let mut host = testing::Host::<Sum>::of_version(1, &[]);
//! let session = host.open();
//! assert_eq!(host.call(session, &Add { by: 5 }), 5);
//! host.rebuild(); // through `write_old` and `restore_old`
//! host.raise();
//! assert_eq!(host.call(session, &Add { by: 5 }), 10);
//! assert_eq!(host.query(session, &Count, |count| count), 1);
//! ```
//!
//! This only shows that the new code agrees with itself. To check that it can read the data of the old code, store some
//! bytes that the old code wrote in a test, and pass them to `restore_old` and `options_of`.

mod attempt;
mod check;
mod coverage;
mod decoding;
mod generator;
mod host;
mod invariants;
mod law;
mod model;
mod observer;
mod run;
mod script;
mod shrinker;
#[doc(hidden)]
pub mod snapshot;
mod transcript;
mod values;
mod workload;

pub use check::{check, replay, seeds, unreached};
pub use decoding::check_decoding;
pub use host::Host;
pub use invariants::Invariants;
pub use margay_types::Random;
pub use model::{AppliedCommand, Model};
pub use workload::{Drawn, DrawnQuery, Past, Workload};
