//! The texts of `margay explain` for problems with the Raft log, the disk, and the replicas and state machines of a
//! running node.

use super::Explanation;

pub(super) const LOG_DEVICE_FAILED: Explanation = Explanation {
    meaning: "A durable write of the log failed or was incomplete, or the log could not be read at the start. The \
              line above names the file, the position and the error.",
    danger: "The device may be failing or full. After a failed write nobody knows what is on the disk, so Margay \
             cannot acknowledge anything more.",
    done: "The node acknowledged nothing of that write, stopped all shards and ended with exit code 22. The other \
           members elect new leaders; a majority of them has everything that was acknowledged.",
    remedy: "Check `dmesg`, the SMART data of the device and the free space. If the device is healthy, start the node: \
             it removes incomplete records at the end of the log and catches up. If the device is bad, leave the node \
             down and check that the others are healthy (`margay status`). Then put a blank node in its place with \
             `margay node replace`.",
    avoid: "Do not restart in a loop. Do not run fsck or copy the directory to a new disk while the node runs.",
    concerns: &["data", "margay status", "log.in_flight_writes", "M212"],
};

pub(super) const REPLICA_DIVERGED: Explanation = Explanation {
    meaning: "A replica computed another result than most others from the same log. Its machine is not deterministic, \
              two binaries differ in what they compute, or the memory of this computer is faulty. Each replica keeps \
              a hash of everything that applying entries produced, and the members of a group compare these hashes.",
    danger: "Answers would depend on which member leads. A wrong copy must not spread.",
    done: "Margay stopped the replica whose hash differs, and gave it the state of the others, which continue. If no \
           hash has a majority, all replicas of the group stop. If it was group 0, the node ended with exit code 24.",
    remedy: "The log names the entry where the replica differed. Check the code of the machine for clocks, random \
             numbers, memory addresses and the order of hash maps. If it is always the same node, test its memory. \
             Where all replicas stopped, `margay group show` names each hash.",
    avoid: "Do not restart all nodes in the hope that it goes away: the same entries are applied again.",
    concerns: &["margay group show", "margay group replace", "M208", "M211"],
};

pub(super) const DIRECTORY_GONE: Explanation = Explanation {
    meaning: "The data directory was deleted, moved, unmounted or replaced while the node ran. The details of the \
              message name the first file that was missing.",
    danger: "A process can go on writing to open files that have been deleted. The node would have acknowledged \
             commands that its next start could not find. The other members have what it acknowledged, unless they \
             lost their data, too.",
    done: "The node noticed within about a second, closed all connections, wrote nothing more and ended with exit \
           code 22. The other members elect new leaders.",
    remedy: "If the directory was moved or unmounted, put it back at its path and start the node. If it was deleted, \
             leave the node down and check that the others are healthy (`margay status`). Then format a new directory, \
             start it, and put it in the place of the lost one with `margay node replace`.",
    avoid: "Do not restore an old copy of the directory: it lacks what the node has acknowledged since.",
    concerns: &[
        "data",
        "margay status",
        "margay format",
        "margay node replace",
        "M111",
    ],
};

pub(super) const DAMAGE_FOUND: Explanation = Explanation {
    meaning: "Margay reads every segment of the log again at least once a week. One is not as it was written: the \
              disk has lost or changed data, or the memory of this computer is faulty. Or somebody has deleted the \
              file of a segment, which shows within seconds.",
    danger: "None while the node runs: its replicas have everything in memory. If it restarts before the repair is \
             done, they lack what was damaged.",
    done: "Each group with data in that segment writes its state again, elsewhere, and gets damaged entries that \
           its machine keeps from other members. Then the file is written anew.",
    remedy: "Look for the cause: SMART data, memory, `dmesg`. Replace the disk if it happens again.",
    avoid: "Do not restart the node in the next few minutes, unless you must, nor while it reports M242.",
    concerns: &["data", "margay health", "M210", "M242"],
};

