//! Decides which commands a leader still admits while its disk is congested.
//!
//! Refusing all commands alike would let one import stall everybody. The import's clients would win most of the
//! retries, and a lease would expire because its renewal of a few bytes is refused as readily as a put of a megabyte.
//! So two kinds of commands pass:
//!
//! * **Commands within their group's share** of the disk budget. Half of the budget is divided evenly among the groups
//!   that are congested. The other half goes to whichever command arrives while the backlog is short.
//! * **Upkeep**: small commands that keep something alive or release it. They use a *reserve*, which also applies when
//!   the disk or the state machine is simply slow. Commands that never grow the state, such as renewals, have one
//!   reserve. Commands that only happen not to, such as a transaction that deletes, have another, so that a flood of
//!   deletions cannot crowd out the renewals. Each congested group is guaranteed an even part of each reserve, and may
//!   also use what the others leave. Otherwise an import into 200 groups would leave a store of leases only a
//!   two-hundredth of a reserve that no other group needs.
//!
//! Both kinds count against the budget like any other command. So the node stays within its limits however many groups
//! it has, and the remaining commands make room.

use crate::limits::{UPKEEP_BUDGET_DIVISOR, UPKEEP_COMMANDS_MAX};
use crate::storage::{DiskBudget, LastCounted, UpkeepKind};
use margay_types::Index;
use std::collections::VecDeque;

/// A group may use this much time's worth of its share or its reserve in one burst.
const BURST_NS: u64 = 250_000_000;

/// The shares of all groups together are the budget divided by this number.
const SHARES_DIVISOR: u64 = 2;

/// The commands that a leader has admitted through one reserve.
#[derive(Debug, Default)]
struct Reserve {
    /// The time until which the admitted commands have used up the group's guaranteed part of the reserve.
    spent_until_ns: u64,
    /// The indexes of those commands that are not applied yet.
    unapplied: VecDeque<Index>,
}

/// Tracks how much of its share and of its reserves one leader has used.
#[derive(Debug, Default)]
pub(super) struct CongestionPasses {
    last_counted: LastCounted,
    /// The time up to which the share has been spent. The time since then is available.
    share_spent_until_ns: u64,
    reserves: [Reserve; 2],
}

impl CongestionPasses {
    /// Returns whether a command of `bytes` is within the group's share of `budget`, and charges it if so.
    ///
    /// The share must cover the command in advance, or else many groups could each admit a large command at once. A
    /// group saves up to one burst, or more if one command needs more, so a large command passes after it has waited.
    pub(super) fn try_share(&mut self, budget: &DiskBudget, bytes: u64, now_ns: u64) -> bool {
        let cost_ns = self.cost_ns(budget, bytes, now_ns) * SHARES_DIVISOR;
        let oldest_ns = now_ns.saturating_sub(BURST_NS.max(cost_ns));
        let end_ns = self.share_spent_until_ns.max(oldest_ns) + cost_ns;
        let is_admitted = end_ns <= now_ns;
        if is_admitted {
            self.share_spent_until_ns = end_ns;
        }
        is_admitted
    }

    /// Returns whether a command of `bytes` fits into a reserve, and charges it if so. The command would get the index
    /// `next`, and the group has applied all entries up to `applied`. Without a `budget`, only the number of unapplied
    /// commands is limited.
    ///
    /// Unlike a share, a reserve is charged afterwards, so that tiny commands cannot starve a batch of renewals.
    pub(super) fn try_reserve(
        &mut self,
        budget: Option<&DiskBudget>,
        (kind, bytes): (UpkeepKind, u64),
        (applied, next): (Index, Index),
        now_ns: u64,
    ) -> bool {
        let cost_ns = budget.map_or(0, |it| self.cost_ns(it, bytes, now_ns));
        let reserve = &mut self.reserves[kind as usize];
        // An index from `next` on belongs to a command that a later check has refused.
        reserve.unapplied.retain(|it| applied < *it && *it < next);
        let is_guaranteed = reserve.spent_until_ns <= now_ns + BURST_NS;
        let is_left_over = || budget.is_some_and(|it| it.upkeep_debt_ns(kind, now_ns) <= BURST_NS);
        if reserve.unapplied.len() >= UPKEEP_COMMANDS_MAX || !(is_guaranteed || is_left_over()) {
            return false;
        }
        if is_guaranteed {
            reserve.spent_until_ns =
                reserve.spent_until_ns.max(now_ns) + cost_ns * UPKEEP_BUDGET_DIVISOR;
        }
        if let Some(budget) = budget {
            budget.book_upkeep(kind, bytes, now_ns);
        }
        reserve.unapplied.push_back(next);
        true
    }

