//! Defines the configuration of a Raft group (its voters and learners), and its encoding in log entries.
//!
//! While the voters change, a configuration has two sets of them: `voters` has the new ones and `outgoing_voters` the
//! old ones. Every decision then needs a majority of both sets (joint consensus, thesis 4.3). At other times,
//! `outgoing_voters` is empty.
//!
//! Version 1 of the encoding has this layout:
//!
//! ```text
//!   byte 0       the version
//!   bytes 1-3    the lengths of `voters`, `outgoing_voters` and `learners`, one byte each
//!   from byte 4  the members of these lists in that order, each as replica number and node id (u16, little endian)
//! ```
//!
//! Version 2 is written only if version 1 cannot represent the configuration. It allows more members, and appends two
//! fields:
//! * The history lists the group's forced recoveries, in which an operator let the group continue without its quorum.
//! * The [`Plan`] holds what later membership changes need to know, such as the greatest replica number ever used and
//!   each learner's *intent*. An intent says whether the learner is meant to become a voter or to stay a non-voter.
//!
//! Version 3 has the layout of version 2, and says that the group is *sealed* (see [`Plan::is_sealed`]).
//!
//! Invariants of a configuration that was decoded or checked:
//! * Each list is sorted by replica number and has no duplicates. A number refers to the same node in all lists.
//! * There is at least one voter. Each set of voters has at most [`VOTERS_MAX`] members, and the group has at most
//!   [`MEMBERS_MAX`].
//! * No learner is in `voters`. A learner may be in `outgoing_voters`, if it is a voter that is being demoted.
//! * Only learners have an intent.

use crate::interface::plan::{LearnerIntent, NO_PLAN, Plan};
use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;
use margay_types::{History, NodeId, ReplicaNumber};

/// The maximum number of voters. In a joint configuration, the limit applies to the old and the new voters separately.
pub const VOTERS_MAX: usize = 7;
/// The maximum number of members of a group, including learners. This allows one member on each of 64 nodes, plus a few
/// new members that are replacing others.
pub const MEMBERS_MAX: usize = 72;
/// The maximum number of members in version 1 of the encoding.
const VERSION_1_MEMBERS_MAX: usize = 16;

const VERSION_1: u8 = 1;
const VERSION_2: u8 = 2;
const VERSION_SEALED: u8 = 3;
const HEADER_BYTES: usize = 4;
/// The encoded size of one member.
const MEMBER_BYTES: usize = 4;

const _: () = assert!(
    VOTERS_MAX <= MEMBERS_MAX && MEMBERS_MAX <= u8::MAX as usize,
    "counts are bytes"
);

/// A member of a group: a replica, and the node that holds it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Member {
    /// The replica's number, which identifies it within the group.
    pub number: ReplicaNumber,
    /// The node that holds the replica.
    pub node: NodeId,
}

/// The voters and learners of a group (thesis 4).
///
/// The default value has no members. It is the configuration of a new replica that has not received one yet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Configuration {
    /// The voters. In a joint configuration, the new ones.
    pub voters: Vec<Member>,
    /// In a joint configuration, the old voters; otherwise empty.
    pub outgoing_voters: Vec<Member>,
    /// Members that receive entries but do not vote.
    pub learners: Vec<Member>,
    /// The group's forced recoveries up to this configuration. In a forced recovery, an operator lets the group
    /// continue without its quorum.
    pub history: History,
    /// What later membership changes need to know, such as which learners are meant to become voters. It is boxed,
    /// because most groups never change and have no plan. Set it with [`Configuration::with_plan`].
    pub plan: Option<Box<Plan>>,
}