pub(super) const DAMAGED_REPLICA: Explanation = Explanation {
    meaning: "A replica does not take part in its group. Either recovery found damaged records that had been \
              acknowledged, or this binary cannot run the replica: it lacks the machine or has another version of it, \
              or cannot read what another version of Margay wrote. The message says which.",
    danger: "The group has one member less, and may stop after one more failure. While records are damaged, the log \
             keeps the segments that it found at its start, so M212 may follow.",
    done: "The node excluded the replica from votes and acknowledgements, kept what can be read, and serves the other \
           groups of the node. If only entries are missing, it gets them from any member that has them, and takes part \
           again. If more is lost and enough other members are healthy, the group replaces it by a new replica, which \
           receives everything from them.",
    remedy: "If the binary cannot run the replica, start one that can. If records are damaged, wait for the repair, \
             and look for the cause: SMART data, memory, `dmesg`. If no repair happens, too few other members are \
             healthy: see `margay health`.",
    avoid: "Do not stop another member of the group meanwhile. Do not delete files of the log: what is left may be \
            needed if other members fail.",
    concerns: &[
        "margay status",
        "margay group replace",
        "REPLICAS",
        "M212",
        "M211",
    ],
};

pub(super) const STOPPED_MACHINE: Explanation = Explanation {
    meaning: "The machine of a group cannot apply an entry: its code panicked, or it does not know the command because \
              the leader runs another binary. This replica applies no more entries. The message names the entry and, \
              after a panic, the message.",
    danger: "An entry that makes the machine panic does so on every member. Then the whole group stands still, and \
             its clients get no answers.",
    done: "The node handed leadership to a member that still applies entries, if there is one, and refused the \
           requests that were waiting. The replica still stores and acknowledges entries, so nothing is lost. If \
           others can apply the entry, this replica gets their state and goes on.",
    remedy: "Check in `margay status` on how many nodes it stopped. If only this binary lacks the command, start the \
             newer one here. If the machine panics, correct its code and start the corrected binary on every node; \
             each applies the entry again. Or give up the call that panics: `margay group skip GROUP`.",
    avoid: "Do not restart with the same binary and expect another result: the entry is in the log and is applied \
            again. Do not delete data to get past it.",
    concerns: &["margay status", "LAG", "M210", "M214"],
};

/// Log entries that a state machine keeps as part of its state are lost.
pub(super) const KEPT_ENTRIES_LOST: Explanation = Explanation {
    meaning: "A machine keeps entries in the log instead of writing their data to a checkpoint. Some of them are \
              damaged on this node, and no member that it reaches has sent them. The message names the first ones, and \
              says whether the machine still runs.",
    danger: "A machine that runs has their effect only in memory. After a restart it cannot be rebuilt, and stops. \
             When that has happened on all members, the group stands still, and the data of these entries is lost.",
    done: "The node keeps asking all members. A stopped replica takes the state of another one as soon as that needs \
           none of these entries.",
    remedy: "Bring back all nodes of the group. While a machine runs, read the data, then overwrite or delete it: that \
             releases the entries. If none runs, `margay recover plan GROUP` shows how to go on without them. Look for \
             the cause: SMART data, memory, `dmesg`.",
    avoid: "Do not restart, upgrade or replace a node whose machine still runs, and do not skip a callback of the \
            group: each makes the machine forget what only it has. `margay node stop-check` objects to the stop.",
    concerns: &["margay group show", "margay recover plan", "M207"],
};

/// The next checkpoints may not fit on the disk.
pub(super) const LITTLE_HEADROOM: Explanation = Explanation {
    meaning: "The states of this shard are almost as large as the free space of its disk, or larger. Old entries are \
              freed only after a checkpoint of the whole state has been written beside them.",
    danger: "Once no checkpoint fits, growth is refused (M212). A node without `log.reserve_checkpoints` fills its \
             disk instead. Then nearly all of the state must be deleted, or the disk must grow.",
    done: "The node takes checkpoints early, while they fit.",
    remedy: "Delete data, move groups to other nodes, or enlarge the disk, to five times the states if you can. After \
             deleting from a `kv`, run `margay kv compact`.",
    avoid: "Do not wait for M212: deleting frees space only while a checkpoint of the rest fits.",
    concerns: &[
        "margay status",
        "margay group move",
        "log.reserve_checkpoints",
        "M212",
    ],
};