    /// Counts this group as congested. Returns the time that a command of `bytes` would take if the whole budget were
    /// divided evenly among the congested groups.
    fn cost_ns(&mut self, budget: &DiskBudget, bytes: u64, now_ns: u64) -> u64 {
        let groups = budget.congested_groups();
        if groups.add(&mut self.last_counted, now_ns) {
            self.share_spent_until_ns = now_ns.saturating_sub(BURST_NS);
        }
        budget.command_cost_ns(bytes, now_ns) * groups.get(now_ns)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: u64 = 1_000_000;

    /// Returns a budget under which 900 bytes take a millisecond.
    fn budget() -> DiskBudget {
        DiskBudget::new(None, Some(1_000_000)).unwrap()
    }

    /// Each group offers a command of its cost in each millisecond, for 100 seconds. Returns the percentage of the
    /// budget that each group gets through its share.
    fn shares<const N: usize>(costs_ms: [u64; N]) -> [u64; N] {
        let budget = budget();
        let mut groups = costs_ms.map(|cost_ms| (CongestionPasses::default(), cost_ms, 0));
        for now_ns in (5_000..105_000).map(|it| it * MS) {
            for (passes, cost_ms, used_ms) in &mut groups {
                *used_ms += *cost_ms * u64::from(passes.try_share(&budget, *cost_ms * 900, now_ns));
            }
        }
        groups.map(|(_, _, used_ms)| (used_ms + 500) / 1_000)
    }

    #[test]
    fn half_of_the_budget_is_divided_evenly_whatever_the_sizes_of_the_commands() {
        assert_eq!(shares([3]), [50]);
        assert_eq!(shares([1, 5, 20, 100, 200]), [10; 5]);
    }

    #[test]
    fn the_reserve_is_bounded() {
        let admitted = |budget: Option<&DiskBudget>, applied: fn(u64) -> u64| {
            let (mut passes, mut last) = (CongestionPasses::default(), 0);
            for now_ns in (1_000..9_000).map(|it| it * MS) {
                let indexes = (Index::new(applied(last)), Index::new(last + 1));
                let command = (UpkeepKind::Always, 4_500);
                last += u64::from(passes.try_reserve(budget, command, indexes, now_ns));
            }
            last
        };
        assert_eq!(admitted(None, |_| 0), UPKEEP_COMMANDS_MAX as u64);
        assert_eq!(admitted(None, |last| last), 8_000);
        assert_eq!(admitted(Some(&budget()), |last| last), 104);
    }

    /// Of 100 congested groups, `users` offer a renewal in each millisecond, for 100 seconds. Returns the permille of
    /// the budget that all renewals get.
    fn permille_of_renewals(users: usize) -> u64 {
        let (budget, mut admitted) = (budget(), 0);
        let mut groups = [(); 100].map(|()| CongestionPasses::default());
        for now_ns in (5_000..105_000).map(|it| it * MS) {
            for (number, passes) in groups.iter_mut().enumerate() {
                passes.try_share(&budget, 90_000, now_ns);
                let (command, indexes) = ((UpkeepKind::Always, 900), (Index::ZERO, Index::new(1)));
                let is_user = number < users;
                admitted += u64::from(
                    is_user && passes.try_reserve(Some(&budget), command, indexes, now_ns),
                );
            }
        }
        admitted / 100
    }

    #[test]
    fn a_group_gets_what_other_congested_groups_leave_of_the_reserve() {
        for users in [1, 10, 100] {
            let permille = permille_of_renewals(users);
            assert!((60..=75).contains(&permille), "{permille} for {users}");
        }
    }

    #[test]
    fn a_flood_of_deletions_leaves_the_reserve_of_renewals_alone() {
        let (budget, mut passes, mut last) = (budget(), CongestionPasses::default(), 0);
        let mut admit = |kind| {
            last += 1;
            passes.try_reserve(
                Some(&budget),
                (kind, 900),
                (Index::ZERO, Index::new(last)),
                0,
            )
        };
        while admit(UpkeepKind::ThisTime) {}
        assert!(admit(UpkeepKind::Always));
    }
}
