//! Keeps leases from expiring while their clients cannot renew them because no *door* is running. A door is a proxy
//! that serves etcd's API.
//!
//! A door grants leases with `GrantWithGrace`. It polls the query `Attendance` to learn when the store needs a sign of
//! life, and gives one with the command `Attend`. If that command does not come, the leases get a [grace
//! period](super::grace). Both commands need version 4 of the machine.

use super::auth::As;
use super::commands::{Grant, Lease, Refused};
use super::machine::{Kv, SMALL_OUTPUT_BYTES};
use margay_machine::{Answer, Apply, Commit, Context, View};
use serde::{Deserialize, Serialize};

/// Grants a lease whose expiry is postponed, for a limited time, while no door (etcd proxy) is serving. Send it with
/// [`As`]. Use this command only in a program that also sends [`Attend`]. Otherwise the lease expires late.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct GrantWithGrace(pub Grant);

/// Reports that a door (etcd proxy) is serving. Returns the current *log time*, which is the reading of the Raft
/// group's replicated clock.
///
/// The field is the log time since which doors have served without a break. A door that has just come back does not
/// know that time, and sends `None`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Attend(pub Option<u64>);

/// Asks when a door (etcd proxy) must next send `Attend`. The answer is `None` before version 4 of the machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Attendance;

/// The answer to [`Attendance`]. Its times are log times (readings of the group's replicated clock), in nanoseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Attended {
    /// The time since which doors (etcd proxies) are known to have served without a break.
    pub since_ns: u64,
    /// The time by which a door should next send `Attend`, or `None` if no lease can get a grace period.
    pub due_ns: Option<u64>,
}

impl Apply<As<'_, GrantWithGrace>> for Kv {
    type Output = Result<Lease, Refused>;
    const OUTPUT_BYTES_MAX: usize = SMALL_OUTPUT_BYTES;
    const SINCE: u32 = 4;

    fn apply(
        &mut self,
        commit: Commit<As<'_, GrantWithGrace>>,
        context: &mut Context<Self>,
    ) -> Self::Output {
        let As(caller, GrantWithGrace(grant)) = commit.command;
        self.run_callback(context, |kv, context| {
            let granted = kv.grant(caller, grant, context);
            granted.inspect(|it| kv.state.grace.entitle(it.id))
        })
    }
}

impl Apply<Attend> for Kv {
    type Output = u64;
    const OUTPUT_BYTES_MAX: usize = SMALL_OUTPUT_BYTES;
    const SINCE: u32 = 4;
    const GROWS_STATE: bool = false;

    fn apply(&mut self, commit: Commit<Attend>, context: &mut Context<Self>) -> u64 {
        let now_ns = context.time().number();
        self.run_callback(context, |kv, context| {
            kv.with_timer_update(context, |kv| {
                let state = &mut kv.state;
                state
                    .grace
                    .attend(&mut state.leases, commit.command.0, now_ns);
            });
        });
        now_ns
    }
}

impl Answer<Attendance> for Kv {
    type Output<'a> = Option<Attended>;

    fn answer(&self, _: Attendance, _: &View) -> Option<Attended> {
        let grace = &self.state.grace;
        grace.is_in_force.then(|| Attended {
            since_ns: grace.served_since_ns(),
            due_ns: grace.due_ns(&self.state.leases),
        })
    }
}
