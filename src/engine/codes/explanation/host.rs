//! The texts of `margay explain` for the codes about the host that a node runs on, the node's settings, and its service
//! manager.

use super::Explanation;

/// The node's start is waiting for a network address or a mount.
pub(super) const START_WAITS: Explanation = Explanation {
    meaning: "No interface has the address of `listen`, or the data directory has no node in it. After a boot, the \
              address or the mount may appear late. The log message says which is missing.",
    danger: "The node does not serve while it waits. If the setting has a typing mistake, what it waits for never \
             comes.",
    done: "The node checks four times a second, and starts as soon as the address and the directory are there. Under \
           the unit of `margay generate systemd` it waits without a limit. Otherwise it ends after a while with M103 \
           or M111.",
    remedy: "Compare `margay config show --sources` with `ip address` and `findmnt`. Bring the interface up, mount \
             the disk, or correct the setting and restart.",
    avoid: "Do not format a member's directory: its disk may just not be mounted.",
    concerns: &["listen", "data", "M103", "M111"],
};

pub(super) const DATA_IN_MEMORY: Explanation = Explanation {
    meaning: "The data directory or one of its logs is on tmpfs, or on a disk that is made of memory, such as zram.",
    danger: "A reboot erases the node. If that happens to a majority, answered commands are lost.",
    done: "The node runs anyway, because that is good enough for tests. `margay status` names the node.",
    remedy: "Stop the node, move its directory to ext4 or XFS on a disk, and set `data` to it. `margay check disk` \
             tests the new place.",
    avoid: "Do not keep data that matters in such a cluster.",
    concerns: &["data", "margay check disk"],
};

pub(super) const NO_FLUSHES: Explanation = Explanation {
    meaning: "The file system of the data directory is mounted with `nobarrier`, `barrier=0` or `volatile`. A sync \
              then leaves data in the cache of the disk.",
    danger: "Unless that cache survives a power cut, answered commands are lost and the log is damaged, perhaps on \
             all nodes at once.",
    done: "The node runs, and reports its durability as unproven. `margay status` names the node.",
    remedy: "Take the option out of /etc/fstab, mount the file system again, and restart the node.",
    avoid: "Do not keep the option for speed: a disk with a protected cache gains next to nothing from it.",
    concerns: &["data", "margay check disk"],
};

/// The data directory belongs to another user.
pub(super) const OTHER_OWNER: Explanation = Explanation {
    meaning: "This process runs as root, and the data directory belongs to another user. Files that it creates belong \
              to root.",
    danger: "The next start as that user fails with M116.",
    done: "The process goes on, and changes no owner.",
    remedy: "Stop the node, and give the files back with the command in the warning. Then run `margay check config` as \
             the user of the service.",
    avoid: "Do not run the node of a service as root to try something. Use `sudo -u USER`.",
    concerns: &["data", "User=", "M116"],
};

/// An environment variable or an option overrides a setting in the configuration file.
pub(super) const FILE_OVERRIDDEN: Explanation = Explanation {
    meaning: "A setting is in the configuration file, and has another value in the environment or on the command \
              line. The file loses. The unit of `margay generate systemd` may have such a variable or option.",
    danger: "The value in the configuration file has no effect.",
    done: "Margay uses the value of the variable or option.",
    remedy: "Remove one of the two. For a generated unit, generate it again: it leaves out what the file sets. \
             `systemctl cat` shows the variables and options of a service.",
    avoid: "Do not expect a restart alone to apply the value in the file.",
    concerns: &["--config", "Environment=", "margay config show"],
};

pub(super) const DOUBTFUL_VALUE: Explanation = Explanation {
    meaning: "A setting has a valid value that is probably a mistake. The message says which. The code also warns of a \
              `cluster.found_until` that lies too far ahead, and of etcd's environment variables, which `margay etcd` \
              ignores.",
    danger: "`--cores 4` means core 4, not four cores, so the node gets one shard permanently. `~` is not expanded, so \
             such a path leads to another directory. Administrators' names without commas count as one name, so none \
             of them is recognised. If `cluster.nodes` lacks the port of `listen`, the other founders may never find \
             the node.",
    done: "Margay uses the value as it is written.",
    remedy: "Write it as the message says. If the value is what you mean, there is nothing to do.",
    avoid: "Do not start a new node before its cores are right: its directory keeps the number of shards.",
    concerns: &[
        "shards.cores",
        "security.admin",
        "listen",
        "margay check config",
    ],
};

pub(super) const CORES_CROWDED: Explanation = Explanation {
    meaning: "The node has more shards than cores, or than the quota of its control group allows. Or the whole process \
              is confined to isolated cores, between which the kernel moves no thread. Or the host has isolated cores, \
              which `--cores auto` does not take.",
    danger: "None for data. Shards wait for the processor, so commands are slow and leaders may change.",
    done: "The node runs with the number of shards that its directory has.",
    remedy: "Give the node more cores or a higher quota, or replace it by a node with fewer shards. List isolated \
             cores in `--cores`, but keep them out of the process's CPU affinity.",
    avoid: "Do not name isolated cores in CPUAffinity= of the service.",
    concerns: &["shards.cores", "CPUQuota=", "CPUAffinity="],
};