/// The reason why a configuration is invalid, or cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigurationError {
    /// The encoding is damaged: it is truncated, has trailing bytes, or contains a value that cannot be decoded.
    Malformed,
    /// The encoding has this unknown version, probably because a newer release wrote it.
    Version(u8),
    /// The configuration has no voters.
    NoVoters,
    /// The configuration has more voters or members than a group may have.
    TooMany,
    /// A list is not sorted by replica number, or contains a number twice.
    Order,
    /// The lists are inconsistent: a replica number refers to two nodes, a learner is also in `voters`, an intent
    /// belongs to no learner, or a replica number is 0.
    Contradiction,
}

impl fmt::Display for ConfigurationError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Malformed => write!(formatter, "the configuration's bytes are cut or too many"),
            Self::Version(version) => {
                write!(formatter, "configuration version {version} is unknown")
            }
            Self::NoVoters => write!(formatter, "the configuration has no voter"),
            Self::TooMany => {
                write!(
                    formatter,
                    "more than {VOTERS_MAX} voters or {MEMBERS_MAX} members"
                )
            }
            Self::Order => write!(
                formatter,
                "members are not in strict order of their numbers"
            ),
            Self::Contradiction => write!(formatter, "the lists of members contradict each other"),
        }
    }
}

impl core::error::Error for ConfigurationError {}

impl Configuration {
    /// Returns whether this is a joint configuration, in which decisions need a majority of both the old and the new
    /// voters.
    #[must_use]
    pub fn is_joint(&self) -> bool {
        !self.outgoing_voters.is_empty()
    }

    /// Returns whether the replica is a voter. In a joint configuration, both old and new voters count.
    #[must_use]
    pub fn is_voter(&self, number: ReplicaNumber) -> bool {
        contains(&self.voters, number) || contains(&self.outgoing_voters, number)
    }

    /// Returns whether the replica is a voter or a learner.
    #[must_use]
    pub fn is_member(&self, number: ReplicaNumber) -> bool {
        self.is_voter(number) || contains(&self.learners, number)
    }

    /// Returns whether the replica is the only voter. Always returns `false` for a joint configuration.
    #[must_use]
    pub fn is_only_voter(&self, number: ReplicaNumber) -> bool {
        !self.is_joint() && self.voters.len() == 1 && contains(&self.voters, number)
    }

