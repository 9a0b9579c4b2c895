//! Holds the texts that `margay explain` prints for each message code. The texts are written for an on-call operator
//! who has just been alerted.
//!
//! Each submodule holds the texts of related codes. (`log` is about the Raft log, and `journal` about events such as
//! leader changes.) A commit that changes the behaviour that a text describes must also update the text. Tests check
//! that the texts mention only existing options, subcommands and codes, and that everything listed in
//! `Explanation::concerns` exists.

mod backup;
mod cluster;
mod cluster_health;
mod configuration;
mod connections;
mod dev;
mod directory;
mod door;
mod history;
mod host;
mod journal;
mod lock;
mod log;
mod lost_state;
mod machines;
mod memory;
mod monitor;
mod nodes;
mod outage;
mod process;
mod reachability;
mod security;
mod tuning;
mod twins;

use super::Code;
use serde::Serialize;

/// The explanation of a message code, as `margay explain` prints it. Each text field is one paragraph.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Explanation {
    /// What happened, and the usual causes.
    pub meaning: &'static str,
    /// The consequences if the operator takes no action.
    pub danger: &'static str,
    /// The steps that Margay has already taken.
    pub done: &'static str,
    /// The steps that the operator should take.
    pub remedy: &'static str,
    /// Mistakes to avoid.
    pub avoid: &'static str,
    /// The names of related items for the operator to look up: settings, options, subcommands, table columns, process
    /// limits and other codes.
    pub concerns: &'static [&'static str],
}

