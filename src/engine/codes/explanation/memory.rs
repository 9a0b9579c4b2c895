//! The texts of `margay explain` for the codes about a shortage of memory.

use super::Explanation;

pub(super) const LITTLE_MEMORY: Explanation = Explanation {
    meaning: "The node uses or has reserved 80 % of its memory limit or more. That limit is the lowest of four: the \
              limit of its control group, its resource limits, the memory of the host, and `memory.limit`.",
    danger: "At 90 % commands that grow the state are refused. Replicas have the same state, so their nodes often \
             get there together.",
    done: "If deletions have fragmented the memory, the node reallocates the data of its replicas to compact it.",
    remedy: "`margay status` shows the largest keyspaces. Delete what is not needed, move groups to other nodes, or \
             restart the nodes one by one with more memory. A `kv` keeps deleted and expired keys in its history: \
             `margay kv compact` frees them.",
    avoid: "Do not add swap: a node that swaps misses its heartbeats.",
    concerns: &["margay status", "margay kv compact", "margay group move"],
};

pub(super) const MEMORY_FULL: Explanation = Explanation {
    meaning: "The node uses or has reserved 90 % of its memory or more.",
    danger: "A group refuses commands that grow its state unless its leader and a quorum have free memory. Reads and \
             deletions continue. At 94 %, the followers on this node stop applying entries, and the largest follower's \
             state is dropped from memory. From 97 %, this also applies to leaders. Group 0, which holds the cluster's \
             metadata, is exempt from both.",
    done: "The node hands the leadership of a group to a member with free memory, if a quorum of that group has some. \
           The node gets no new replicas. No data is lost.",
    remedy: "Delete keys, items or a keyspace. Or move groups, or give the node more memory. Writes then resume \
             automatically. If the state machine of a `kv` keyspace is still at version 1 (see `margay upgrade \
             status`), also run `margay kv compact`.",
    avoid: "Do not set `memory.limit` above what the kernel grants: the lower one counts.",
    concerns: &[
        "margay status",
        "margay kv compact",
        "margay keyspace delete",
    ],
};

pub(super) const STATE_DOES_NOT_FIT: Explanation = Explanation {
    meaning: "The node has no memory for the state of this replica.",
    danger: "The replica votes and stores entries, but answers no client, and its log grows. If that is so on all \
             members, the group serves nobody.",
    done: "The node loads the state once it has enough memory, or fetches the leader's state once that is small \
           enough.",
    remedy: "Restart the node with more memory, move the replica, or delete keys or a keyspace.",
    avoid: "Do not recover the group or replace the node: nothing is lost.",
    concerns: &[
        "margay status",
        "margay group move",
        "margay keyspace delete",
    ],
};

pub(super) const WOULD_NOT_FIT: Explanation = Explanation {
    meaning: "The command would bring more state to nodes than they have memory or disk space for.",
    danger: "If it ran, those nodes would refuse the writes of all their keyspaces.",
    done: "Nothing was changed.",
    remedy: "Free what the message names, add nodes, or ask for fewer replicas. `margay status` shows what uses the \
             memory and the disks.",
    avoid: "Do not restore a keyspace next to its original on nodes that are over half full: use another cluster.",
    concerns: &["margay status", "margay restore"],
};
