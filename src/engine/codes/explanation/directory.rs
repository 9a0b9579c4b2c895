//! The texts of `margay explain` for M110..M119: problems with the data directory.

use super::Explanation;

pub(super) const DIRECTORY_LOCKED: Explanation = Explanation {
    meaning: "Another process uses the data directory. The details of the message name its process id, as the lock \
              file has it. That process may have ended already: the kernel keeps the lock while its last writes are \
              under way, and a start waits ten seconds for them. If the details name a marker instead, the process \
              came through another mount, such as one of FUSE, and only you can tell whether it has ended.",
    danger: "Two processes on one directory would destroy the data. The lock prevents that.",
    done: "Margay changed nothing, and left the other process alone.",
    remedy: "If the other process is this node, it is already running: see `margay status`. If it should not run, \
             stop it and start again. If it has ended, its writes hang: check the disk. Two nodes on one host each \
             need a directory and a port of their own.",
    avoid: "Do not delete the file `lock`. The kernel holds the lock, not the file, and releases it when the process \
            and its writes have ended.",
    concerns: &["data", "--data", "margay run", "margay format"],
};

pub(super) const NOT_FORMATTED: Explanation = Explanation {
    meaning: "The data directory does not exist or has no manifest, so there is no node in it. `run` formats it only \
              before `cluster.found_until`, and never under systemd.",
    danger: "If there used to be a node here, its disk is probably not mounted. Formatting would create a different \
             node, which has none of the old one's data.",
    done: "Margay changed nothing.",
    remedy: "For a new node, run `margay format --data DIR`. For an existing one, mount its disk at the path that \
             `margay config show --sources` prints.",
    avoid: "Do not run `format` in the script that starts the service: if the disk is not mounted one day, the script \
            replaces a member of your cluster with a blank node.",
    concerns: &["data", "--data", "margay format", "margay config show"],
};

pub(super) const FOREIGN_FILE: Explanation = Explanation {
    meaning: "The data directory contains a file that Margay did not create: a core dump, notes, or the output of \
              `nohup`. The line names it.",
    danger: "The file takes space that the logs need. Margay neither reads nor changes it.",
    done: "Margay named the file and continued. It refuses to start only if `data` is the folder of a single log, \
           with its segments: then the node is one level higher.",
    remedy: "Move the file elsewhere when you can; the server may keep running. Margay's own are manifest.a, \
             manifest.b, manifest.new, nodes.a, nodes.b, lock, probe, and folders named log- and a number. lost+found \
             may stay.",
    avoid: "Do not move anything whose name starts with manifest, nodes or log-: that is the node.",
    concerns: &["data", "--data", "margay run"],
};

pub(super) const NEWER_FORMAT: Explanation = Explanation {
    meaning: "A later version of Margay wrote the manifest of this node, or the plan in a folder of `margay dev`, in a \
              format that this binary does not know. The details of the message name both formats.",
    danger: "The node does not start. A binary that guessed at the format would destroy it.",
    done: "Margay read the version in the manifest and changed nothing.",
    remedy: "Start the version that wrote it, or a later one. `margay --version` prints the version of a binary.",
    avoid: "Do not edit the manifest. Do not format the directory to go back to the old version: that creates a blank \
            node and loses the data.",
    concerns: &["margay run", "data"],
};

pub(super) const OLDER_FORMAT: Explanation = Explanation {
    meaning: "The cluster of this node last ran with a release before 0.1.3, or its upgrade to 0.1.3 was not \
              finalized. This version opens such a directory whole, but cannot work with nodes of those releases, and \
              they cannot open the directory afterwards.",
    danger: "The node does not start. Upgraded alone, it could neither reach its peers nor go back.",
    done: "Margay read the version in the manifest and changed nothing.",
    remedy: "To stay available, upgrade all nodes to 0.1.3 and run its `margay upgrade finalize` first. Otherwise stop \
             all nodes, copy their directories, run `margay upgrade directory` on each, and start them with this \
             version.",
    avoid: "Do not upgrade one directory while other nodes still run a release before 0.1.3.",
    concerns: &[
        "margay upgrade directory",
        "margay upgrade finalize",
        "data",
        "M229",
    ],
};

pub(super) const GROUP_UPGRADING: Explanation = Explanation {
    meaning: "The group comes from an old release, or from a backup of one. Its leader appends one entry that raises \
              its rules, which normally takes less than a second.",
    danger: "Until that entry is applied, the group accepts no commands. No data is at risk.",
    done: "The leader tries again several times a second, and may use the reserved space of its log.",
    remedy: "If this lasts, look at the other problems in `margay health`. The entry needs a quorum, space in the \
             logs, and a state machine that still accepts the group's options.",
    avoid: "Do not use `margay recover apply` on the group: it has lost nothing.",
    concerns: &["margay health", "margay upgrade directory", "M149", "M212"],
};