impl Code {
    /// Returns the explanation of this code.
    #[must_use]
    #[expect(clippy::too_many_lines, reason = "a table: one line for each code")]
    pub const fn explanation(self) -> &'static Explanation {
        match self {
            Self::IoUringUnavailable => &process::IO_URING_UNAVAILABLE,
            Self::DirectIoUnavailable => &process::DIRECT_IO_UNAVAILABLE,
            Self::ListenRefused => &process::LISTEN_REFUSED,
            Self::LimitTooLow => &process::LIMIT_TOO_LOW,
            Self::KernelRefused => &process::KERNEL_REFUSED,
            Self::ShardPanicked => &process::SHARD_PANICKED,
            Self::ShardFailed => &process::SHARD_FAILED,
            Self::StopTooLong => &process::STOP_TOO_LONG,
            Self::DirectoryLocked => &directory::DIRECTORY_LOCKED,
            Self::NotFormatted => &directory::NOT_FORMATTED,
            Self::ForeignFile => &directory::FOREIGN_FILE,
            Self::NewerFormat => &directory::NEWER_FORMAT,
            Self::OlderFormat => &directory::OLDER_FORMAT,
            Self::GroupUpgrading => &directory::GROUP_UPGRADING,
            Self::OtherCluster => &directory::OTHER_CLUSTER,
            Self::DirectoryNotEmpty => &directory::DIRECTORY_NOT_EMPTY,
            Self::PermissionDenied => &directory::PERMISSION_DENIED,
            Self::ReadOnly => &directory::READ_ONLY,
            Self::IdentityDamaged => &directory::IDENTITY_DAMAGED,
            Self::DirectoryFailed => &directory::DIRECTORY_FAILED,
            Self::FileUnreadable => &configuration::FILE_UNREADABLE,
            Self::FileMalformed => &configuration::FILE_MALFORMED,
            Self::UnknownSetting => &configuration::UNKNOWN_SETTING,
            Self::ValueRefused => &configuration::VALUE_REFUSED,
            Self::ProfileOverridden => &configuration::PROFILE_OVERRIDDEN,
            Self::UnknownProfile => &configuration::UNKNOWN_PROFILE,
            Self::ValueMissing => &configuration::VALUE_MISSING,
            Self::UnknownMachine => &configuration::UNKNOWN_MACHINE,
            Self::OtherShardCount => &configuration::OTHER_SHARD_COUNT,
            Self::Misused => &configuration::MISUSED,
            Self::ResultLost => &configuration::RESULT_LOST,
            Self::NodeGone => &nodes::NODE_GONE,
            Self::NodeLeft => &nodes::NODE_LEFT,
            Self::NodeNotDone => &nodes::NODE_NOT_DONE,
            Self::NodeRecovering => &monitor::NODE_RECOVERING,
            Self::NodeNotActive => &monitor::NODE_NOT_ACTIVE,
            Self::HttpRefused => &monitor::HTTP_REFUSED,
            Self::StartWaits => &host::START_WAITS,
            Self::DataInMemory => &host::DATA_IN_MEMORY,
            Self::CopyOnWrite => &host::COPY_ON_WRITE,
            Self::LargePages => &host::LARGE_PAGES,
            Self::DiskTooSmall => &host::DISK_TOO_SMALL,
            Self::FewerShards => &host::FEWER_SHARDS,
            Self::NoFlushes => &host::NO_FLUSHES,
            Self::OtherOwner => &host::OTHER_OWNER,
            Self::DoubtfulValue => &host::DOUBTFUL_VALUE,
            Self::FileOverridden => &host::FILE_OVERRIDDEN,
            Self::CoresCrowded => &host::CORES_CROWDED,
            Self::ManagerNotNotified => &host::MANAGER_NOT_NOTIFIED,
            Self::NameNotResolved => &reachability::NAME_NOT_RESOLVED,
            Self::Unreachable => &reachability::UNREACHABLE,
            Self::TimedOut => &reachability::TIMED_OUT,
            Self::OtherProtocol => &reachability::OTHER_PROTOCOL,
            Self::NotMargay => &reachability::NOT_MARGAY,
            Self::OutcomeUnknown => &reachability::OUTCOME_UNKNOWN,
            Self::OtherAddress => &reachability::OTHER_ADDRESS,
            Self::WrongCluster => &reachability::WRONG_CLUSTER,
            Self::OutOfReach => &reachability::OUT_OF_REACH,
            Self::NodeNotBlank => &cluster::NODE_NOT_BLANK,
            Self::DuplicateNode => &cluster::DUPLICATE_NODE,
            Self::Refused => &cluster::REFUSED,
            Self::NoLeader => &cluster::NO_LEADER,
            Self::NotFormed => &cluster::NOT_FORMED,
            Self::Unconfirmed => &cluster::UNCONFIRMED,
            Self::TokenRefused => &cluster::TOKEN_REFUSED,
            Self::NoReplica => &cluster::NO_REPLICA,
            Self::NodeEnded => &dev::NODE_ENDED,
            Self::NodeKilled => &dev::NODE_KILLED,
            Self::ParentEnded => &dev::PARENT_ENDED,
            Self::DoorExposed => &door::DOOR_EXPOSED,
            Self::DoorNotListening => &door::DOOR_NOT_LISTENING,
            Self::DoorWithoutStore => &door::DOOR_WITHOUT_STORE,
            Self::DoorDown => &door::DOOR_DOWN,
            Self::DoorsDisagree => &door::DOORS_DISAGREE,
            Self::ClusterMismatch => &host::CLUSTER_MISMATCH,
            Self::FoundingWaits => &host::FOUNDING_WAITS,
            Self::LockLost => &lock::LOCK_LOST,
            Self::NotStarted => &lock::NOT_STARTED,
            Self::BackupNotWritten => &backup::BACKUP_NOT_WRITTEN,
            Self::BackupDamaged => &backup::BACKUP_DAMAGED,
            Self::BackupUnfit => &backup::BACKUP_UNFIT,
            Self::BackupNotTaken => &backup::BACKUP_NOT_TAKEN,
            Self::RestoreUnfinished => &backup::RESTORE_UNFINISHED,
            Self::BeingRestored => &backup::BEING_RESTORED,
            Self::NumbersMayRepeat => &backup::NUMBERS_MAY_REPEAT,
            Self::NotOneMoment => &backup::NOT_ONE_MOMENT,
            Self::SavedOneByOne => &backup::SAVED_ONE_BY_ONE,
            Self::LogDeviceFailed => &log::LOG_DEVICE_FAILED,
            Self::ReplicaDiverged => &log::REPLICA_DIVERGED,
            Self::ReplicaForgot => &lost_state::REPLICA_FORGOT,
            Self::GroupSplit => &lost_state::GROUP_SPLIT,
            Self::GroupRecovered => &lost_state::GROUP_RECOVERED,
            Self::StateReplaced => &lost_state::STATE_REPLACED,
            Self::CommandsMayBeLost => &lost_state::COMMANDS_MAY_BE_LOST,
            Self::CommitsNothing => &log::COMMITS_NOTHING,
            Self::DiskHangs => &log::DISK_HANGS,
            Self::TooFewReplicas => &cluster_health::TOO_FEW_REPLICAS,
            Self::KeptEntriesLost => &log::KEPT_ENTRIES_LOST,
            Self::PollingOff => &tuning::POLLING_OFF,
            Self::WritesDelayed => &tuning::WRITES_DELAYED,
            Self::SlowWrite => &journal::SLOW_WRITE,
            Self::LeaderChanged => &journal::LEADER_CHANGED,
            Self::LeaderMissing => &journal::LEADER_MISSING,
            Self::LeaderAgain => &journal::LEADER_AGAIN,
            Self::MembersChanged => &journal::MEMBERS_CHANGED,
            Self::VersionsRaised => &journal::VERSIONS_RAISED,
            Self::ClusterFormed => &journal::CLUSTER_FORMED,
            Self::NodeChanged => &journal::NODE_CHANGED,
            Self::OperatorCommand => &journal::OPERATOR_COMMAND,
            Self::LinesLeftOut => &journal::LINES_LEFT_OUT,
            Self::DirectoryGone => &log::DIRECTORY_GONE,
            Self::DamageFound => &log::DAMAGE_FOUND,
            Self::DamagedReplica => &log::DAMAGED_REPLICA,
            Self::StoppedMachine => &log::STOPPED_MACHINE,
            Self::LittleSpace => &log::LITTLE_SPACE,
            Self::LittleHeadroom => &log::LITTLE_HEADROOM,
            Self::LostReplica => &log::LOST_REPLICA,
            Self::UnfitBinary => &log::UNFIT_BINARY,
            Self::ShardSilent => &log::SHARD_SILENT,
            Self::SlowMachine => &log::SLOW_MACHINE,
            Self::MemberBehind => &log::MEMBER_BEHIND,
            Self::NodeStopping => &process::NODE_STOPPING,
            Self::ReplicaReplaced => &log::REPLICA_REPLACED,
            Self::OtherGroup => &history::OTHER_GROUP,
            Self::UnknownReplica => &history::UNKNOWN_REPLICA,
            Self::OtherHistory => &history::OTHER_HISTORY,
            Self::BeingDeleted => &history::BEING_DELETED,
            Self::GroupsDeleted => &history::GROUPS_DELETED,
            Self::EntriesSetAside => &history::ENTRIES_SET_ASIDE,
            Self::GroupForked => &history::GROUP_FORKED,
            Self::OlderDiskInUse => &twins::OLDER_DISK_IN_USE,
            Self::SoleVoterListens => &twins::SOLE_VOTER_LISTENS,
            Self::ReplicasLeft => &history::REPLICAS_LEFT,
            Self::KeyspaceFull => &log::KEYSPACE_FULL,
            Self::LittleMemory => &memory::LITTLE_MEMORY,
            Self::MemoryFull => &memory::MEMORY_FULL,
            Self::StateDoesNotFit => &memory::STATE_DOES_NOT_FIT,
            Self::TypeFlawed => &machines::TYPE_FLAWED,
            Self::TypesChanged => &machines::TYPES_CHANGED,
            Self::QueryPanicked => &machines::QUERY_PANICKED,
            Self::WouldNotFit => &memory::WOULD_NOT_FIT,
            Self::CertificateUnfit => &security::CERTIFICATE_UNFIT,
            Self::CertificateExpires => &security::CERTIFICATE_EXPIRES,
            Self::CertificateLacksHost => &security::CERTIFICATE_LACKS_HOST,
            Self::CertificatesKept => &security::CERTIFICATES_KEPT,
            Self::CertificatesRead => &security::CERTIFICATES_READ,
            Self::CertificateNotMade => &security::CERTIFICATE_NOT_MADE,
            Self::NodeExposed => &configuration::NODE_EXPOSED,
            Self::Unprotected => &security::UNPROTECTED,
            Self::AccessDenied => &security::ACCESS_DENIED,
            Self::TlsRefused => &security::TLS_REFUSED,
            Self::CertificateOfOtherCluster => &security::CERTIFICATE_OF_OTHER_CLUSTER,
            Self::GroupNotLed => &cluster_health::GROUP_NOT_LED,
            Self::NoQuorum => &cluster_health::NO_QUORUM,
            Self::ChangeStuck => &cluster_health::CHANGE_STUCK,
            Self::ChangeUnfinished => &cluster_health::CHANGE_UNFINISHED,
            Self::ZoneStopsGroups => &outage::ZONE_STOPS_GROUPS,
            Self::NodeStopsGroups => &outage::NODE_STOPS_GROUPS,
            Self::DrainForgotten => &outage::DRAIN_FORGOTTEN,
            Self::WouldLoseWrites => &outage::WOULD_LOSE_WRITES,
            Self::StrangerConnected => &connections::STRANGER_CONNECTED,
            Self::HelloRefused => &connections::HELLO_REFUSED,
            Self::HelloLate => &connections::HELLO_LATE,
            Self::FramesBroken => &connections::FRAMES_BROKEN,
            Self::ClientDoesNotRead => &connections::CLIENT_DOES_NOT_READ,
            Self::TooManyConnections => &connections::TOO_MANY_CONNECTIONS,
            Self::PeerUnreachable => &connections::PEER_UNREACHABLE,
            Self::AcceptFailed => &connections::ACCEPT_FAILED,
            Self::ConnectionVanished => &connections::CONNECTION_VANISHED,
            Self::NameUnresolved => &connections::NAME_UNRESOLVED,
            Self::ShardTakesNoConnections => &connections::SHARD_TAKES_NO_CONNECTIONS,
            Self::FrameUnfinished => &connections::FRAME_UNFINISHED,
            Self::PeerDoesNotRead => &connections::PEER_DOES_NOT_READ,
            Self::TwinRefused => &twins::TWIN_REFUSED,
            Self::NodeIsTwin => &twins::NODE_IS_TWIN,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parts(explanation: &Explanation) -> [(&'static str, &'static str); 5] {
        [
            ("meaning", explanation.meaning),
            ("danger", explanation.danger),
            ("done", explanation.done),
            ("remedy", explanation.remedy),
            ("avoid", explanation.avoid),
        ]
    }

    #[test]
    fn every_explanation_has_well_formed_paragraphs() {
        for code in Code::ALL {
            let explanation = code.explanation();
            for (name, text) in parts(explanation) {
                assert!(text.len() > 10, "{code} {name}: {text:?}");
                let first = text.chars().next().expect("it is not empty");
                assert!(
                    first.is_uppercase() || first == '`',
                    "{code} {name}: {text}"
                );
                assert!(text.ends_with('.'), "{code} {name}: {text}");
                assert!(!text.contains("  "), "{code} {name} has a gap: {text}");
                assert_eq!(text.matches('`').count() % 2, 0, "{code} {name}: {text}");
            }
            assert!(!explanation.concerns.is_empty(), "{code} concerns nothing");
        }
    }

    #[test]
    fn no_two_codes_have_the_same_explanation_or_remedy() {
        for (index, code) in Code::ALL.iter().enumerate() {
            for other in &Code::ALL[index + 1..] {
                let (left, right) = (code.explanation(), other.explanation());
                assert_ne!(left, right, "{code} and {other}");
                assert_ne!(left.meaning, right.meaning, "{code} and {other}");
                assert_ne!(left.remedy, right.remedy, "{code} and {other}");
            }
        }
    }

    #[test]
    fn non_fatal_codes_do_not_mention_an_exit_code() {
        for code in Code::ALL {
            let mentions_exit_code = parts(code.explanation())
                .iter()
                .any(|(_, text)| text.contains("exit code"));
            let is_non_fatal = code.exit() == crate::codes::Exit::Done;
            assert!(!(mentions_exit_code && is_non_fatal), "{code}");
        }
    }
}
