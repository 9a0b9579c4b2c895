//! Lists the kinds of frames, with the number and the sender of each.
//!
//! The comment of a kind names, in parentheses, the module or type that defines its body. It may also say when the kind
//! can be sent:
//!
//! * "Since protocol N": the receiver must have offered protocol version N or later in its *hello*, the handshake of
//!   the connection.
//! * "Since rules version N": the cluster's *rules version* must be at least N. That is the feature level that the
//!   nodes have agreed on, and an upgrade raises it.
//!
//! An operator need not wait for the rules version. It may send such a request to any node that has offered protocol
//! version N, but the node may refuse the request until the upgrade.
//!
//! The comments use these terms:
//!
//! * A *group* is a Raft group. *Group 0* holds the cluster's metadata.
//! * A *keyspace* is a named set of groups that run the same state machine.
//! * The *node table* is the list of the cluster's nodes.
//! * In a *forced recovery*, an operator lets a group continue without its quorum.
//! * An *effect chain* is a running hash of everything that a replica's state machine has produced.
//! * A *kept entry* is a log entry that a state machine retains as part of its state.

use crate::error::WireError;

/// Who may send frames of a given kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Sender {
    /// A node sends the frame to another node. See `peer::PeerFrame`.
    Peer,
    /// A client sends the frame. See `client::ClientRequest`.
    Client,
    /// An operator sends the frame. See `admin::OperatorRequest`.
    Operator,
    /// The frame is an operator's request that clients may send too.
    ClientOrOperator,
    /// A node sends the frame to a client or an operator.
    Server,
}