    /// Returns each member once: first the voters, then the outgoing voters, then the learners.
    pub fn members(&self) -> impl Iterator<Item = Member> + '_ {
        let leaving = self
            .outgoing_voters
            .iter()
            .filter(|member| !contains(&self.voters, member.number));
        let learning = self
            .learners
            .iter()
            .filter(|member| !contains(&self.outgoing_voters, member.number));
        self.voters.iter().chain(leaving).chain(learning).copied()
    }

    /// Returns the node that holds the replica, or `None` if the replica is not a member.
    #[must_use]
    pub fn node_of(&self, number: ReplicaNumber) -> Option<NodeId> {
        self.members()
            .find(|member| member.number == number)
            .map(|member| member.node)
    }

    /// Returns the plan, or an empty plan if the configuration has none.
    #[must_use]
    pub fn plan(&self) -> &Plan {
        self.plan.as_deref().unwrap_or(&NO_PLAN)
    }

    /// Returns this configuration with the given plan.
    ///
    /// The plan's `greatest_number` is needed only if it exceeds the numbers of all members in `voters` and `learners`.
    /// Otherwise it is reset to 0.
    #[must_use]
    pub fn with_plan(self, mut plan: Plan) -> Self {
        let mut remaining = self.voters.iter().chain(&self.learners);
        if remaining.any(|member| member.number >= plan.greatest_number) {
            plan.greatest_number = NO_PLAN.greatest_number;
        }
        let plan = (plan != NO_PLAN).then(|| Box::new(plan));
        Self { plan, ..self }
    }

    /// Returns the greatest replica number that the group has ever used. A new replica must get a greater number.
    #[must_use]
    pub fn greatest_number(&self) -> ReplicaNumber {
        let numbers = self.members().map(|member| member.number);
        numbers.fold(self.plan().greatest_number, Ord::max)
    }

    /// Returns whether the learner is meant to become a voter or to stay a non-voter, or `None` if the plan has no
    /// intent for this replica.
    #[must_use]
    pub fn intent_of(&self, number: ReplicaNumber) -> Option<LearnerIntent> {
        let mut intents = self.plan().intents.iter();
        intents.find(|it| it.0 == number).map(|it| it.1)
    }

    /// Returns whether the replica is passive: a learner that is meant to stay a non-voter, and that the group never
    /// waits for. A learner that is still an outgoing voter is not passive yet.
    #[must_use]
    pub fn is_passive(&self, number: ReplicaNumber) -> bool {
        let intent = self.intent_of(number);
        intent.is_some_and(|intent| intent != LearnerIntent::Vote) && !self.is_voter(number)
    }

    /// Returns whether version 1 of the encoding can represent this configuration. Older releases of Margay can read
    /// only that version.
    #[must_use]
    pub fn fits_version_1(&self) -> bool {
        self.history.is_first()
            && *self.plan() == NO_PLAN
            && self.members().count() <= VERSION_1_MEMBERS_MAX
    }

    /// Returns whether the payload of a configuration entry is encoded in version 1.
    #[must_use]
    pub fn is_version_1_payload(bytes: &[u8]) -> bool {
        bytes.first() == Some(&VERSION_1)
    }

    /// Returns whether the payload of a configuration entry says that the group is sealed.
    #[must_use]
    pub fn is_sealed_payload(bytes: &[u8]) -> bool {
        bytes.first() == Some(&VERSION_SEALED)
    }

    /// Returns the final configuration that follows this joint configuration, by dropping the outgoing voters.
    #[must_use]
    pub fn without_outgoing(&self) -> Self {
        assert!(
            self.is_joint(),
            "only a joint configuration has a final one: {self:?}"
        );
        let final_configuration = Self {
            outgoing_voters: Vec::new(),
            ..self.clone()
        };
        assert!(
            final_configuration.check() == Ok(()),
            "{self:?} ends in what is no configuration"
        );
        final_configuration
    }

    /// Checks that the configuration satisfies the invariants in the module documentation.
    ///
    /// # Errors
    /// Returns the first violation that is found.
    pub fn check(&self) -> Result<(), ConfigurationError> {
        if self.voters.is_empty() {
            return Err(ConfigurationError::NoVoters);
        }
        if self.voters.len() > VOTERS_MAX || self.outgoing_voters.len() > VOTERS_MAX {
            return Err(ConfigurationError::TooMany);
        }
        for list in [&self.voters, &self.outgoing_voters, &self.learners] {
            if !list.is_sorted_by(|a, b| a.number < b.number) {
                return Err(ConfigurationError::Order);
            }
        }
        if self.members().count() > MEMBERS_MAX {
            return Err(ConfigurationError::TooMany);
        }
        let is_consistent = |member: &Member| {
            member.number.number() != 0 && self.node_of(member.number) == Some(member.node)
        };
        let all_listed = self
            .voters
            .iter()
            .chain(&self.outgoing_voters)
            .chain(&self.learners);
        let has_voting_learner = self
            .learners
            .iter()
            .any(|member| contains(&self.voters, member.number));
        let intents = &self.plan().intents;
        if !intents.is_sorted_by(|a, b| a.0 < b.0) {
            return Err(ConfigurationError::Order);
        }
        let has_stray_intent = intents.iter().any(|it| !contains(&self.learners, it.0));
        if has_voting_learner
            || has_stray_intent
            || !all_listed.copied().all(|member| is_consistent(&member))
        {
            return Err(ConfigurationError::Contradiction);
        }
        Ok(())
    }

    /// Encodes the configuration as the payload of a log entry, and appends that to `bytes`.
    pub fn encode(&self, bytes: &mut Vec<u8>) {
        assert_eq!(self.check(), Ok(()), "only what can be decoded is encoded");
        let start = bytes.len();
        let is_version_1 = self.fits_version_1();
        bytes.push(match (is_version_1, self.plan().is_sealed) {
            (true, _) => VERSION_1,
            (false, false) => VERSION_2,
            (false, true) => VERSION_SEALED,
        });
        for list in [&self.voters, &self.outgoing_voters, &self.learners] {
            bytes.push(u8::try_from(list.len()).expect("checked against MEMBERS_MAX"));
        }
        for member in self
            .voters
            .iter()
            .chain(&self.outgoing_voters)
            .chain(&self.learners)
        {
            bytes.extend_from_slice(&member.number.number().to_le_bytes());
            bytes.extend_from_slice(&member.node.number().to_le_bytes());
        }
        if !is_version_1 {
            self.history.encode(bytes);
            self.plan().encode(bytes);
        }
        debug_assert!(
            bytes.get(start..).map(Self::decode) == Some(Ok(self.clone())),
            "{self:?} is written as {:?}",
            bytes.get(start..)
        );
    }

    /// Decodes the payload of a configuration entry, as written by [`Configuration::encode`].
    ///
    /// # Errors
    /// Fails if the bytes are malformed, have an unknown version, or describe an invalid configuration.
    pub fn decode(bytes: &[u8]) -> Result<Self, ConfigurationError> {
        let (&[version, voters, outgoing, learners], rest) = bytes
            .split_first_chunk::<HEADER_BYTES>()
            .ok_or(ConfigurationError::Malformed)?;
        if !(VERSION_1..=VERSION_SEALED).contains(&version) {
            return Err(ConfigurationError::Version(version));
        }
        let counts = [voters, outgoing, learners].map(usize::from);
        let expected_bytes = counts.iter().sum::<usize>() * MEMBER_BYTES;
        let split = rest.split_at_checked(expected_bytes);
        let (rest, after) = split.ok_or(ConfigurationError::Malformed)?;
        let (history, after) = match version {
            VERSION_1 => (History::FIRST, after),
            _ => History::decode(after).ok_or(ConfigurationError::Malformed)?,
        };
        let (plan, after) = match version {
            VERSION_1 => (Plan::default(), after),
            _ => Plan::decode(after, version == VERSION_SEALED)
                .ok_or(ConfigurationError::Malformed)?,
        };
        if !after.is_empty() {
            return Err(ConfigurationError::Malformed);
        }
        let mut members = rest.as_chunks().0.iter().map(decode_member);
        let [voters, outgoing_voters, learners] =
            counts.map(|count| members.by_ref().take(count).collect());
        let configuration = Self {
            voters,
            outgoing_voters,
            learners,
            history,
            plan: (plan != NO_PLAN).then(|| Box::new(plan)),
        };
        configuration.check().map(|()| configuration)
    }
}

