//! The kinds of frames, and who sends each.
//!
//! Programs match [`FrameKind`] without a wildcard, so it is closed. [`AnyKind`] has the same kinds and all that are
//! added. Both come from one table, so a number that is given twice does not compile.

use crate::error::WireError;

/// Who sends the frames of a kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Sender {
    /// A node, to another node: see `peer::PeerFrame`.
    Peer,
    /// A client: see `client::ClientRequest`.
    Client,
    /// An operator: see `admin::OperatorRequest`.
    Operator,
    /// An operator's request that clients may send, too.
    ClientOrOperator,
    /// A node, to a client or an operator.
    Server,
}

macro_rules! kinds {
    (
        closed { $($(#[doc = $text:literal])* $name:ident = $number:literal, $sender:ident;)* }
        added { $(
            $(#[doc = $added_text:literal])* $(#[cfg($only:meta)])?
            $added:ident = $added_number:literal, $added_sender:ident;
        )* }
    ) => {
        /// The kind of a body. No kind is added here: see [`AnyKind`].
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(u16)]
        pub enum FrameKind {
            $($(#[doc = $text])* $name = $number,)*
        }

        /// Any kind of body that this version knows: those of [`FrameKind`], and those that were added.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[repr(u16)]
        #[non_exhaustive]
        pub enum AnyKind {
            $($(#[doc = $text])* $name = $number,)*
            $($(#[doc = $added_text])* $(#[cfg($only)])? $added = $added_number,)*
        }

        impl FrameKind {
            /// All kinds, in the order of their numbers.
            pub const ALL: &'static [Self] = &[$(Self::$name),*];

            /// The kind with this number, if it is one of these.
            #[must_use]
            pub const fn from_number(number: u16) -> Option<Self> {
                match number {
                    $($number => Some(Self::$name),)*
                    _ => None,
                }
            }

            /// The same kind in the type that grows.
            #[must_use]
            pub const fn any(self) -> AnyKind {
                match self {
                    $(Self::$name => AnyKind::$name,)*
                }
            }
        }

        impl AnyKind {
            /// All kinds.
            pub const ALL: &'static [Self] = &[$(Self::$name,)* $($(#[cfg($only)])? Self::$added,)*];

            /// The kind with this number, if this version knows it.
            #[must_use]
            pub const fn from_number(number: u16) -> Option<Self> {
                match number {
                    $($number => Some(Self::$name),)*
                    $($(#[cfg($only)])? $added_number => Some(Self::$added),)*
                    _ => None,
                }
            }

            /// Who may send it.
            #[must_use]
            pub const fn sender(self) -> Sender {
                match self {
                    $(Self::$name => Sender::$sender,)*
                    $($(#[cfg($only)])? Self::$added => Sender::$added_sender,)*
                }
            }
        }
    };
}

kinds! {
    closed {
        /// One append of one group, with its records (`peer`).
        PeerAppend = 0x0101, Peer;
        /// Many small messages of many groups (`peer`).
        PeerMessages = 0x0102, Peer;
        /// Effect chains of replicas (`peer`). Since protocol 2.
        PeerChains = 0x0103, Peer;
        /// Whether a shard's log has room (`peer`). Since protocol 2.
        PeerRoom = 0x0104, Peer;
        /// That a shard is there, and which groups rest (`peer`). Since protocol 2.
        PeerRest = 0x0105, Peer;
        /// Which groups a shard means by their numbers (`peer`). Since rules version 4.
        PeerStamps = 0x0106, Peer;
        /// Asks a node to give birth to a replica (`peer`). Since rules version 4.
        PeerInvitation = 0x0108, Peer;
        /// Asks for new replicas instead of damaged ones (`peer`). Since protocol 4.
        PeerPleas = 0x010A, Peer;
        /// A checkpoint on its way to a member (`peer`). Since protocol 4.
        PeerStream = 0x0107, Peer;
        /// Which nodes have other data directories than at first (`peer`). Since rules version 4.
        PeerPlaces = 0x010B, Peer;
        /// Entries that a damaged replica lacks (`peer`). Since rules version 4.
        PeerMissing = 0x010C, Peer;

        /// Opens a session (`client`).
        Open = 0x0201, Client;
        /// Binds a session to this connection (`client`).
        Attach = 0x0202, Client;
        /// A command of an attached session (`client`).
        Command = 0x0203, Client;
        /// A query, with or without a session (`client`).
        Query = 0x0204, Client;
        /// Keeps all sessions of a connection alive (`client`).
        KeepAlive = 0x0205, Client;
        /// Closes a session (`client`).
        Close = 0x0206, Client;
        /// Asks for the map (`client`, answered by `admin::Map`).
        Map = 0x0207, ClientOrOperator;
        /// A session wants its events on this connection, or has received some.
        Listen = 0x0208, Client;
        /// A command of level `None`, which has no session.
        LooseCommand = 0x0209, Client;

        /// The answer to one request of a client or an operator (`client`).
        Response = 0x0301, Server;
        /// An event of an attached session (`client`).
        Event = 0x0302, Server;

        /// Asks a node for its identity (`admin::NodeInfo`).
        NodeInfo = 0x0401, ClientOrOperator;
        /// Forms a cluster (`admin::Bootstrap`).
        Bootstrap = 0x0402, Operator;
        /// Creates a keyspace (`admin::KeyspaceCreate`).
        KeyspaceCreate = 0x0403, Operator;
        /// Lists keyspaces (`admin::KeyspaceList`).
        KeyspaceList = 0x0404, Operator;
        /// The state of a node and its replicas (`admin::StatusRequest`).
        Status = 0x0405, Operator;
        /// The effect chain of a replica (`admin::ChainRequest`).
        Chain = 0x0406, Operator;
        /// Versions, and how they are raised (`admin::UpgradeRequest`). Since protocol 2.
        Upgrade = 0x0407, Operator;
        /// Deletes a keyspace (`admin::KeyspaceDelete`). Since rules version 4.
        KeyspaceDelete = 0x0408, Operator;
        /// Replaces a replica of a group (`admin::ReplicaReplace`). Since rules version 4.
        GroupMembers = 0x0409, Operator;
        /// Puts a blank node in the place of a lost one (`admin::NodeReplace`). Since rules version 4.
        NodeReplace = 0x040A, Operator;
        /// Lets a group without a quorum continue (`admin::ReplicaRecover`). Since rules version 4.
        ReplicaRecover = 0x040B, Operator;
        /// Skips the callback that stopped the machine of a group.
        GroupSkip = 0x040C, Operator;
    }
    added {
        /// The table of nodes, and that a leaving node is empty (`peer`). Since rules version 6.
        PeerNodes = 0x010D, Peer;
        /// What group 0 wants of the members of a group, and the answers (`peer`). Since rules version 6.
        PeerSteps = 0x0110, Peer;
        /// To which history a replica of a recovered group belongs (`peer`). Since rules version 6.
        PeerHistory = 0x0114, Peer;
        /// Asks for the promise to obey a run of a recovery (`admin::RecoveryPromise`). Since protocol 6.
        RecoveryPromise = 0x0424, Operator;
        /// A step of such a run (`admin::RecoveryStep`). Since protocol 6.
        RecoveryStep = 0x0425, Operator;
        /// Starts a lost group again (`admin::RecoveryRestart`). Since rules version 6.
        RecoveryRestart = 0x0426, Operator;
        /// Raises the counter of groups (`admin::GroupsCountOn`). Since rules version 6.
        GroupsCountOn = 0x0427, Operator;
        /// A node's copy of the table of nodes (`admin::KnownNodesRequest`). Since rules version 6.
        KnownNodes = 0x0410, Operator;
        /// Changes the table of nodes (`admin::NodeChangeRequest`). Since rules version 6.
        NodeChange = 0x0411, Operator;
        /// Gives a node new addresses of its peers (`admin::AddressesSet`). Since rules version 6.
        AddressesSet = 0x0412, Operator;
        /// Which replicas were removed from their groups (`peer`). Since rules version 6.
        PeerRemovals = 0x0111, Peer;
        /// Lets another node lead a group (`admin::GroupTransfer`). Since protocol 6.
        GroupTransfer = 0x0420, Operator;
        /// Plans, begins or cancels a change of members (`admin::ChangeRequest`). Since protocol 6.
        ChangeOrder = 0x0418, Operator;
        /// Lists the changes of members (`admin::ChangeListRequest`). Since protocol 6.
        ChangeList = 0x0419, Operator;
        /// Reads and sets the settings of the cluster (`admin::SettingsRequest`). Since protocol 6.
        Settings = 0x041A, Operator;
        /// The timeouts that a node goes by (`admin::TimingRequest`). Since protocol 7.
        Timing = 0x041B, Operator;
        /// The terms of a replica's log (`peer`). Since rules version 6.
        PeerLineage = 0x011A, Peer;
        /// Kept entries that a member lacks (`peer`). Since rules version 8.
        PeerKept = 0x011B, Peer;
        /// Acknowledges what a replica may have lost (`admin::GroupAcknowledge`). Since rules version 6.
        GroupAcknowledge = 0x042A, Operator;
        /// The entries that a replica keeps (`admin::KeptRequest`). Since protocol 8.
        Kept = 0x042B, Operator;
        /// A step of the backup of a group (`admin::backup::BackupStep`). Since protocol 9.
        BackupStep = 0x0430, Operator;
        /// Creates a keyspace for a backup (`admin::backup::KeyspaceRestore`). Since protocol 9.
        KeyspaceRestore = 0x0431, Operator;
        /// A step of the restore of a group (`admin::backup::RestoreStep`). Since protocol 9.
        RestoreStep = 0x0432, Operator;
        /// The logs of a node (`admin::LogsRequest`). Since protocol 8.
        Logs = 0x042C, Operator;
        /// Asks to be told when the log has refreshed a session (`client::Renew`). Since protocol 7.
        Renew = 0x020A, Client;
        /// Binds a session to this connection for queries and events, at any replica (`client`). Since protocol 7.
        ReaderAttach = 0x020B, Client;
        /// Like `Listen`, for such an attachment (`client`). Since protocol 7.
        ReaderListen = 0x020C, Client;
        /// A session listens at another node, and has received events there (`client::Receipt`). Since protocol 7.
        Receipt = 0x020D, Client;
        /// A query with a bound on the age of the state (`client::RecentQuery`). Since protocol 7.
        RecentQuery = 0x020E, Client;
        /// Asks to which history a replica belongs (`client::Identify`). Since protocol 7.
        Identify = 0x020F, Client;
        /// A query that waits briefly for a later entry (`client::LaterQuery`). Since protocol 11.
        LaterQuery = 0x0210, Client;
        /// Lists the sessions of a group (`admin::SessionListRequest`). Since protocol 9.
        SessionList = 0x043C, Operator;
        /// Ends a session (`admin::SessionExpire`). Since protocol 9.
        SessionExpire = 0x043D, Operator;
        /// Grants or revokes a role (`admin::access::AccessChange`). Since protocol 10.
        AccessChange = 0x0440, Operator;
        /// The grants that a node goes by (`admin::access::AccessListRequest`). Since protocol 10.
        AccessList = 0x0441, Operator;
        /// A page of the audit (`admin::audit::AuditRequest`). Since protocol 10.
        Audit = 0x0442, Operator;
        /// How a node protects its connections (`admin::security::SecurityRequest`). Since protocol 10.
        Security = 0x0443, Operator;
        /// Records for the audit (`admin::audit::AuditAppend`). Since rules version 10.
        PeerAudit = 0x011C, Peer;
        /// Counts the moves of data directories (`admin::MovesConfirm`). Since protocol 11.
        MovesConfirm = 0x0444, Operator;
        /// Whom a node hears, and its joint configurations (`admin::QuorumsRequest`). Since protocol 11.
        Quorums = 0x0445, Operator;
        /// A step of a backup of one moment (`admin::backup::HoldStep`). Since protocol 11.
        HoldStep = 0x0446, Operator;
        /// The memory and the disk that a node uses (`admin::UsageRequest`). Since protocol 11.
        Usage = 0x0447, Operator;
        /// The options of a group, or a change of them (`admin::OptionsRequest`). Since protocol 11.
        Options = 0x0448, Operator;
        /// The types of the machines of a node (`admin::TypesRequest`). Since protocol 11.
        Types = 0x0449, Operator;
        /// The grants for the callers of a door (`admin::access::CallersRequest`). Since protocol 11.
        Callers = 0x044A, Operator;
        /// A backup is whole (`admin::backup_times::BackupFinished`). Since protocol 11.
        BackupFinished = 0x044B, Operator;
        /// The last backup of each keyspace (`admin::backup_times::BackupTimesRequest`). Since protocol 11.
        BackupTimes = 0x044C, Operator;
        /// The log, the settings and the host of a node (`admin::diagnosis::DiagnosisRequest`). Since protocol 11.
        Diagnosis = 0x044D, Operator;
        /// Lets the tests of this crate take the way of an added kind.
        #[cfg(test)]
        Example = 0x04FF, Operator;
    }
}

impl FrameKind {
    /// The number on the wire.
    #[must_use]
    pub const fn number(self) -> u16 {
        self as u16
    }
}

impl AnyKind {
    /// The number on the wire.
    #[must_use]
    pub const fn number(self) -> u16 {
        self as u16
    }

    /// The error of a decoder that is given the frame of another sender.
    pub(crate) fn unexpected(self) -> WireError {
        bad_number(self.number())
    }
}

impl From<FrameKind> for AnyKind {
    fn from(kind: FrameKind) -> Self {
        kind.any()
    }
}

impl TryFrom<u16> for FrameKind {
    type Error = WireError;

    fn try_from(number: u16) -> Result<Self, WireError> {
        Self::from_number(number).ok_or_else(|| bad_number(number))
    }
}

impl TryFrom<u16> for AnyKind {
    type Error = WireError;

    fn try_from(number: u16) -> Result<Self, WireError> {
        Self::from_number(number).ok_or_else(|| bad_number(number))
    }
}

fn bad_number(number: u16) -> WireError {
    WireError::BadNumber {
        what: "frame kind",
        number: u64::from(number),
    }
}