macro_rules! kinds {
    ($($(#[doc = $text:literal])* $name:ident = $number:literal, $sender:ident;)*) => {
        /// The kind of a frame, which determines the format of its body.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(u16)]
        #[non_exhaustive]
        pub enum FrameKind {
            $($(#[doc = $text])* $name = $number,)*
        }

        impl FrameKind {
            /// All kinds.
            pub const ALL: &'static [Self] = &[$(Self::$name),*];

            /// Returns the kind with this number, or `None` if this version does not know it.
            #[must_use]
            pub const fn from_number(number: u16) -> Option<Self> {
                match number {
                    $($number => Some(Self::$name),)*
                    _ => None,
                }
            }

            /// Returns who may send frames of this kind.
            #[must_use]
            pub const fn sender(self) -> Sender {
                match self {
                    $(Self::$name => Sender::$sender,)*
                }
            }
        }
    };
}

kinds! {
    /// A Raft append request of one group, with its log records (`peer`).
    PeerAppend = 0x0101, Peer;
    /// A batch of small Raft messages, from any number of groups (`peer`).
    PeerMessages = 0x0102, Peer;
    /// Compares the effect chains of replicas (`peer`). Since protocol 2.
    PeerChains = 0x0103, Peer;
    /// Reports whether a shard has free space for commands (`peer`). Since protocol 2.
    PeerFreeSpace = 0x0104, Peer;
    /// A shard's heartbeat (`peer`). It also lists the groups that stop their own heartbeats because they are idle,
    /// or that resume them. Since protocol 2.
    PeerQuiescence = 0x0105, Peer;
    /// Reports the *stamps* of groups (`peer`). A stamp is a number that distinguishes groups with the same id.
    /// Since rules version 4.
    PeerStamps = 0x0106, Peer;
    /// Asks a node to create a replica (`peer`). Since rules version 4.
    PeerInvitation = 0x0108, Peer;
    /// Carries repair requests, which ask leaders to replace the sender's damaged replicas (`peer`). Since protocol
    /// 4.
    PeerRepairRequests = 0x010A, Peer;
    /// One message in the transfer of a checkpoint (a snapshot): an offer, a request or a chunk (`peer`). Since
    /// protocol 4.
    PeerStream = 0x0107, Peer;
    /// Lists the nodes whose data directories were replaced (`peer`). Since rules version 4.
    PeerPlaces = 0x010B, Peer;
    /// Requests or carries the log entries that a damaged replica lacks (`peer`). Since rules version 4.
    PeerMissing = 0x010C, Peer;

    /// Opens a session (`client`).
    Open = 0x0201, Client;
    /// Binds a session to this connection (`client`).
    Attach = 0x0202, Client;
    /// A command of a session that is bound to this connection (`client`).
    Command = 0x0203, Client;
    /// A query, with or without a session (`client`).
    Query = 0x0204, Client;
    /// Keeps the listed sessions of a connection alive (`client`).
    KeepAlive = 0x0205, Client;
    /// Closes a session (`client`).
    Close = 0x0206, Client;
    /// Asks for the cluster map, which says where the groups are (`admin::Map`).
    Map = 0x0207, ClientOrOperator;
    /// Asks for a session's events on this connection, or acknowledges them (`client`).
    Listen = 0x0208, Client;
    /// A command without a session (`client`).
    LooseCommand = 0x0209, Client;

    /// The response to one request of a client or an operator (`client`).
    Response = 0x0301, Server;
    /// A notification from a state machine to a session (`client`).
    Event = 0x0302, Server;

    /// Asks a node for its identity (`admin::NodeInfo`).
    NodeInfo = 0x0401, ClientOrOperator;
    /// Forms a cluster (`admin::Bootstrap`), or reserves a node for a cluster that is about to be formed
    /// (`admin::Claim`).
    Bootstrap = 0x0402, Operator;
    /// Creates a keyspace (`admin::KeyspaceCreate` or `admin::KeyspaceCreateSpread`).
    KeyspaceCreate = 0x0403, Operator;
    /// Lists keyspaces (`admin::KeyspaceListRequest`), or describes one (`admin::KeyspaceDetailsRequest`).
    KeyspaceList = 0x0404, Operator;
    /// Asks for the state of a node and its replicas (`admin::StatusRequest`).
    Status = 0x0405, Operator;
    /// Asks for the effect chain of a replica (`admin::ChainRequest`).
    Chain = 0x0406, Operator;
    /// Reads or raises the cluster's versions (`admin::UpgradeRequest`). Since protocol 2.
    Upgrade = 0x0407, Operator;
    /// Deletes a keyspace (`admin::KeyspaceDelete`). Since rules version 4.
    KeyspaceDelete = 0x0408, Operator;
    /// Replaces a replica of a group (`admin::ReplicaReplace`). Since rules version 4.
    GroupMembers = 0x0409, Operator;
    /// Replaces a lost node with a node that has no data (`admin::NodeReplace`). Since rules version 4.
    NodeReplace = 0x040A, Operator;
    /// Lets a group without a quorum continue (`admin::ReplicaRecover`). Since rules version 4.
    ReplicaRecover = 0x040B, Operator;
    /// Skips the call that made a group's state machine panic (`admin::GroupSkip`). Since rules version 5.
    GroupSkip = 0x040C, Operator;
    /// Shares the node table, or facts about the sending node (`peer`). Since rules version 6.
    PeerNodes = 0x010D, Peer;
    /// Asks a group to change its members as group 0 has decided, or responds to that request (`peer`). Since rules
    /// version 6.
    PeerSteps = 0x0110, Peer;
    /// Lists the forced recoveries of a group that the sender's replica knows of (`peer`). Since rules version 6.
    PeerHistory = 0x0114, Peer;
    /// Begins an attempt at a forced recovery: the node promises to reject older attempts
    /// (`admin::RecoveryPromise`). Since protocol 6.
    RecoveryPromise = 0x0424, Operator;
    /// One step of a forced recovery (`admin::RecoveryStep`). Since protocol 6.
    RecoveryStep = 0x0425, Operator;
    /// Restarts a group that has lost all replicas, with an empty state (`admin::RecoveryRestart`). Since rules
    /// version 6.
    RecoveryRestart = 0x0426, Operator;
    /// Raises the counter from which group 0 assigns group ids (`admin::GroupsCountOn`). Since rules version 6.
    GroupsCountOn = 0x0427, Operator;
    /// Asks for a node's copy of the node table (`admin::KnownNodesRequest`). Since protocol 6.
    KnownNodes = 0x0410, Operator;
    /// Changes the node table (`admin::NodeChangeRequest`). Since rules version 6.
    NodeChange = 0x0411, Operator;
    /// Gives a node new addresses at which to reach the other nodes (`admin::AddressesSet`). Since rules version 6.
    AddressesSet = 0x0412, Operator;
    /// Asks whether replicas were removed from their groups, or confirms their removal (`peer`). Since rules
    /// version 6.
    PeerRemovals = 0x0111, Peer;
    /// Transfers a group's leadership to another node (`admin::GroupTransfer`). Since protocol 6.
    GroupTransfer = 0x0420, Operator;
    /// An operator's order to plan, begin or cancel a membership change (`admin::ChangeRequest`). Since protocol 6.
    ChangeOrder = 0x0418, Operator;
    /// Lists the membership changes (`admin::ChangeListRequest`). Since protocol 6.
    ChangeList = 0x0419, Operator;
    /// Reads or changes the cluster's settings (`admin::SettingsRequest`). Since protocol 6.
    Settings = 0x041A, Operator;
    /// Asks for the timeouts that a node uses (`admin::TimingRequest`). Since protocol 7. Also carries
    /// `admin::IoRequest`, `admin::BackgroundRequest` and `admin::LoadRequest`.
    Timing = 0x041B, Operator;
    /// Compares the terms in the logs of two replicas, to detect divergence (`peer`). Since rules version 6.
    PeerLineage = 0x011A, Peer;
    /// Requests or carries kept entries that a member lacks (`peer`). Since rules version 8.
    PeerKept = 0x011B, Peer;
    /// Acknowledges the warning that a replica may have lost data (`admin::GroupAcknowledge`). Since rules version
    /// 6.
    GroupAcknowledge = 0x042A, Operator;
    /// Asks about the kept entries of a replica (`admin::KeptRequest`). Since protocol 8.
    Kept = 0x042B, Operator;
    /// One step in the backup of a group (`admin::backup::BackupStep`). Since protocol 9.
    BackupStep = 0x0430, Operator;
    /// Creates a keyspace into which a backup will be restored (`admin::backup::KeyspaceRestore`). Since protocol
    /// 9.
    KeyspaceRestore = 0x0431, Operator;
    /// One step in the restore of a group (`admin::backup::RestoreStep`). Since protocol 9.
    RestoreStep = 0x0432, Operator;
    /// Asks about the logs of a node's shards (`admin::LogsRequest`). Since protocol 8.
    Logs = 0x042C, Operator;
    /// A keep-alive that is answered once a log entry has refreshed the session (`client::Renew`). Since protocol
    /// 7.
    Renew = 0x020A, Client;
    /// Binds a session to this connection for queries and events, at any replica (`client`). Since protocol 7.
    ReaderAttach = 0x020B, Client;
    /// The variant of `Listen` for a session that was bound with `ReaderAttach` (`client`). Since protocol 7.
    ReaderListen = 0x020C, Client;
    /// Tells the leader which events a session has received, and from which node it gets them (`client::Receipt`).
    /// Since protocol 7.
    Receipt = 0x020D, Client;
    /// A query that limits how stale its answer may be (`client::RecentQuery`). Since protocol 7.
    RecentQuery = 0x020E, Client;
    /// Asks a replica for its group's stamp, which distinguishes groups with the same id, and for the number that
    /// identifies the group's last forced recovery (`client::Identify`). Since protocol 7.
    Identify = 0x020F, Client;
    /// A long poll: a query that waits briefly for a new log entry (`client::LaterQuery`). Since protocol 11.
    LaterQuery = 0x0210, Client;
    /// Lists the sessions of a group (`admin::SessionListRequest`). Since protocol 9.
    SessionList = 0x043C, Operator;
    /// Ends a session (`admin::SessionExpire`). Since protocol 9.
    SessionExpire = 0x043D, Operator;
    /// Grants or revokes a role (`admin::access::AccessChange`). Since protocol 10.
    AccessChange = 0x0440, Operator;
    /// Lists the role grants that a node enforces (`admin::access::AccessListRequest`). Since protocol 10.
    AccessList = 0x0441, Operator;
    /// Asks for a page of the audit trail (`admin::audit::AuditRequest`). Since protocol 10.
    Audit = 0x0442, Operator;
    /// Asks how a node secures its connections (`admin::security::SecurityRequest`). Since protocol 10.
    Security = 0x0443, Operator;
    /// Carries records for the audit trail (`admin::audit::AuditAppend`). Since rules version 10.
    PeerAudit = 0x011C, Peer;
    /// Tells a node of confirmed moves of data directories, or asks for its counts of such moves
    /// (`admin::MovesConfirm`). Since protocol 11.
    MovesConfirm = 0x0444, Operator;
    /// Asks a node which other nodes it hears from, and which of its groups are changing voters
    /// (`admin::QuorumsRequest`). Since protocol 11.
    Quorums = 0x0445, Operator;
    /// One step of a backup that captures all groups at the same instant (`admin::backup::HoldStep`). Since
    /// protocol 11.
    HoldStep = 0x0446, Operator;
    /// Asks how much memory and disk space a node uses (`admin::UsageRequest`). Since protocol 11. Also carries
    /// `admin::TuningRequest`.
    Usage = 0x0447, Operator;
    /// Reads or changes the options of a group (`admin::OptionsRequest`). Since protocol 11.
    Options = 0x0448, Operator;
    /// Asks for the types that a node's state machines use (`admin::TypesRequest`). Since protocol 11.
    Types = 0x0449, Operator;
    /// Asks for the role grants that a proxy needs to authorise its own callers (`admin::access::CallersRequest`).
    /// Since protocol 11.
    Callers = 0x044A, Operator;
    /// Records that a backup is complete (`admin::backup_times::BackupFinished`). Since protocol 11.
    BackupFinished = 0x044B, Operator;
    /// Asks for the last backup of each keyspace (`admin::backup_times::BackupTimesRequest`). Since protocol 11.
    BackupTimes = 0x044C, Operator;
    /// Asks a node for diagnostic data: its log messages, its settings, and facts about its host
    /// (`admin::diagnosis::DiagnosisRequest`). Since protocol 11. Also carries `admin::ServicesRequest` and
    /// `admin::ServiceStateRequest`.
    Diagnosis = 0x044D, Operator;
    /// Seals a group whose keyspace is about to be deleted (`admin::GroupSeal`). Since protocol 14.
    GroupSeal = 0x044E, Operator;
}

impl FrameKind {
    /// Returns the number that represents this kind on the wire.
    #[must_use]
    pub const fn number(self) -> u16 {
        self as u16
    }

    /// Returns the error for a decoder that does not handle frames of this kind.
    pub(crate) fn unexpected(self) -> WireError {
        WireError::BadNumber {
            what: "frame kind",
            number: u64::from(self.number()),
        }
    }
}
