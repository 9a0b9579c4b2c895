//! The stable codes of messages and the exit codes: an interface, like the wire.
//!
//! A code names one situation, permanently. Scripts and runbooks can rely on the codes in messages and logs: a number
//! is never used again for something else. `margay explain` prints the [`Explanation`] of a code. Codes are grouped by
//! number:
//!
//! | codes | about |
//! | --- | --- |
//! | M100..M109 | starting and stopping on this machine |
//! | M110..M119 | the data directory |
//! | M120..M129 | the configuration |
//! | M130..M139 | nodes that come and go, and their hosts |
//! | M140..M149 | reaching another node |
//! | M150..M159 | what a cluster refuses |
//! | M160..M169 | the nodes that `dev` starts |
//! | M180..M189 | backups |
//! | M190..M199 | a node as a service |
//! | M200..M219 | the log of a running node |
//! | M260..M266 | the door for the clients of etcd |
//! | M270..M279 | certificates and roles |
//! | M300..M379 | the cluster as a whole |
//! | M400..M419 | connections of a running node |
//!
//! The numbers are the interface, and the type [`Code`] is not: no program meets it, so a new code is a new row here.

mod exit;
mod explanation;
mod failure;
pub mod program;

pub use exit::Exit;
pub use explanation::Explanation;
pub use failure::Failure;

use std::fmt;

