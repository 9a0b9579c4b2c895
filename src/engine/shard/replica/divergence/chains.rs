//! Collects the effect chains that members report to their leader, and decides which chain is right if they differ.
//!
//! An *effect chain* is a running hash of everything that a state machine has produced by applying entries. Replicas
//! that applied the same entries have the same chain, unless the machine is nondeterministic or faulty.
//!
//! A reported chain that differs from the leader's opens a *dispute* about that index. The leader asks the other voters
//! for their chains at the index, and the majority decides.

use margay_types::{Index, ReplicaNumber};

/// How long a leader waits for missing reports before it decides with those that it has.
const REPORT_TIMEOUT_NS: u64 = 10_000_000_000;

/// How long a leader waits before it repeats its request for the missing reports.
const REQUEST_INTERVAL_NS: u64 = 50_000_000;

/// An effect chain: the hash of everything that a machine has produced up to some index.
pub(crate) type Chain = [u8; 16];

/// The chains that a leader has received from other members.
#[derive(Debug, Default)]
pub(crate) struct ChainReports {
    /// The reports for indexes that the leader has not applied yet. Only the newest report of each member is kept.
    pub(super) early: Vec<(ReplicaNumber, Index, Chain)>,
    /// For each member, the highest index at which its chain was equal to the leader's.
    matched: Vec<(ReplicaNumber, Index)>,
    pub(super) dispute: Option<Dispute>,
    /// The index for which the leader last requested chains, and the time of that request.
    last_request: Option<(Index, u64)>,
}

/// An open dispute: the chains at an index where a member differs from the leader.
#[derive(Debug)]
pub(super) struct Dispute {
    pub(super) index: Index,
    /// The leader's chain at `index`.
    pub(super) own: Chain,
    since_ns: u64,
    /// The chains that other members have reported for `index`, and that differ from `own`.
    pub(super) dissenters: Vec<(ReplicaNumber, Chain)>,
}

/// The decision about the chains at one index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Too few chains are known to decide.
    Wait,
    /// A majority of the voters has this chain. Replicas with a different chain must stop their machines.
    Majority(Chain),
    /// No chain has a majority, although all voters have reported or the timeout has passed.
    NoMajority,
}

/// Replaces the previous report of a member.
fn replace_report<T>(reports: &mut Vec<(ReplicaNumber, T)>, from: ReplicaNumber, report: T) {
    reports.retain(|(member, _)| *member != from);
    reports.push((from, report));
}

impl ChainReports {
    /// Returns whether a dispute is open.
    pub(crate) fn is_disputed(&self) -> bool {
        self.dispute.is_some()
    }

    /// Compares the `chain` that the member `from` has reported for `index` with the leader's chain `own` at that
    /// index. Records a match, or opens or updates the dispute.
    pub(crate) fn compare(
        &mut self,
        from: ReplicaNumber,
        index: Index,
        chain: Chain,
        own: Chain,
        now_ns: u64,
    ) {
        if chain == own {
            if !self.has_matched(from, index) {
                replace_report(&mut self.matched, from, index);
            }
            if let Some(known) = &mut self.dispute
                && index >= known.index
            {
                // The member matches the leader at or after the disputed index. Any differing chain that it reported
                // earlier came from a machine that has since been replaced.
                known.dissenters.retain(|(member, _)| *member != from);
            }
            return;
        }
        match &mut self.dispute {
            Some(known) if known.index == index => {
                replace_report(&mut known.dissenters, from, chain)
            }
            // Only one index is disputed at a time. Ignore a mismatch at an earlier index, because the leader will ask
            // that member about the disputed one. Also ignore a member that is already part of the dispute. Any other
            // mismatch moves the dispute to the later index.
            Some(known) if index < known.index || known.has_dissenter(from) => {}
            known => {
                let since_ns = known.as_ref().map_or(now_ns, |known| known.since_ns);
                *known = Some(Dispute {
                    index,
                    own,
                    since_ns,
                    dissenters: vec![(from, chain)],
                });
            }
        }
    }

    /// Returns whether the chains at the disputed index should be requested now, and if so records the request. Without
    /// this rate limit, each response would trigger new requests to all members, and the messages would multiply.
    pub(super) fn take_due_request(&mut self, now_ns: u64) -> bool {
        let index = self.dispute.as_ref().map(|it| it.index);
        let is_recent = |(at, at_ns)| Some(at) == index && now_ns < at_ns + REQUEST_INTERVAL_NS;
        if self.last_request.is_some_and(is_recent) {
            return false;
        }
        self.last_request = index.map(|index| (index, now_ns));
        true
    }

    /// Returns whether `voter` has matched the leader's chain at index `up_to` or later. A chain covers all earlier
    /// entries, so a later match implies a match at `up_to`.
    pub(super) fn has_matched(&self, voter: ReplicaNumber, up_to: Index) -> bool {
        let mut matched = self.matched.iter();
        matched.any(|(member, index)| *member == voter && *index >= up_to)
    }