pub(super) const LITTLE_SPACE: Explanation = Explanation {
    meaning: "The log is running out of space. It cannot create new segments because the disk is full or the limit of \
              open files is reached, or it cannot free its oldest segment. The message says how bad it is, and which \
              group, member or damaged replica still needs the oldest segment. A command also fails with this code if \
              nodes are short of memory rather than disk space; `margay health` shows which nodes are full.",
    danger: "First, leaders refuse commands that can grow the state. Next, followers refuse new entries, so that \
             groups may lose their majority. Then only the reserve is left, for elections and checkpoints.",
    done: "The node asked the groups that need the oldest segment for a checkpoint. It refuses commands and tells \
           clients when to retry. It accepts commands again as soon as there is room.",
    remedy: "Free space on the disk or enlarge it. If LimitNOFILE= is low, raise it. If the message names a member \
             that is behind, bring its node back. If it names a damaged replica, see M210: it keeps segments until it \
             is repaired.",
    avoid: "Do not delete segments: every one that is left is needed. Do not raise log.spares now: that takes even \
            more space.",
    concerns: &[
        "SPACE",
        "LimitNOFILE=",
        "log.spares",
        "log.segment_bytes",
        "data",
        "margay status",
        "M210",
    ],
};

pub(super) const LOST_REPLICA: Explanation = Explanation {
    meaning: "According to group 0 this node has a replica, and the node had created it, but none of its logs \
              contains it. Its records are lost: the folder of a log was removed, or replaced by an older copy.",
    danger: "The group has one member less. This replica has forgotten what it acknowledged, so it must never vote \
             again.",
    done: "The node did not create the replica again: a member without its data could help to overwrite what a \
           majority had accepted.",
    remedy: "Check that the other members are healthy (`margay status`). If the folder of the log was moved, stop the \
             node and put it back. Otherwise the replica is lost: `margay group replace` creates a new one. If the \
             node has lost all its replicas, replace that of group 0 first: then the node finds the others.",
    avoid: "Do not restore the node from an old copy of its directory: it could break its own promises.",
    concerns: &[
        "data",
        "margay status",
        "margay group replace",
        "REPLICAS",
        "M210",
    ],
};

pub(super) const REPLICA_REPLACED: Explanation = Explanation {
    meaning: "A node gets a new replica of a group. Margay does that by itself if the old replica is damaged, or after \
              `margay group replace`, `margay node replace` or `margay recover apply`. The message says how far it is.",
    danger: "Until the new replica votes, the group has one member less. In a group of three, do not stop another node \
             before that.",
    done: "The leader added the new replica without a vote. Its node creates it in the place of the old one as soon as \
           it can be reached. It receives the log, and votes when it has everything.",
    remedy: "Wait: the group does the rest by itself, whether or not the command still runs. If the new replica is not \
             created, check that its node is up and has room for its log (M212).",
    avoid: "Do not stop other members of the group meanwhile.",
    concerns: &["margay group replace", "margay group show", "M212"],
};

/// This binary cannot run one of the groups.
pub(super) const UNFIT_BINARY: Explanation = Explanation {
    meaning: "A group has a replica on this node, but this binary cannot run it: it lacks the machine or the version \
              in force, or the version or the command of an entry that the machine still keeps, or the machine does \
              not accept the options.",
    danger: "The replica stores entries and votes, but it cannot lead or answer. The group is served as long as a \
             member with a suitable binary can lead it.",
    done: "The node reported the group, and serves all others.",
    remedy: "Start a server binary that has the machine in that version. The replica then applies what it has stored. \
             `margay keyspace list` shows the machine of each keyspace, and `margay upgrade status` the versions.",
    avoid: "Do not create the keyspace again under another name: this binary could not run that one either.",
    concerns: &[
        "--machine",
        "--options",
        "margay keyspace list",
        "margay upgrade status",
        "M152",
    ],
};

pub(super) const SHARD_SILENT: Explanation = Explanation {
    meaning: "A shard of the node did not answer within a second. It is still recovering its log, or it hangs. The \
              status covers only the other shards.",
    danger: "While it is silent, this node does not serve the groups of that shard. Their other members elect a \
             leader elsewhere.",
    done: "The node answered without that shard.",
    remedy: "Try again after a few seconds: after a start, recovery of a large log takes a while. If the shard stays \
             silent, look for a slow or hung disk (M240, M243), for a failed write (M201), and for a machine that \
             takes long (M216), and restart the node.",
    avoid: "Do not remove the log of the shard: it contains the replicas.",
    concerns: &["margay status", "M201", "M216"],
};

