//! Defines the stable codes of Margay's messages (such as `M101`) and the exit codes of its processes.
//!
//! Scripts and runbooks need to recognise a message whatever its wording. So each code permanently names one kind of
//! situation, and a number is never reused for another. `margay explain` prints the [`Explanation`] of a code. The
//! descriptions in this file give the main case, and some codes are also used for related ones. Codes are grouped by
//! number:
//!
//! | codes | about |
//! | --- | --- |
//! | M100..M109 | starting and stopping on this host |
//! | M110..M119 | the data directory |
//! | M120..M129 | the configuration |
//! | M130..M139 | nodes that join and leave, and their hosts |
//! | M140..M149 | reaching another node |
//! | M150..M159 | requests that a cluster refuses |
//! | M160..M169 | the nodes that `margay dev` starts |
//! | M170..M179 | commands that run under `margay lock` or `margay queue work` |
//! | M180..M189 | backups |
//! | M190..M199 | a node as a service |
//! | M200..M259 | the log, the replicas and the memory of a running node, and events in the cluster |
//! | M260..M266 | mostly the door (Margay's etcd proxy) and the gateway (its JSON proxy) |
//! | M270..M279 | certificates and roles |
//! | M280..M289 | the configuration, continued |
//! | M300..M379 | the cluster as a whole |
//! | M400..M419 | connections of a running node |
//!
//! Only the numbers are a stable interface. Applications do not handle the type [`Code`], so a new code can be added as
//! a new row in this file.
//!
//! In the descriptions, a *machine* is a state machine, a *shard* is the thread and log of one core, and a *keyspace*
//! is a named set of Raft groups. *Group 0* is the Raft group that stores the cluster's metadata. A *blank* node does
//! not belong to a cluster yet.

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
        /// A message code. Each code names one situation, which `margay explain` describes.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(u16)]
        pub enum Code {
            $($(#[$documentation])* $name = $number,)*
        }

        impl Code {
            /// All codes, in the order of their numbers.
            pub const ALL: &'static [Self] = &[$(Self::$name),*];

            /// Returns a description of the situation in a few words.
            #[must_use]
            pub const fn title(self) -> &'static str {
                match self {
                    $(Self::$name => $title,)*
                }
            }

            /// Returns the exit code of a process that stops because of this code. It is `Done` (success) for a code
            /// that does not make a process fail. `NotStarted` is an exception: the process exits with 126 or 127
            /// instead, like a shell.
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
    /// The kernel, a sysctl or a seccomp profile prevents this process from using io_uring.
    IoUringUnavailable = 101, IoUringUnavailable, "io_uring is not available";
    /// The file system of the data directory does not support direct I/O in the form that Margay needs.
    DirectIoUnavailable = 102, Configuration, "the file system has no direct I/O";
    /// Another process listens on the node's address, or this host does not have that address.
    ListenRefused = 103, Configuration, "the address cannot be listened on";
    /// The limit of open files is too low for a server.
    LimitTooLow = 104, Configuration, "a limit of this process is too low";
    /// The kernel refused something that the process needs, such as a thread, an io_uring instance or a file
    /// descriptor.
    KernelRefused = 105, Configuration, "the kernel refuses what a server needs";
    /// A shard panicked, because of a bug in Margay.
    ShardPanicked = 106, Bug, "a shard panicked";
    /// A shard did not start because the first shard did not.
    ShardFailed = 107, Bug, "a shard failed";
    // Earlier releases used the number 108, so it stays free.
    /// A shard did not finish its shutdown in time, and the node stopped waiting for it. Also reported when a stopping
    /// shard drops tasks that still wait for the disk.
    StopTooLong = 109, Done, "a shard did not stop in time";

    /// Another process uses the data directory.
    DirectoryLocked = 110, DirectoryLocked, "the data directory is locked";
    /// The data directory has not been formatted, so it contains no node.
    NotFormatted = 111, Configuration, "the data directory is not formatted";
    /// The data directory contains a file that does not belong there. This is only a warning, unless the file is a log
    /// segment. Then the configured path is probably a log's folder inside the real data directory, and the node
    /// refuses to start.
    ForeignFile = 112, DirectoryLocked, "a foreign file lies in the data directory";
    /// A later version of Margay wrote the data directory, in a format that this binary does not know.
    NewerFormat = 113, Configuration, "the data directory has a newer format";
    /// The data directory belongs to another cluster. This version does not raise the code. It reports `HelloRefused`
    /// when nodes of different clusters connect.
    OtherCluster = 114, DirectoryLocked, "the data directory belongs to another cluster";
    /// `margay format`, or the command that generates a project, was given a directory that is not empty.
    DirectoryNotEmpty = 115, Configuration, "the directory is not empty";
    /// This user may not use the directory or the port.
    PermissionDenied = 116, Configuration, "permission denied";
    /// The file system of the data directory is read-only.
    ReadOnly = 117, Configuration, "the file system is read-only";
    /// Both copies of the node's manifest (the file that stores its identity) are damaged.
    IdentityDamaged = 118, IdentityDamaged, "the identity of the node is damaged";
    /// The data directory cannot be used, for a reason that has no code of its own.
    DirectoryFailed = 119, Configuration, "the data directory cannot be used";

    /// The configuration file, or a file that an option names, cannot be read.
    FileUnreadable = 120, Configuration, "the file cannot be read";
    /// The configuration file, or another file that a command reads, cannot be parsed.
    FileMalformed = 121, Configuration, "the file is malformed";
    /// The configuration names a setting that does not exist.
    UnknownSetting = 122, Configuration, "unknown setting";
    /// A value is not valid for its setting or option.
    ValueRefused = 123, Configuration, "the value is refused";
    /// The configuration names a profile that does not exist.
    UnknownProfile = 124, Configuration, "unknown profile";
    /// A required setting is not set.
    ValueMissing = 125, Configuration, "a setting is missing";
    /// This binary does not contain the requested machine. This version does not raise the code.
    UnknownMachine = 126, Configuration, "unknown machine";
    /// The data directory was created for a different number of shards.
    OtherShardCount = 127, Configuration, "another number of shards";
    /// The result could not be written to standard output or to its file.
    ResultLost = 128, Configuration, "the result cannot be printed";
    /// The command line has an unknown argument, lacks a required argument, or has options that exclude each other.
    Misused = 129, Usage, "the command line is not valid";

    /// The node has left its cluster, or was removed, replaced or declared lost. It can no longer run with this data
    /// directory.
    NodeGone = 130, DirectoryLocked, "the node belongs to its cluster no more";
    /// The node has handed over all its replicas and left the cluster, so its process exits.
    NodeLeft = 131, Done, "the node has left its cluster";
    /// A subcommand ended before a change to a node was complete. Usually it timed out while the node was handing over
    /// its leaderships or replicas, and the handover continues.
    NodeNotDone = 132, ConditionFalse, "the node is not done yet";
    /// A shard of the node is still reading its log, so the node is not ready.
    NodeRecovering = 133, Done, "the node still reads its log";
    /// The node is joining, draining or leaving, so it is not ready.
    NodeNotActive = 134, Done, "the node is not active";
    /// The address in `http.listen` is in use, or this host does not have it.
    HttpRefused = 135, Configuration, "the HTTP port cannot be opened";
    /// A starting node is waiting for its network address or its data directory to appear.
    StartWaits = 136, Done, "the start waits for an address or a disk";
    /// The data directory is on tmpfs or on a RAM disk.
    DataInMemory = 137, Done, "the data directory is in memory";
    /// The file system of the data directory is mounted with `nobarrier` or a similar option that disables flushes.
    NoFlushes = 138, Done, "the file system sends no flushes";
    /// The process runs as root, but the data directory belongs to another user.
    OtherOwner = 139, Done, "the data directory belongs to another user";

    /// The host name of a node does not resolve to an address.
    NameNotResolved = 140, NotReached, "the name does not resolve";
    /// No connection can be made to the address of a node.
    Unreachable = 141, NotReached, "the node cannot be reached";
    /// A request timed out, and changed nothing.
    TimedOut = 142, NotReached, "no answer in time";
    /// This binary and the other side have no protocol version in common.
    OtherProtocol = 143, Configuration, "no protocol version in common";
    /// A program other than Margay answers at the address.
    NotMargay = 144, NotReached, "the other side is not Margay";
    /// A request was sent but not answered. It may or may not have been carried out.
    OutcomeUnknown = 145, OutcomeUnknown, "the outcome is unknown";
    /// A node listens on an address that differs from the address recorded in its cluster.
    OtherAddress = 146, Done, "a node listens on another address";
    /// No endpoint belongs to the cluster that the user has named.
    WrongCluster = 147, Refused, "this is another cluster";
    /// The command reaches the nodes through forwarded ports, and none of those ports leads to this node.
    OutOfReach = 148, Done, "a node cannot be asked from here";
    /// An old release wrote the data directory, and `margay upgrade directory` has not been run on it.
    OlderFormat = 149, Configuration, "the data directory must be upgraded first";

    /// A node that was listed for a new cluster already belongs to a cluster.
    NodeNotBlank = 150, Refused, "the node is not blank";
    /// The node list of a bootstrap names a node twice. A health report also uses this code if an unexpected node or
    /// data directory answers at a node's address.
    DuplicateNode = 151, Usage, "a node is named twice";
    /// The cluster refused the request and gave a reason.
    Refused = 152, Refused, "the cluster refused";
    /// The cluster is formed, but group 0 did not elect a leader before the timeout.
    NoLeader = 153, OutcomeUnknown, "the cluster has no leader yet";
    /// The node belongs to no cluster.
    NotFormed = 154, Refused, "the node belongs to no cluster";
    /// A command that cannot be undone was not confirmed with `--yes`.
    Unconfirmed = 155, Usage, "this cannot be taken back, and was not confirmed";
    /// A read token (`--at-least`) is truncated, or refers to a state that this cluster does not have. Such a token
    /// identifies the oldest state that a read may see.
    TokenRefused = 156, Refused, "the token is refused";
    /// The node from which the user wants to read has no replica of the group.
    NoReplica = 157, Refused, "the node has no replica of the group";

    /// A node that `margay dev` started has exited unexpectedly.
    NodeEnded = 160, NotReached, "a node has ended";
    /// A node that `margay dev` started did not stop in time and was killed.
    NodeKilled = 161, NotReached, "a node had to be killed";
    /// The program that started this process had already exited.
    ParentEnded = 162, NotReached, "whoever started this process has ended";

    /// `margay lock` can no longer be sure that it holds its lock.
    LockLost = 170, OutcomeUnknown, "the lock is lost";
    /// The command given to `margay lock` or `margay queue work` was not found, or cannot be run.
    NotStarted = 171, Usage, "the command cannot be started";

    /// The directory for a new backup already exists or cannot be written, or its disk is full.
    BackupNotWritten = 180, Configuration, "the backup cannot be written";
    /// A file of a backup is missing, truncated or modified, or the file given to an import is not a complete etcd
    /// snapshot.
    BackupDamaged = 181, ConditionFalse, "the backup is damaged";
    /// A backup or an etcd snapshot cannot be used here. For example, it has a newer format, lacks groups, or needs a
    /// machine that the cluster lacks.
    BackupUnfit = 182, Refused, "the backup cannot be used here";
    /// No backup was made, because a group could not be saved or the command was interrupted.
    BackupNotTaken = 183, NotReached, "no backup was made";
    /// A restore created a keyspace, but ended before it opened the keyspace to clients.
    RestoreUnfinished = 184, OutcomeUnknown, "the restore is not finished";
    /// A group is waiting for `margay restore` to finish.
    BeingRestored = 185, Done, "a keyspace is being restored";
    /// A restore was refused, because it could issue versions and fencing tokens that another cluster has issued.
    NumbersMayRepeat = 186, Refused, "versions and fences could repeat";
    /// The groups of a backup could not be saved at a single point in time.
    NotOneMoment = 187, NotReached, "the backup is not of one moment";
    /// A backup was made and kept, but its groups were saved at different times.
    SavedOneByOne = 188, ConditionFalse, "the groups were saved one by one";

    /// An environment variable or an option overrides a setting of the configuration file with a different value.
    FileOverridden = 190, Done, "a variable or an option overrides the file";
    /// The shards have less processor time than they need, or helper threads can only run on the shards' cores.
    CoresCrowded = 191, Done, "the cores are crowded";
    /// Notifications cannot be sent to the service manager.
    ManagerNotNotified = 192, Done, "the service manager cannot be told";
    /// The file system allocates new blocks for each write to the log, so a full disk stops the node.
    CopyOnWrite = 193, Done, "the room of the log is not reserved";
    /// The pages of the page cache are larger than the log's blocks, so a write may rewrite acknowledged data.
    LargePages = 194, Done, "buffered files have large pages";
    /// The disk does not have enough free space for the empty logs of all shards.
    DiskTooSmall = 195, LogDeviceFailed, "the disk is too small for the logs";
    /// The node runs fewer shards than it has cores, because disk space or the limit of open files is too low for more.
    FewerShards = 196, Done, "the node takes fewer shards than cores";
    /// The value of a setting is valid, but probably does not mean what the operator intended.
    DoubtfulValue = 197, Done, "a value may not mean what it seems to";
    /// `shards.poll_us` is set, but polling is off because the shards have no dedicated cores.
    PollingOff = 198, Done, "the shards do not poll";
    /// A blank node that has the setting `cluster.nodes` cannot form its cluster yet.
    FoundingWaits = 199, Done, "the cluster is not founded yet";

    /// The log cannot be written or read. If a write failed, nothing in that write was acknowledged.
    LogDeviceFailed = 201, LogDeviceFailed, "the log device failed";
    /// A replica applied the same entries as the other replicas, but its result differs from theirs.
    ReplicaDiverged = 202, ReplicaDiverged, "a replica diverged";
    /// The data directory was deleted, moved or unmounted while the node ran.
    DirectoryGone = 203, LogDeviceFailed, "the data directory is gone";
    /// A replica has forgotten votes or entries that it acknowledged: an older copy of its disk was restored, or the
    /// tail of its log was lost.
    ReplicaForgot = 204, Done, "a replica forgot what it acknowledged";
    /// Two replicas of a group have different entries at one index, and both are or may be committed. The reporting
    /// replica no longer counts towards a quorum, and the whole group may stop. Also reported when an operator lets the
    /// group continue without this replica.
    GroupSplit = 205, Done, "a group has two histories";
    /// An operator forced a group to continue from a single replica.
    GroupRecovered = 206, Done, "a group continues with one replica";
    /// A background check found damaged data or a deleted file in a log. The data is written again, from memory or from
    /// other members.
    DamageFound = 207, Done, "data on the disk was damaged";
    /// The machine of a replica had stopped, and its state was replaced by that of another replica. The code is
    /// reported until an operator acknowledges it.
    StateReplaced = 208, Done, "a stopped replica was refilled";
    /// Acknowledged commands may be lost. For example, a replica deleted uncommitted entries, and later learned that
    /// another member may have acknowledged and then lost them.
    CommandsMayBeLost = 209, Done, "answered commands may be lost";
    /// A replica has damaged records, or this binary cannot run it. The replica does not take part in its group.
    DamagedReplica = 210, Done, "a replica is damaged";
    /// The machine of a replica cannot apply an entry, and has stopped applying.
    StoppedMachine = 211, Done, "the machine of a group stopped";
    /// The disk of the log is almost full, or the log cannot free its oldest segment file. The command line also uses
    /// this code when a request is refused with `NoSpace`, even if the cause is a lack of memory.
    LittleSpace = 212, NotReached, "little space for the log";
    /// According to group 0, this node has a replica that none of the node's logs contains.
    LostReplica = 213, Done, "a replica is lost";
    /// This binary cannot run a group, for example because it lacks the group's machine.
    UnfitBinary = 214, Done, "this binary cannot run a group";
    /// A shard does not answer the other shards of its node: it hangs or is still recovering.
    ShardSilent = 215, Done, "a shard does not answer";
    /// A machine took so long to apply a command that it delayed all groups of its shard.
    SlowMachine = 216, Done, "a machine is slow";
    /// A node answers but lacks entries that were committed seconds ago, or a machine on it is still being rebuilt.
    MemberBehind = 217, Done, "a member is behind";
    /// A node is stopping. Other members take over the leadership of its groups.
    NodeStopping = 218, Done, "a node is stopping";
    /// A new replica is joining a group, usually to replace a damaged or lost one. The membership change is not
    /// finished yet.
    ReplicaReplaced = 219, Done, "a replica is being replaced";

    /// Two nodes have different groups with the same id, because group 0 lost entries.
    OtherGroup = 220, Done, "two groups have the same number";
    /// Group 0 does not know the group of a replica. The replica stays on disk, but is inactive.
    UnknownReplica = 221, Done, "a replica is set aside";
    /// Group 0 lost entries on which this node had already acted. The node does not create new groups.
    OtherHistory = 222, Done, "group 0 has another history";
    /// A keyspace was deleted, and its replicas on this node were removed.
    GroupsDeleted = 223, Done, "groups were deleted";
    /// This replica has entries that its group lost when an operator forced it to continue from another replica. The
    /// replica is kept until an operator drops it.
    EntriesSetAside = 224, Done, "a replica has entries that its group lost";
    /// Two replicas of a group were recovered by force independently of each other, so the group has forked.
    GroupForked = 225, Done, "a group was recovered twice";
    /// The node's disk was rolled back to an older copy. A replica on it still votes, because the group would otherwise
    /// have no quorum.
    OlderDiskInUse = 226, Done, "a group goes on with an older disk";
    /// The machine states of a shard are almost as large as the free disk space, so their next checkpoints (snapshots)
    /// may not fit.
    LittleHeadroom = 227, Done, "the next checkpoints may not fit on the disk";
    /// A group has a leader, but commits nothing, because no quorum stores its entries.
    CommitsNothing = 228, Done, "a group commits nothing";
    /// A group from an old release serves nobody until it has raised its rules.
    GroupUpgrading = 229, Done, "a group is being upgraded";
    /// A replica has restarted as its group's only voter. Its disk may be an old copy, so it waits for other members to
    /// make contact before it serves.
    SoleVoterListens = 230, Done, "a sole voter listens for other members";
    /// `keyspace delete` has begun and has not ended. The groups that it has sealed serve no clients.
    BeingDeleted = 234, NotReached, "a keyspace is being deleted";
    /// Replicas on this node are no longer members of their groups. Usually the node has deleted them.
    ReplicasLeft = 235, Done, "replicas have left their groups";

    /// The disk of a log has not completed any write for seconds.
    DiskHangs = 240, Done, "the disk does not answer";
    /// A group has fewer working replicas than it should have, although their nodes are up.
    TooFewReplicas = 241, Done, "a group lacks a replica";
    /// A replica cannot read log entries that its machine keeps as part of its state, and no member has sent them.
    KeptEntriesLost = 242, Done, "kept entries are lost";
    /// A write to the log took half a second or more to complete.
    SlowWrite = 243, Done, "a write was slow";
    /// Groups have elected a leader.
    LeaderChanged = 244, Done, "the leader has changed";
    /// Replicas of this node have known no leader for seconds.
    LeaderMissing = 245, Done, "no leader is known here";
    /// Replicas of this node that had no leader know a leader again.
    LeaderAgain = 246, Done, "a leader is known again";
    /// The voters or learners of groups have changed.
    MembersChanged = 247, Done, "the members have changed";
    /// Groups have activated a newer cluster version (called the rules), or a newer version of their machine.
    VersionsRaised = 248, Done, "newer versions are in force";
    /// A bootstrap has made this node part of a cluster.
    ClusterFormed = 249, Done, "the cluster is formed";
    /// A node has joined or left the cluster, or its state or address has changed.
    NodeChanged = 250, Done, "a node has changed";
    /// An operator has requested a change.
    OperatorCommand = 251, Done, "an operator gave a command";
    /// Lines were omitted from the node's text log, because there were too many or they repeated the previous line.
    LinesLeftOut = 252, Done, "lines of the log were left out";
    /// The state of a machine is at or near its size limit.
    KeyspaceFull = 253, Done, "a keyspace is nearly full, or full";
    /// A node uses or has reserved most of its memory.
    LittleMemory = 254, Done, "memory is getting short";
    /// The memory of a node is nearly used up. A group refuses commands that grow its state unless its leader and a
    /// quorum of its members have free memory.
    MemoryFull = 255, NotReached, "the memory is full";
    /// The machine of a replica is not loaded, because the node lacks the memory for its state.
    StateDoesNotFit = 256, Done, "a state does not fit into memory";
    /// A machine uses a type that Margay's encoding cannot represent.
    TypeFlawed = 257, Refused, "a type of the machine cannot be encoded";
    /// The types of a machine in this binary have changed, so that they would misread stored data.
    TypesChanged = 258, Refused, "the types of the machine have changed";
    /// The code of a query has panicked.
    QueryPanicked = 259, Done, "a query panicked";

    /// A door (etcd proxy) or gateway (JSON proxy) would be open to other hosts without authentication, and
    /// `--insecure` was not given. Also used when the door of `margay dev` would let other hosts bypass TLS.
    DoorExposed = 260, Configuration, "the door would be open to the network";
    /// The address of a door or gateway is in use, or this host does not have it.
    DoorNotListening = 261, Configuration, "the door cannot listen on its address";
    /// The keyspace of a door is missing or of the wrong kind, or the cluster lacks the machine that the door needs.
    DoorWithoutStore = 262, Refused, "the door has no keyspace that it can serve";
    /// The configured disk limits, or the device itself, delay the writes of a log.
    WritesDelayed = 263, Done, "writes are delayed";
    /// The door or the gateway that a node runs has exited, or cannot start.
    DoorDown = 264, Done, "the node's door or gateway is down";
    /// The doors that the nodes of a cluster run are configured for different keyspaces.
    DoorsDisagree = 265, Done, "the doors serve different stores";
    /// A node is healthy, but one of its settings does not match its cluster. Also used when the endpoints given to a
    /// command do not match the cluster.
    ClusterMismatch = 266, Done, "a setting or an endpoint does not fit the cluster";

    /// A TLS file (certificate, key or authorities) cannot be read, or does not match the other files.
    CertificateUnfit = 270, Configuration, "a certificate or its key cannot be used";
    /// The certificate of a node, a door or a gateway expires soon, or has expired.
    CertificateExpires = 271, Done, "a certificate expires";
    /// The certificate of a node does not name the host in the node's address.
    CertificateLacksHost = 272, Done, "a certificate lacks the host of its node";
    /// The TLS files have changed, but the new files are unusable, so the old certificates stay in use.
    CertificatesKept = 273, Done, "new certificates are not in use";
    /// The TLS files were read again, and are in use.
    CertificatesRead = 274, Done, "certificates were read again";
    /// `margay certs` created no certificate, for example because it would overwrite a file or cannot write one.
    CertificateNotMade = 275, Configuration, "no certificate was made";
    /// A node, a door or a gateway is poorly protected. For example, other hosts can connect to a node without TLS.
    Unprotected = 276, Done, "a node is open to the network";
    /// A principal (the name in a certificate) lacks the role that its request needs.
    AccessDenied = 277, Refused, "access is denied";
    /// One side of a connection refuses the certificate of the other side, or only one side uses TLS.
    TlsRefused = 278, Refused, "TLS was refused";
    /// The organisational unit (`OU`) in the certificates of the nodes names another cluster.
    CertificateOfOtherCluster = 279, Done, "the certificates are for another cluster";

    /// The configuration file has another value for a setting than the profile, so the profile's value has no effect.
    ProfileOverridden = 280, Done, "the file overrides the profile";
    /// A node without certificates would listen beyond loopback, and its operator has not turned TLS off.
    NodeExposed = 281, Configuration, "the node would be open to the network";

    /// A group has no leader, although a quorum of its voters answers. Either an election is in progress, or the voters
    /// cannot reach each other.
    GroupNotLed = 304, Done, "a group has no leader";
    /// Too few voters of a group answer, so its commands wait.
    NoQuorum = 305, Done, "a group has no quorum";
    /// A membership change of a group is stuck, for example because a node does not answer.
    ChangeStuck = 306, Done, "a change cannot go on";
    /// A subcommand has stopped waiting for a membership change. The cluster continues with the change.
    ChangeUnfinished = 307, NotReached, "the change has not finished";
    /// The loss of one zone would leave some groups without a quorum, because too many of their voters are in that
    /// zone.
    ZoneStopsGroups = 370, Done, "the loss of one zone would stop groups";
    /// A node is running but still drained (told to give up its leaderships), perhaps because an operator forgot to
    /// undrain it.
    DrainForgotten = 371, Done, "a node is drained";
    /// A subcommand would give up a data directory that may hold the only copy of acknowledged writes.
    WouldLoseWrites = 372, Refused, "this could lose acknowledged writes";
    /// A subcommand would put more state on a node than fits into the node's memory or disk.
    WouldNotFit = 373, Refused, "there is no room for that";
    /// The loss of one node would stop some groups. They have fewer than three voters, although the cluster has enough
    /// nodes for more.
    NodeStopsGroups = 374, Done, "the loss of one node would stop groups";

    /// A program connected that does not speak Margay's protocol.
    StrangerConnected = 401, Done, "a stranger connected";
    /// This node or the other side refused a hello (the first message on a connection).
    HelloRefused = 402, Done, "a hello was refused";
    /// A connection was made, but its first message (the hello) did not arrive in time.
    HelloLate = 403, Done, "no hello came in time";
    /// A connection carried invalid data, or a frame that is too long.
    FramesBroken = 404, Done, "the frames of a connection broke";
    /// A client sends requests but does not read the answers.
    ClientDoesNotRead = 405, Done, "a client does not read";
    /// The node has reached its limit of connections.
    TooManyConnections = 406, Done, "there are too many connections";
    /// A peer cannot be reached.
    PeerUnreachable = 407, Done, "a peer cannot be reached";
    /// The kernel fails to accept connections for this process.
    AcceptFailed = 408, Done, "connections cannot be accepted";
    /// The other side of a connection disappeared without closing it.
    ConnectionVanished = 409, Done, "the other side of a connection vanished";
    /// The host name of a peer does not resolve on this host.
    NameUnresolved = 410, Done, "the name of a peer does not resolve";
    /// A connection was meant for a shard that hangs, is still recovering, or is stopping.
    ShardTakesNoConnections = 411, Done, "a shard takes no connections";
    /// A client began to send a request, but did not finish it.
    FrameUnfinished = 412, Done, "a frame did not end";
    /// A peer does not read from its connection, although its host still responds.
    PeerDoesNotRead = 413, Done, "a peer does not read";
    /// A connection was refused because it came from a second process that claims to be a peer. That process runs on a
    /// copy of the peer's data directory, or on the old directory of a peer that was moved.
    TwinRefused = 414, Done, "a copy of a node is refused";
    /// This process runs on a copy of a node's data directory, or on the old directory of a node that was moved.
    NodeIsTwin = 415, DirectoryLocked, "another process is this node";
}

impl Code {
    /// Returns the number of the code, for example 101 for `M101`.
    #[must_use]
    pub const fn number(self) -> u16 {
        self as u16
    }

    /// Returns the code with this number, or `None` if there is no such code.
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
    fn numbers_are_ascending_and_unique() {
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
    fn titles_are_short_and_unique() {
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