pub(super) const MANAGER_NOT_NOTIFIED: Explanation = Explanation {
    meaning: "NOTIFY_SOCKET is set, but the node cannot send to it. The variable may be inherited, or a sandbox hides \
              the socket.",
    danger: "A service manager that waits for the node never sees it ready, or ends it when its watchdog runs out.",
    done: "The node serves requests, and keeps trying to send its notifications.",
    remedy: "Let the service reach the socket, and allow AF_UNIX. If the node does not run as a service, unset the \
             variable.",
    avoid: "Do not turn the watchdog off for this.",
    concerns: &[
        "RestrictAddressFamilies=",
        "WatchdogSec=",
        "margay generate systemd",
    ],
};

pub(super) const COPY_ON_WRITE: Explanation = Explanation {
    meaning: "Overwriting the log needs new disk space. On ZFS it always does. On btrfs it does for files without \
              `chattr +C`. It also does in blocks that are shared with a snapshot or a reflink copy, and in the holes \
              of a sparse file.",
    danger: "If the disk gets full, the node ends (M201) instead of refusing commands. Nothing acknowledged is lost.",
    done: "As far as it could, the node turned off copy-on-write for new files, allocated the holes, and made shared \
           blocks private.",
    remedy: "Keep room free on this disk. Delete the copy or the snapshot. On btrfs, stop the node, make a new \
             directory, give it `chattr +C`, copy all into it without reflinks, and put it in place of the old one.",
    avoid: "Do not back up a node with snapshots: use `margay backup create`.",
    concerns: &["data", "M201"],
};

pub(super) const LARGE_PAGES: Explanation = Explanation {
    meaning: "The node uses buffered files, and the pages of this kernel are larger than the 4 KiB blocks of the log. \
              Writing a batch may rewrite earlier, acknowledged batches in the same page.",
    danger: "On a disk that damages what it writes during a power cut, those earlier batches can be damaged, too. The \
             node then needs other members for its repair.",
    done: "The node runs, and syncs each batch as usual.",
    remedy: "Use a file system with direct I/O, a kernel with pages of 4 KiB, or a disk with power-loss protection.",
    avoid: "Do not run all members of a group like this on one power supply.",
    concerns: &["io.direct", "M102"],
};

pub(super) const DISK_TOO_SMALL: Explanation = Explanation {
    meaning: "The first start makes a log for each shard. A log needs room for at least six segments, 384 MiB by \
              default, or it could stay full after all data was deleted. The disk has less room than all logs need.",
    danger: "The node does not start. It has no data yet.",
    done: "The node stopped before it made a log.",
    remedy: "Name fewer --cores, lower `log.segment_bytes`, or use a larger disk.",
    avoid: "Do not let the empty logs fill the disk: data and checkpoints need room, too.",
    concerns: &["shards.cores", "log.segment_bytes", "log.spares"],
};

pub(super) const FEWER_SHARDS: Explanation = Explanation {
    meaning: "With a shard for each core, the empty logs would take more than half of the free disk space, or the \
              node would need more open files than it may have.",
    danger: "None for data. The directory keeps its number of shards, even if it gets more room later.",
    done: "The node starts with as many shards as fit.",
    remedy: "For more shards, make room or raise `ulimit -n`, and format a new directory before the node joins.",
    avoid: "Do not delete the directory of a node that has joined a cluster: let it leave first.",
    concerns: &["shards.cores", "log.segment_bytes", "LimitNOFILE="],
};

pub(super) const CLUSTER_MISMATCH: Explanation = Explanation {
    meaning: "Either the setting `cluster.name` of a member differs from the name of its cluster, or one of the \
              endpoints that a command was given is not a member: it is blank, is silent, or belongs to another \
              cluster.",
    danger: "A host may have the file or the disk of another cluster. The cluster may also have fewer nodes than you \
             believe, and so survive fewer failures.",
    done: "Margay only warns. A member stays in the cluster that its data directory names.",
    remedy: "Correct `cluster.name`, or mount the right disk. Add a blank node with `margay node join`. Remove the \
             address of a node that has left from `--endpoints` or `MARGAY_ENDPOINTS`.",
    avoid: "Do not empty the data directory of a member to change the name of its cluster.",
    concerns: &["cluster.name", "--endpoints", "margay node list", "M199"],
};

/// The node is waiting until a new cluster can be formed from `cluster.nodes`.
pub(super) const FOUNDING_WAITS: Explanation = Explanation {
    meaning: "This node is blank, and has `cluster.nodes`. A cluster is founded when all these nodes run, are blank, \
              have the same name and list, and `cluster.found_until` has not passed on any. Each must also have \
              listened for five seconds without being contacted by a member of an existing cluster. The log line \
              says what is missing.",
    danger: "None. A blank node has no data and no vote.",
    done: "The node keeps polling the other nodes. It never takes the place of a member by itself.",
    remedy: "For a new cluster, start all nodes with the same settings, or run `margay bootstrap`. If the cluster \
             exists, mount the disk of this node; if that is lost, run `margay node replace`. A node that is not a \
             member, or has left, needs `margay node join`. If a disk was lost before the cluster ever held data, \
             stop all nodes, empty their directories, and begin again.",
    avoid: "Do not extend `cluster.found_until` while disks are missing: blank nodes would found an empty cluster.",
    concerns: &[
        "cluster.name",
        "cluster.nodes",
        "cluster.found_until",
        "M111",
    ],
};
