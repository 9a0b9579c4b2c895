//! The values of `--level` and `--read-from`: the consistency of reads, and the members of a group that receive them.

use clap::ValueEnum;
use margay_client::ReadFrom;
use margay_wire::client::QueryLevel;

/// The consistency of reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Level {
    /// Sees every operation that was completed before the read started.
    Linearizable,
    /// Like `linearizable`, but a leader with a valid lease answers without asking its followers.
    Bounded,
    /// Sees all earlier commands of its own session.
    Sequential,
    /// Never sees an older state than its session has seen before. This holds only with `--read-from leader`, because
    /// other reads have no session.
    Causal,
}

impl Level {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Linearizable => "linearizable",
            Self::Bounded => "bounded",
            Self::Sequential => "sequential",
            Self::Causal => "causal",
        }
    }

    pub(crate) const fn query_level(self) -> QueryLevel {
        match self {
            Self::Linearizable => QueryLevel::Linearizable,
            Self::Bounded => QueryLevel::BoundedLinearizable,
            Self::Sequential => QueryLevel::Sequential,
            Self::Causal => QueryLevel::Causal,
        }
    }
}

/// The members that reads are sent to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum ReadTarget {
    /// The leader of each group.
    Leader,
    /// The followers of each group, in turn.
    Followers,
    /// All members, in turn.
    Any,
}

impl ReadTarget {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Followers => "followers",
            Self::Any => "any",
        }
    }

    pub(crate) const fn read_from(self) -> ReadFrom {
        match self {
            Self::Leader => ReadFrom::Leader,
            Self::Followers => ReadFrom::Followers,
            Self::Any => ReadFrom::Any,
        }
    }
}
