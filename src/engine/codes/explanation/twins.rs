//! The texts of `margay explain` for M226, M230, M414 and M415: nodes that may run on a copy of a data directory.
//! *Twins* are two processes that claim to be the same node, because one runs on a copy of the other's directory.

use super::Explanation;

pub(super) const OLDER_DISK_IN_USE: Explanation = Explanation {
    meaning: "A member has proven that the disk of this node went back in time. All its replicas then stop \
              voting until they have caught up. This group has no quorum without the replica, so the replica \
              keeps its vote.",
    danger: "Writes that were acknowledged after the copy of the disk was made may be missing from this group.",
    done: "The node kept the group in service, and named it. M209 stays after a restart, until an operator \
           acknowledges it.",
    remedy: "If the newer directory still exists, `margay backup create --data` saves its keyspaces, and `margay \
             restore` brings them back. Otherwise compare the keyspace with its last backup. Then run `margay group \
             acknowledge`.",
    avoid: "Do not restore the disk of a node from a snapshot. Give the host a blank directory, and run `margay \
            node replace`.",
    concerns: &["margay group acknowledge", "margay node replace", "M204"],
};

pub(super) const SOLE_VOTER_LISTENS: Explanation = Explanation {
    meaning: "The node has restarted, and its disk says that it is the only voter of some groups. That is normal for a \
              cluster of one node, and for a keyspace with one replica. But the disk could be an old copy, from before \
              these groups gained other voters.",
    danger: "None. These groups serve nobody for three seconds, or longer if the election timeout was raised. Their \
             sessions do not expire meanwhile.",
    done: "The node waits for other members to make contact. If one does, the node catches up with it, or exits if it \
           has left the cluster. Otherwise it leads these groups.",
    remedy: "Wait, for example with `margay health --wait`.",
    avoid: "Do not put back copies of data directories: one that no member reaches in time serves its old data.",
    concerns: &["margay health", "M204", "M130"],
};

pub(super) const TWIN_REFUSED: Explanation = Explanation {
    meaning: "Two processes run with the same data directory: one has a copy. This node accepts the process that \
              answers at the node's address, or else the first. Or a node was moved with `margay node move`, and its \
              old directory was started again.",
    danger: "A node that restarts while the original is away mistakes the copy for the original. Two copies that no \
             node sees together can split a group.",
    done: "The node refused the other process.",
    remedy: "Find the copy and stop it; its log names this refusal, too. Delete its directory once the node itself is \
             healthy. If the node's own directory is lost, `margay node move` makes the copy the node.",
    avoid: "Do not rehearse with copies of data directories on a network that reaches the cluster. Restore a \
            backup into a new cluster instead.",
    concerns: &["margay node move", "margay restore", "M415"],
};

pub(super) const NODE_IS_TWIN: Explanation = Explanation {
    meaning: "Another process runs with the identity of this node. Either it answers at the address that the cluster \
              has for the node, and this directory is a copy. Or `margay node move` has put a copy of this directory \
              in its place.",
    danger: "None for the cluster, which goes on with the other process.",
    done: "This process stopped, and changed none of its data.",
    remedy: "Take this process out of the service manager. To move a node, stop it, copy its directory, start \
             the copy, and run `margay node move`. If the directory that was moved is lost, use `margay node \
             replace` with a blank one.",
    avoid: "Do not block the other address to make this process start: two copies that cannot see each other \
            can split a group.",
    concerns: &["margay node move", "margay node replace", "M414"],
};