pub(super) const SLOW_MACHINE: Explanation = Explanation {
    meaning: "A machine took 10 ms or more to apply one entry. All groups of a core take turns, so no other group on \
              that core was served meanwhile.",
    danger: "The latency of every group on the core grows. If an entry takes as long as an election timeout, the \
             groups elect new leaders, which will be just as slow.",
    done: "The shard applies several entries for at most 2 ms at a time, so that heartbeats can leave in between; but \
           a single entry cannot be interrupted. The shard logs at most one slow entry a minute. `health` reports the \
           machine from the third time within a minute, because a single one may be the fault of the host.",
    remedy: "Let the machine do less per command: return pages instead of whole collections, and use an index instead \
             of a search. The message names the group, the machine and the entry. `margay inspect log --group` shows \
             the entry if the node is stopped.",
    avoid: "Do not restart the node because of this: the next leader is as slow.",
    concerns: &["margay group show", "margay inspect log", "M304"],
};

pub(super) const MEMBER_BEHIND: Explanation = Explanation {
    meaning: "A node answers, but lacks entries that were committed seconds ago. It was away and is catching up, or \
              its disk is slower than those of the others. The message gives the number of entries and, if it is \
              catching up, the time that is left. Or the state that its leader sent cannot be used there; the message \
              has the reason. Or a machine is being built from a large checkpoint, or from the entries that it keeps, \
              or replays the log, as after each start: its replica votes and stores, but serves no client yet.",
    danger: "Until it has caught up, it cannot replace another member. In a cluster of three, do not stop another \
             node before that: commands would have to wait for this one.",
    done: "The leader sends the missing entries, at a pace that leaves room for clients. If clients use so much of \
           `disk.bandwidth` that the node keeps falling behind, the leader slows them until it has caught up.",
    remedy: "Wait until it has caught up before you restart another node; `margay health --wait` does that. If it \
             does not catch up, check its disk and the load. If it cannot use the state, make sure that all nodes run \
             the same version of Margay.",
    avoid: "Do not restart the node to help it: it would first have to read its log.",
    concerns: &["margay health", "margay status", "LAG", "M212"],
};

pub(super) const COMMITS_NOTHING: Explanation = Explanation {
    meaning: "A group has a leader, and a quorum answers it. But for five seconds too few voters have stored its \
              entries. Their disks are full or hang, or they are far behind.",
    danger: "Commands of the group wait. Nothing that was acknowledged is lost.",
    done: "The leader keeps sending the entries.",
    remedy: "`margay group show` tells which voters are behind, and `margay health` why. Start the voters that are \
             down.",
    avoid: "Do not stop another node, and do not force a recovery.",
    concerns: &["margay group show", "margay health", "M212", "M217", "M240"],
};

pub(super) const DISK_HANGS: Explanation = Explanation {
    meaning: "A durable write to the log is under way, and the disk has finished no write for seconds. The device or \
              its network storage hangs or is overloaded, or the file system is frozen, as for a snapshot. The network \
              between the nodes is not at fault.",
    danger: "The replicas of this shard acknowledge nothing, so each of their groups has one member less. If the disks \
             of a majority hang, the group stops until they answer. Nothing that was answered is lost.",
    done: "The node handed the leadership of its groups to other members. The node goes on by itself when the write \
           returns.",
    remedy: "Look at the kernel's log and at the device on that host, and thaw a frozen file system. If the disk is \
             lost, stop the node and put another one in its place with `margay node replace`.",
    avoid: "Do not stop other nodes of its groups meanwhile.",
    concerns: &["data", "margay check disk", "margay node replace", "M201"],
};

pub(super) const KEYSPACE_FULL: Explanation = Explanation {
    meaning: "The state of a group is at 95 % or more of the limit in the options of its keyspace.",
    danger: "At the limit, its machine refuses commands that add to it. Reads and deletions go on.",
    done: "Margay drops no data, but a `kv` may compact its history.",
    remedy: "Delete what is not needed, or consume the items of the queue. `margay keyspace show` has the limit; \
             `keyspace alter` raises it.",
    avoid: "Do not restart nodes or add disks for it: the limit belongs to the keyspace, not to the hosts.",
    concerns: &["margay keyspace show", "margay kv compact"],
};