pub(super) const OTHER_CLUSTER: Explanation = Explanation {
    meaning: "The data directory belongs to another cluster than the one that this node should serve. This version \
              notices that when nodes connect to each other and reports it there as M402; it does not raise this \
              code.",
    danger: "The directory does no harm in the wrong cluster, because every message names its cluster. But its own \
             cluster lacks a node.",
    done: "Margay left the directories unchanged.",
    remedy: "Start the node with its own data directory, or use the addresses of its own cluster.",
    avoid: "Do not format the directory: it may be the only copy of what the other cluster needs.",
    concerns: &["data", "--data", "M402", "--endpoints"],
};

pub(super) const DIRECTORY_NOT_EMPTY: Explanation = Explanation {
    meaning: "`format` needs an empty directory, and this one contains files. The details of the message name them. \
              The command that generates a new project also reports this code if its target folder is not empty.",
    danger: "If there is a node in the directory, formatting would lose all its data. That is why it is refused.",
    done: "Margay changed nothing.",
    remedy: "If the details name manifest files, there is a node in the directory: start it with `margay run --data \
             DIR`. Otherwise choose another directory, or empty this one if you know what is in it.",
    avoid: "Do not empty the directory of a node to give it a fresh start: a group may need that node for its \
            majority.",
    concerns: &["data", "--data", "margay format", "margay run"],
};

pub(super) const PERMISSION_DENIED: Explanation = Explanation {
    meaning: "This user may not read or write the data directory, or may not listen on a port below 1024. The details \
              of the message name the path or the address, and the id of the user.",
    danger: "The node does not start. Nothing else is affected.",
    done: "Margay changed nothing.",
    remedy: "For a path, give the directory and its contents to the user that runs the server (`chown -R`), or run \
             the server as their owner. For a port, choose one above 1023. `id -u` prints the id of a user.",
    avoid: "Do not run the server as root because that works, and do not make the directory writable for everyone: \
            other programs could then corrupt the data.",
    concerns: &["data", "listen", "margay run", "margay format"],
};

pub(super) const READ_ONLY: Explanation = Explanation {
    meaning: "The file system of the data directory is mounted read-only, or the kernel switched it to read-only \
              after an error of the device.",
    danger: "The node does not start, because it could not store anything. After an error, the device may be failing.",
    done: "Margay changed nothing.",
    remedy: "First check `dmesg` for errors of the device. If there are none, mount the file system for writing \
             (`mount -o remount,rw`) and start again. If there are, check the file system or replace the device.",
    avoid: "After an error, do not mount the file system for writing before it was checked.",
    concerns: &["data", "margay run", "M201"],
};

pub(super) const IDENTITY_DAMAGED: Explanation = Explanation {
    meaning: "Both copies of the node's manifest are damaged. The manifest says who the node is and what it has \
              promised to others.",
    danger: "This node is lost as a member. Its groups continue as long as each has a majority, but they can survive \
             one failure less.",
    done: "Margay refused to start and changed nothing. A single damaged copy would have been restored from the other \
           one.",
    remedy: "Check that the other nodes are healthy (`margay status`), keep a copy of the directory, and find out what \
             damaged both copies: the device or a person. Leave the node down, and put a blank one with another \
             directory in its place: `margay node replace`.",
    avoid: "Do not copy the manifest of another node: two nodes with one identity can lose acknowledged data. Do not \
            stop another node meanwhile.",
    concerns: &["data", "margay status", "margay node replace"],
};

pub(super) const DIRECTORY_FAILED: Explanation = Explanation {
    meaning: "The data directory cannot be used. The reason is beside the code: the operating system refused a file, \
              the disk has no room for the first write, the manifests of a log are missing or damaged, a cluster of \
              one node found damage in its log, or this version cannot read a group.",
    danger: "The node does not start, or stops. Its data is still there. In a cluster of one node it is the only \
             copy.",
    done: "Margay stopped. Nothing that was durable before has changed.",
    remedy: "It depends on the reason: free space on the disk, mount it, put back what was moved, or start the version \
             of Margay that wrote the group. If data is damaged and the cluster has other nodes, leave this node down \
             and check that they are healthy (`margay status`). If there are no other nodes, copy the directory before \
             you do anything else.",
    avoid: "Do not delete single files or folders in the directory: a log that lacks a segment is damaged.",
    concerns: &["data", "margay status", "margay run", "M210"],
};