macro_rules! codes {
    ($(
        $(#[$documentation:meta])*
        $name:ident = $number:literal, $exit:ident, $title:literal;
    )*) => {
        /// A situation that `margay explain` describes.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(u16)]
        pub enum Code {
            $($(#[$documentation])* $name = $number,)*
        }

        impl Code {
            /// All codes, in the order of their numbers.
            pub const ALL: &'static [Self] = &[$(Self::$name),*];

            /// The situation in a few words.
            #[must_use]
            pub const fn title(self) -> &'static str {
                match self {
                    $(Self::$name => $title,)*
                }
            }

            /// The exit code of a process that stops because of it; `Done` if it is only reported.
            #[must_use]
            pub const fn exit(self) -> Exit {
                match self {
                    $(Self::$name => Exit::$exit,)*
                }
            }
        }
    };
}

codes! {
    /// The kernel, a sysctl or a seccomp profile keeps io_uring from this process.
    IoUringUnavailable = 101, IoUringUnavailable, "io_uring is not available";
    /// The file system of the data directory does not support direct I/O.
    DirectIoUnavailable = 102, Configuration, "the file system has no direct I/O";
    /// Another process listens on the address, or this machine does not have it.
    ListenRefused = 103, Configuration, "the address cannot be listened on";
    /// The limit of open files is too low for a server.
    LimitTooLow = 104, Configuration, "a limit of this process is too low";
    /// The kernel refused a thread, a ring or a file descriptor.
    KernelRefused = 105, Configuration, "the kernel refuses what a server needs";
    /// A shard panicked, because of a bug in Margay.
    ShardPanicked = 106, Bug, "a shard panicked";
    /// A shard did not start because the first shard did not.
    ShardFailed = 107, Bug, "a shard failed";
    /// A node of an earlier release could not register buffers. Writes are correct.
    BuffersNotRegistered = 108, Done, "buffers are not registered";
    /// A shard was not ready to stop in time, and was dropped.
    StopTooLong = 109, Done, "a shard did not stop in time";

    /// Another process uses the directory.
    DirectoryLocked = 110, DirectoryLocked, "the data directory is locked";
    /// The directory contains no node.
    NotFormatted = 111, Configuration, "the data directory is not formatted";
    /// The data directory contains a file that Margay did not create. A start is refused only if the directory is the
    /// folder of a single log.
    ForeignFile = 112, DirectoryLocked, "a foreign file lies in the data directory";
    /// A later version of Margay wrote the directory.
    NewerFormat = 113, Configuration, "the data directory has a newer format";
    /// The data directory belongs to another cluster.
    OtherCluster = 114, DirectoryLocked, "the data directory belongs to another cluster";
    /// `format` was given a directory that is not empty.
    DirectoryNotEmpty = 115, Configuration, "the directory is not empty";
    /// This user may not use the directory or the port.
    PermissionDenied = 116, Configuration, "permission denied";
    /// The file system is read-only.
    ReadOnly = 117, Configuration, "the file system is read-only";
    /// Both copies of the node's manifest are damaged.
    IdentityDamaged = 118, IdentityDamaged, "the identity of the node is damaged";
    /// The directory cannot be used for a reason that has no code of its own.
    DirectoryFailed = 119, Configuration, "the data directory cannot be used";

    /// The configuration file, or one that an option names, cannot be read.
    FileUnreadable = 120, Configuration, "the file cannot be read";
    /// The configuration file is not valid TOML.
    FileMalformed = 121, Configuration, "the file is malformed";
    /// There is no setting with that name.
    UnknownSetting = 122, Configuration, "unknown setting";
    /// A value is not valid for its setting or option.
    ValueRefused = 123, Configuration, "the value is refused";
    /// There is no profile with that name.
    UnknownProfile = 124, Configuration, "unknown profile";
    /// A setting without a default is not set.
    ValueMissing = 125, Configuration, "a setting is missing";
    /// The binary does not have the machine.
    UnknownMachine = 126, Configuration, "unknown machine";
    /// The data directory was made for another number of shards.
    OtherShardCount = 127, Configuration, "another number of shards";
    /// The result could not be written to standard output.
    ResultLost = 128, Configuration, "the result cannot be printed";
    /// The command line has an unknown word, lacks one, or has options that exclude each other.
    Misused = 129, Usage, "the command line is not valid";

    /// The cluster has ended this data directory, so the node does not run.
    NodeGone = 130, DirectoryLocked, "the node belongs to its cluster no more";
    /// The node has handed over everything, and its process ends.
    NodeLeft = 131, Done, "the node has left its cluster";
    /// A node has not finished what a verb asked of it in time. It goes on.
    NodeNotDone = 132, ConditionFalse, "the node is not done yet";
    /// A shard of the node still reads its log, so the node is not ready.
    NodeRecovering = 133, Done, "the node still reads its log";
    /// The node is joining, draining or leaving, so it is not ready.
    NodeNotActive = 134, Done, "the node is not active";
    /// The address in `http.listen` is in use, or this machine does not have it.
    HttpRefused = 135, Configuration, "the HTTP port cannot be opened";
    /// A node that starts waits for its address or its data directory.
    StartWaits = 136, Done, "the start waits for an address or a disk";
    /// The data directory is on tmpfs, or on a disk that is made of memory.
    DataInMemory = 137, Done, "the data directory is in memory";
    /// The file system of the data directory is mounted with `nobarrier`, or the like.
    NoFlushes = 138, Done, "the file system sends no flushes";
    /// Root uses a data directory that belongs to another user.
    OtherOwner = 139, Done, "the data directory belongs to another user";

    /// The host name has no address.
    NameNotResolved = 140, NotReached, "the name does not resolve";
    /// No connection to the address can be made.
    Unreachable = 141, NotReached, "the node cannot be reached";
    /// There was no answer in time, and nothing was changed.
    TimedOut = 142, NotReached, "no answer in time";
    /// This binary and the other side have no protocol version in common.
    OtherProtocol = 143, Configuration, "no protocol version in common";
    /// Another program than Margay answers at the address.
    NotMargay = 144, NotReached, "the other side is not Margay";
    /// A request was sent but not answered. It may have been carried out or not.
    OutcomeUnknown = 145, OutcomeUnknown, "the outcome is unknown";
    /// A node listens on another address than the one that its cluster has for it.
    OtherAddress = 146, Done, "a node listens on another address";
    /// No endpoint belongs to the cluster that the user has named.
    WrongCluster = 147, Refused, "this is another cluster";
    /// The nodes are asked through forwarded ports, and none of them leads to this node.
    OutOfReach = 148, Done, "a node cannot be asked from here";

    /// A node for a new cluster already belongs to a cluster.
    NodeNotBlank = 150, Refused, "the node is not blank";
    /// The list of a bootstrap names a node twice.
    DuplicateNode = 151, Usage, "a node is named twice";
    /// The cluster refused the request and gave a reason.
    Refused = 152, Refused, "the cluster refused";
    /// The cluster is formed, but group 0 had no leader in time.
    NoLeader = 153, OutcomeUnknown, "the cluster has no leader yet";
    /// The node belongs to no cluster.
    NotFormed = 154, Refused, "the node belongs to no cluster";
    /// A command that cannot be undone was not confirmed with `--yes`.
    Unconfirmed = 155, Usage, "this cannot be taken back, and was not confirmed";
    /// A token is not whole, or stands for something that this cluster does not have.
    TokenRefused = 156, Refused, "the token is refused";
    /// The node at which the user wants to read has no replica of the group.
    NoReplica = 157, Refused, "the node has no replica of the group";

    /// A node that `dev` started has ended unexpectedly.
    NodeEnded = 160, NotReached, "a node has ended";
    /// A node that `dev` started did not stop in time and was killed.
    NodeKilled = 161, NotReached, "a node had to be killed";
    /// The program that started this process had already ended.
    ParentEnded = 162, NotReached, "whoever started this process has ended";

    /// `margay lock` cannot be sure of its lock any more.
    LockLost = 170, OutcomeUnknown, "the lock is lost";
    /// The command of `margay lock` or `margay queue work` is not there, or cannot be run.
    NotStarted = 171, Usage, "the command cannot be started";

    /// The directory of a new backup exists, is full, or cannot be written.
    BackupNotWritten = 180, Configuration, "the backup cannot be written";
    /// A file of a backup is missing, cut short or changed.
    BackupDamaged = 181, ConditionFalse, "the backup is damaged";
    /// A backup is of a newer format, lacks groups, or needs a machine that the cluster lacks.
    BackupUnfit = 182, Refused, "the backup cannot be used here";
    /// A group could not be saved, or the command was interrupted.
    BackupNotTaken = 183, NotReached, "no backup was made";
    /// A restore has created a keyspace, and has not opened it.
    RestoreUnfinished = 184, OutcomeUnknown, "the restore is not finished";
    /// A group waits for `margay restore`.
    BeingRestored = 185, Done, "a keyspace is being restored";
    /// The groups could not be saved at one moment.
    NotOneMoment = 187, NotReached, "the backup is not of one moment";

    /// A variable gives a setting another value than the configuration file does.
    FileOverridden = 190, Done, "a variable overrides the file";
    /// The shards have less processor time than they need, or helper threads are confined to their cores.
    CoresCrowded = 191, Done, "the cores are crowded";
    /// The messages to the service manager cannot be sent.
    ManagerNotNotified = 192, Done, "the service manager cannot be told";
    /// Each write to the log needs new room, so a full disk ends the node.
    CopyOnWrite = 193, Done, "the room of the log is not reserved";
    /// The page cache writes more than a batch, including batches that were acknowledged.
    LargePages = 194, Done, "buffered files have large pages";
    /// The disk has no room for the empty logs of all shards.
    DiskTooSmall = 195, LogDeviceFailed, "the disk is too small for the logs";
    /// The disk or the limit of open files carries fewer shards than the cores would.
    FewerShards = 196, Done, "the node takes fewer shards than cores";
    /// A setting is valid, but is easily taken to mean something else.
    DoubtfulValue = 197, Done, "a value may not mean what it seems to";
    /// `shards.poll_us` is set, and the shards have no cores of their own.
    PollingOff = 198, Done, "the shards do not poll";
    /// A blank node with `cluster.nodes` cannot found its cluster yet.
    FoundingWaits = 199, Done, "the cluster is not founded yet";

    /// A durable write failed. Nothing in it was acknowledged.
    LogDeviceFailed = 201, LogDeviceFailed, "the log device failed";
    /// A replica computed another result than most others.
    ReplicaDiverged = 202, ReplicaDiverged, "a replica diverged";
    /// The data directory was deleted, moved or unmounted while the node ran.
    DirectoryGone = 203, LogDeviceFailed, "the data directory is gone";
    /// A replica has forgotten what it acknowledged: an older copy of its disk was put back, or a tail of its log is
    /// lost.
    ReplicaForgot = 204, Done, "a replica forgot what it acknowledged";
    /// Two replicas of a group have different committed entries at one index. The group stops.
    GroupSplit = 205, Done, "a group has two histories";
    /// An operator let a group continue with one replica.
    GroupRecovered = 206, Done, "a group continues with one replica";
    /// A check found damaged data in a log. The replicas still have it in memory, and write it again.
    DamageFound = 207, Done, "data on the disk was damaged";
    /// The machine of a replica had stopped, and got the state of the others. No operator has acknowledged that yet.
    StateReplaced = 208, Done, "a stopped replica was refilled";
    /// A replica deleted entries that may have been committed with the help of a member that forgot them.
    CommandsMayBeLost = 209, Done, "answered commands may be lost";
    /// A replica has damaged records, or this binary cannot run it. It does not take part in its group.
    DamagedReplica = 210, Done, "a replica is damaged";
    /// The machine of a group cannot apply an entry. The replica applies no more entries.
    StoppedMachine = 211, Done, "the machine of a group stopped";
    /// The disk of the log is almost full, or the log cannot free its oldest segment.
    LittleSpace = 212, NotReached, "little space for the log";
    /// Group 0 has a replica on this node that none of its logs contains.
    LostReplica = 213, Done, "a replica is lost";
    /// This binary cannot run a new group. Start one that has its machine.
    UnfitBinary = 214, Done, "this binary cannot run a group";
    /// A shard does not answer the others: it hangs or is still recovering.
    ShardSilent = 215, Done, "a shard does not answer";
    /// A machine took so long for one command that it delayed all groups of the core.
    SlowMachine = 216, Done, "a machine is slow";
    /// A node answers but lacks entries that were committed seconds ago.
    MemberBehind = 217, Done, "a member is behind";
    /// A node is stopping. Other members take over its groups.
    NodeStopping = 218, Done, "a node is stopping";
    /// A node gets a new replica of a group, which does not vote yet.
    ReplicaReplaced = 219, Done, "a replica is being replaced";

    /// Two nodes have different groups by the same number, because group 0 lost entries.
    OtherGroup = 220, Done, "two groups have the same number";
    /// Group 0 does not know the group of a replica. It takes part in nothing.
    UnknownReplica = 221, Done, "a replica is set aside";
    /// Group 0 lost entries that this node had carried out. The node creates no groups.
    OtherHistory = 222, Done, "group 0 has another history";
    /// A keyspace was deleted, and its replicas on this node are gone.
    GroupsDeleted = 223, Done, "groups were deleted";
    /// A group was recovered with a log that lacks entries of this replica. It is kept until an operator drops it.
    EntriesSetAside = 224, Done, "a replica has entries that its group lost";
    /// Two survivors of a group were each recovered, and know nothing of each other.
    GroupForked = 225, Done, "a group was recovered twice";
    /// A replica on a disk that went back in time could not be fenced.
    OlderDiskInUse = 226, Done, "a group goes on with an older disk";
    /// The states of a shard are almost as large as the free space of its disk.
    LittleHeadroom = 227, Done, "the next checkpoints may not fit on the disk";
    /// A group has a leader, and its entries wait in vain for a quorum.
    CommitsNothing = 228, Done, "a group commits nothing";
    /// Groups go on without their replicas on this node, and these are gone.
    ReplicasLeft = 235, Done, "replicas have left their groups";

    /// The disk of a log has finished no write for seconds.
    DiskHangs = 240, Done, "the disk does not answer";
    /// A group has fewer working replicas than it should have, although their nodes are up.
    TooFewReplicas = 241, Done, "a group lacks a replica";
    /// A replica cannot read entries that its machine keeps, and no member has sent them.
    KeptEntriesLost = 242, Done, "kept entries are lost";
    /// A write to the log has ended after half a second or more.
    SlowWrite = 243, Done, "a write was slow";
    /// Groups have elected a leader.
    LeaderChanged = 244, Done, "the leader has changed";
    /// Replicas of this node have known no leader for seconds.
    LeaderMissing = 245, Done, "no leader is known here";
    /// They know one again.
    LeaderAgain = 246, Done, "a leader is known again";
    /// Groups have other voters or learners.
    MembersChanged = 247, Done, "the members have changed";
    /// Groups have put newer rules or a newer version of their machine in force.
    VersionsRaised = 248, Done, "newer versions are in force";
    /// A bootstrap has made this node part of a cluster.
    ClusterFormed = 249, Done, "the cluster is formed";
    /// A node has come or gone, or has another state or address.
    NodeChanged = 250, Done, "a node has changed";
    /// An operator has asked for a change.
    OperatorCommand = 251, Done, "an operator gave a command";
    /// Lines were not written, because there were too many, or they repeated the one before.
    LinesLeftOut = 252, Done, "lines of the log were left out";
    /// The state of a machine is at its limit, or nearly.
    KeyspaceFull = 253, Done, "a keyspace is nearly full, or full";
    /// A node uses most of its memory.
    LittleMemory = 254, Done, "memory is getting short";
    /// A node refuses to grow, because its memory is at the limit.
    MemoryFull = 255, Done, "the memory is full";
    /// A replica has no machine, because its node lacks the memory.
    StateDoesNotFit = 256, Done, "a state does not fit into memory";
    /// The encoding cannot carry a type of a machine.
    TypeFlawed = 257, Refused, "a type of the machine cannot be encoded";
    /// The types of a binary would read stored data as something else.
    TypesChanged = 258, Refused, "the types of the machine have changed";
    /// The code of a query has panicked.
    QueryPanicked = 259, Done, "a query panicked";

    /// A door would be open to other machines, and nobody has agreed to that.
    DoorExposed = 260, Configuration, "the door would be open to the network";
    /// The address of a door is in use, or is not of this machine.
    DoorNotListening = 261, Configuration, "the door cannot listen on its address";
    /// The keyspace of a door is of another kind, or the cluster lacks its machine.
    DoorWithoutStore = 262, Refused, "the door has no keyspace that it can serve";
    /// The budget of the disk, or the device, holds up the writes of a log.
    WritesDelayed = 263, Done, "writes are delayed";
    /// The door or the gateway that a node runs has ended, or cannot start.
    DoorDown = 264, Done, "the node's door or gateway is down";
    /// The doors that the nodes of a cluster run are configured for different keyspaces.
    DoorsDisagree = 265, Done, "the doors serve different stores";
    /// A node is healthy, but its settings or the endpoints of a command do not fit its cluster.
    ClusterMismatch = 266, Done, "a setting or an endpoint does not fit the cluster";

    /// A file of TLS cannot be read, or does not fit the others.
    CertificateUnfit = 270, Configuration, "a certificate or its key cannot be used";
    /// The certificate of a node ends soon, or has ended.
    CertificateExpires = 271, Done, "a certificate expires";
    /// The certificate of a node is not for its address.
    CertificateLacksHost = 272, Done, "a certificate lacks the host of its node";
    /// Changed files are not fit, so the old ones stay in use.
    CertificatesKept = 273, Done, "new certificates are not in use";
    /// Changed files are in use.
    CertificatesRead = 274, Done, "certificates were read again";
    /// `certs` would replace a file, or cannot write one.
    CertificateNotMade = 275, Configuration, "no certificate was made";
    /// Other machines can connect without TLS.
    Unprotected = 276, Done, "a node is open to the network";
    /// A principal lacks a role.
    AccessDenied = 277, Refused, "access is denied";
    /// One side refuses the certificate of the other, or only one has TLS.
    TlsRefused = 278, Refused, "TLS was refused";
    /// The unit in the certificates of the nodes names another cluster.
    CertificateOfOtherCluster = 279, Done, "the certificates are for another cluster";

    /// A group has no leader, although a quorum of its voters answers: an election is under way, or they cannot reach
    /// each other.
    GroupNotLed = 304, Done, "a group has no leader";
    /// Too few voters of a group answer, so its commands wait.
    NoQuorum = 305, Done, "a group has no quorum";
    /// A group cannot get the members that the cluster wants it to have.
    ChangeStuck = 306, Done, "a change cannot go on";
    /// A command has stopped waiting for a change, which the cluster goes on with.
    ChangeUnfinished = 307, NotReached, "the change has not finished";
    /// A zone has too many voters of some groups.
    ZoneStopsGroups = 370, Done, "the loss of one zone would stop groups";
    /// A node runs, and is still drained.
    DrainForgotten = 371, Done, "a node is drained";
    /// A verb would give up what may be the only copy of acknowledged writes.
    WouldLoseWrites = 372, Refused, "this could lose acknowledged writes";
    /// A verb would bring more state to a node than it has room for.
    WouldNotFit = 373, Refused, "there is no room for that";
    /// Groups have fewer than three voters, although the cluster has the nodes for more.
    NodeStopsGroups = 374, Done, "the loss of one node would stop groups";

    /// Something connected that does not speak Margay's protocol.
    StrangerConnected = 401, Done, "a stranger connected";
    /// A hello was refused, by this node or by the other side.
    HelloRefused = 402, Done, "a hello was refused";
    /// A connection was made, but no hello came in time.
    HelloLate = 403, Done, "no hello came in time";
    /// A connection carried invalid data, or a frame that is too long.
    FramesBroken = 404, Done, "the frames of a connection broke";
    /// A client sends requests but does not read the answers.
    ClientDoesNotRead = 405, Done, "a client does not read";
    /// There is no place for another connection.
    TooManyConnections = 406, Done, "there are too many connections";
    /// A peer cannot be reached.
    PeerUnreachable = 407, Done, "a peer cannot be reached";
    /// The kernel accepts no connections for this process.
    AcceptFailed = 408, Done, "connections cannot be accepted";
    /// The other side of a connection disappeared without closing it.
    ConnectionVanished = 409, Done, "the other side of a connection vanished";
    /// The host name of a peer does not resolve on this machine.
    NameUnresolved = 410, Done, "the name of a peer does not resolve";
    /// A connection was meant for a shard that hangs, is still recovering, or is stopping.
    ShardTakesNoConnections = 411, Done, "a shard takes no connections";
    /// A client did not finish a request.
    FrameUnfinished = 412, Done, "a frame did not end";
    /// A peer reads nothing, although its machine answers.
    PeerDoesNotRead = 413, Done, "a peer does not read";
    /// Another process with the data directory of a peer is not let in.
    TwinRefused = 414, Done, "a copy of a node is refused";
    /// This process runs on a copy of a data directory, or on one that was moved away from.
    NodeIsTwin = 415, DirectoryLocked, "another process is this node";
}

impl Code {
    /// The number after the `M`.
    #[must_use]
    pub const fn number(self) -> u16 {
        self as u16
    }

    /// The code with this number.
    #[must_use]
    pub fn from_number(number: u16) -> Option<Self> {
        let mut all = Self::ALL.iter().copied();
        all.find(|code| code.number() == number)
    }
}

impl fmt::Display for Code {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "M{}", self.number())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_ascend_and_so_are_given_once() {
        let numbers: Vec<u16> = Code::ALL.iter().map(|code| code.number()).collect();
        assert!(
            numbers.windows(2).all(|pair| pair[0] < pair[1]),
            "{numbers:?}"
        );
    }

    #[test]
    fn every_number_leads_back_to_its_code() {
        for code in Code::ALL {
            assert_eq!(Code::from_number(code.number()), Some(*code));
        }
        assert_eq!(Code::from_number(0), None);
    }

    #[test]
    fn titles_fit_on_a_line_and_tell_situations_apart() {
        let mut titles: Vec<&str> = Code::ALL.iter().map(|code| code.title()).collect();
        assert!(
            titles
                .iter()
                .all(|title| title.len() <= 60 && !title.is_empty())
        );
        titles.sort_unstable();
        titles.dedup();
        assert_eq!(titles.len(), Code::ALL.len());
    }
}