    /// Decides the open dispute by a majority of the `voters`. `own` is the leader's replica number. Returns
    /// `Verdict::Wait` if no dispute is open.
    pub(super) fn decide(
        &self,
        own: ReplicaNumber,
        voters: &[ReplicaNumber],
        now_ns: u64,
    ) -> Verdict {
        let Some(known) = &self.dispute else {
            return Verdict::Wait;
        };
        let is_equal = |voter: &ReplicaNumber| self.has_matched(*voter, known.index);
        let chain = |voter: &ReplicaNumber| {
            let mut dissenters = known.dissenters.iter();
            let other = dissenters.find(|(member, _)| member == voter);
            let is_own = *voter == own || is_equal(voter);
            other
                .map(|(_, chain)| *chain)
                .or(is_own.then_some(known.own))
        };
        let chains: Vec<Chain> = voters.iter().filter_map(chain).collect();
        let has_majority = |chain: &&Chain| {
            let same = chains.iter().filter(|other| other == chain);
            same.count() > voters.len() / 2
        };
        let has_timed_out = now_ns.saturating_sub(known.since_ns) > REPORT_TIMEOUT_NS;
        match chains.iter().find(has_majority) {
            Some(majority) => Verdict::Majority(*majority),
            None if chains.len() >= voters.len() || has_timed_out => Verdict::NoMajority,
            None => Verdict::Wait,
        }
    }
}

impl Dispute {
    /// Returns whether `member` has reported a chain for the disputed index that differs from the leader's.
    pub(crate) fn has_dissenter(&self, member: ReplicaNumber) -> bool {
        self.dissenters.iter().any(|(known, _)| *known == member)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_for_chains_are_rate_limited() {
        let (mut reports, index) = (ChainReports::default(), Index::new(64));
        reports.compare(ReplicaNumber::new(2), index, [2; 16], [1; 16], 0);
        assert!(reports.take_due_request(0));
        reports.compare(ReplicaNumber::new(3), index, [1; 16], [1; 16], 1);
        assert!(!reports.take_due_request(1));
        assert!(reports.take_due_request(REQUEST_INTERVAL_NS));
    }

    const A: Chain = [1; 16];
    const B: Chain = [2; 16];
    const C: Chain = [3; 16];

    const LEADER: ReplicaNumber = ReplicaNumber::new(1);

    /// Returns the verdict of a leader whose own chain is always `A`, once `after_ns` have passed since the reports.
    /// `voters` is the number of voters. Each report consists of a replica number, an index and a chain.
    fn verdict_of(voters: u16, reports: &[(u16, u64, Chain)], after_ns: u64) -> Verdict {
        let mut chains = ChainReports::default();
        for (from, index, chain) in reports {
            chains.compare(ReplicaNumber::new(*from), Index::new(*index), *chain, A, 0);
        }
        let voters: Vec<ReplicaNumber> = (1..=voters).map(ReplicaNumber::new).collect();
        chains.decide(LEADER, &voters, after_ns)
    }

    #[test]
    fn a_majority_of_equal_chains_decides() {
        assert_eq!(
            verdict_of(3, &[(2, 7, A), (3, 7, A)], u64::MAX),
            Verdict::Wait
        );
        assert_eq!(
            verdict_of(3, &[(2, 7, B)], 0),
            Verdict::Wait,
            "the third may know"
        );
        assert_eq!(
            verdict_of(3, &[(2, 7, B), (3, 7, A)], 0),
            Verdict::Majority(A)
        );
        let against_leader = verdict_of(3, &[(2, 7, B), (3, 7, B)], 0);
        assert_eq!(against_leader, Verdict::Majority(B));
    }

    #[test]
    fn a_split_vote_or_a_timeout_gives_no_majority() {
        assert_eq!(verdict_of(2, &[(2, 7, B)], 0), Verdict::NoMajority);
        assert_eq!(
            verdict_of(3, &[(2, 7, B), (3, 7, C)], 0),
            Verdict::NoMajority
        );
        let third_is_away = verdict_of(3, &[(2, 7, B)], REPORT_TIMEOUT_NS + 1);
        assert_eq!(third_is_away, Verdict::NoMajority);
        let one_of_five = verdict_of(5, &[(2, 7, A), (3, 7, B)], REPORT_TIMEOUT_NS + 1);
        assert_eq!(one_of_five, Verdict::NoMajority);
    }

    /// A member that is up to date may never report the disputed index itself, only a later one.
    #[test]
    fn a_later_match_counts_for_the_disputed_index() {
        let later = verdict_of(3, &[(3, 9_000, A), (2, 4_096, B)], 0);
        assert_eq!(later, Verdict::Majority(A));
        let earlier = verdict_of(3, &[(3, 4_000, A), (2, 4_096, B)], 0);
        assert_eq!(earlier, Verdict::Wait);
    }

    #[test]
    fn the_dispute_moves_to_the_later_mismatch() {
        let mut reports = vec![(2, 4_096, B), (3, 8_192, C)];
        assert_eq!(verdict_of(3, &reports, 0), Verdict::Wait);
        reports.push((2, 8_192, C));
        assert_eq!(verdict_of(3, &reports, 0), Verdict::Majority(C));
    }

    #[test]
    fn a_member_that_matches_again_no_longer_dissents() {
        let reports = [(2, 7, B), (2, 9, A)];
        assert_eq!(verdict_of(2, &reports, 0), Verdict::Majority(A));
    }
}