fn decode_member(bytes: &[u8; MEMBER_BYTES]) -> Member {
    let &[number_low, number_high, node_low, node_high] = bytes;
    Member {
        number: ReplicaNumber::new(u16::from_le_bytes([number_low, number_high])),
        node: NodeId::new(u16::from_le_bytes([node_low, node_high])),
    }
}

fn contains(list: &[Member], number: ReplicaNumber) -> bool {
    list.iter().any(|member| member.number == number)
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;

    fn members(numbers: &[u16]) -> Vec<Member> {
        let member = |&n| Member {
            number: ReplicaNumber::new(n),
            node: NodeId::new(n.wrapping_add(10)),
        };
        numbers.iter().map(member).collect()
    }

    fn configuration(voters: &[u16], outgoing: &[u16], learners: &[u16]) -> Configuration {
        Configuration {
            voters: members(voters),
            outgoing_voters: members(outgoing),
            learners: members(learners),
            ..Configuration::default()
        }
    }

    #[test]
    fn encoding_round_trips() {
        for it in [
            configuration(&[1], &[], &[]),
            configuration(&[1, 2, 4], &[1, 2, 3], &[3, 5]),
            configuration(
                &[1, 2, 3, 4, 5, 6, 7],
                &[],
                &[8, 9, 10, 11, 12, 13, 14, 15, 16],
            ),
        ] {
            let mut bytes = Vec::new();
            it.encode(&mut bytes);
            assert_eq!(Configuration::decode(&bytes), Ok(it));
        }
    }

    #[test]
    fn truncated_or_trailing_bytes_are_rejected() {
        let mut bytes = Vec::new();
        configuration(&[1, 2], &[], &[3]).encode(&mut bytes);
        for cut in 0..bytes.len() {
            assert_eq!(
                Configuration::decode(&bytes[..cut]),
                Err(ConfigurationError::Malformed)
            );
        }
        bytes.push(0);
        assert_eq!(
            Configuration::decode(&bytes),
            Err(ConfigurationError::Malformed)
        );
    }

    #[test]
    fn version_2_is_used_only_if_version_1_is_insufficient() {
        let number = ReplicaNumber::new;
        let plain = configuration(&[1, 2], &[], &[3]);
        let with = |greatest_number, intents| {
            plain.clone().with_plan(Plan {
                greatest_number: number(greatest_number),
                intents,
                ..Plan::default()
            })
        };
        assert_eq!(with(3, vec![]), plain);
        assert_eq!(with(9, vec![]).greatest_number(), number(9));
        let stray = with(0, vec![(number(2), LearnerIntent::Passive)]);
        assert_eq!(stray.check(), Err(ConfigurationError::Contradiction));
        let many = |final_configuration| {
            configuration(&[1], &[], &(2..=final_configuration).collect::<Vec<_>>())
        };
        assert_eq!(many(73).check(), Err(ConfigurationError::TooMany));
        let demoted = with(0, vec![(number(3), LearnerIntent::Demoted)]);
        for it in [with(9, vec![]), demoted, many(17), many(72)] {
            let mut bytes = Vec::new();
            it.encode(&mut bytes);
            assert!(!Configuration::is_version_1_payload(&bytes));
            assert!((0..bytes.len()).all(|cut| Configuration::decode(&bytes[..cut]).is_err()));
            assert_eq!(Configuration::decode(&bytes), Ok(it));
        }
    }

    #[test]
    fn the_error_reports_an_unknown_version() {
        let mut bytes = Vec::new();
        configuration(&[1], &[], &[]).encode(&mut bytes);
        bytes[0] = 9;
        assert_eq!(
            Configuration::decode(&bytes),
            Err(ConfigurationError::Version(9))
        );
    }

    #[test]
    fn invalid_configurations_are_rejected() {
        use ConfigurationError::{Contradiction, NoVoters, Order, TooMany};
        assert_eq!(configuration(&[], &[], &[1]).check(), Err(NoVoters));
        assert_eq!(configuration(&[2, 1], &[], &[]).check(), Err(Order));
        assert_eq!(configuration(&[1, 1], &[], &[]).check(), Err(Order));
        assert_eq!(
            configuration(&[1, 2], &[], &[2]).check(),
            Err(Contradiction)
        );
        assert_eq!(configuration(&[0, 2], &[], &[]).check(), Err(Contradiction));
        assert_eq!(
            configuration(&[1, 2, 3, 4, 5, 6, 7, 8], &[], &[]).check(),
            Err(TooMany)
        );
        let mut two_nodes = configuration(&[1, 2], &[], &[]);
        two_nodes.outgoing_voters = vec![Member {
            number: ReplicaNumber::new(1),
            node: NodeId::new(99),
        }];
        assert_eq!(two_nodes.check(), Err(Contradiction));
    }

    #[test]
    fn members_are_listed_once() {
        let joint = configuration(&[1, 2, 4], &[1, 2, 3], &[3, 5]);
        let numbers: Vec<u16> = joint
            .members()
            .map(|member| member.number.number())
            .collect();
        assert_eq!(numbers, [1, 2, 4, 3, 5]);
    }
}
