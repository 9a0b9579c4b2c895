//! The texts of `margay explain` for the codes about a shortage of memory.

use super::Explanation;

pub(super) const LITTLE_MEMORY: Explanation = Explanation {
    meaning: "The node uses or has reserved 80 % of its memory or more. \
        Its limit is the least of its control group, its resource \
              limits, the memory of the host, and `memory.limit`.",
    danger: "At 90 % commands that grow the state are refused. Replicas have the same state, so their nodes often \
             get there together.",
    done: "If much of it is holes that deletions have left, the node repacks its states.",
    remedy: "`margay status` shows the largest keyspaces. Delete what is not needed, move groups to other nodes, or \
             restart the nodes one by one with more memory. A `kv` keeps deleted and expired keys in its history: \
             `margay kv compact` frees them.",
    avoid: "Do not add swap: a node that swaps misses its heartbeats.",
    concerns: &["margay status", "margay kv compact", "margay group move"],
};

pub(super) const MEMORY_FULL: Explanation = Explanation {
    meaning: "The node uses or has reserved 90 % of its memory or more.",
    danger: "A group without a quorum that has room refuses commands that grow its state. Reads and deletions go \
             on. At 94 % the followers here apply nothing, and the largest state is dropped from memory.",
    done: "The node hands its leaderships to nodes with room, and gets no new replicas. No data is lost.",
    remedy: "Delete keys, items or a keyspace. Or move groups, or give the node more memory. Writes then go on by \
             themselves. A `kv` of version 1 also needs `margay kv compact`.",
    avoid: "Do not set `memory.limit` above what the kernel grants: the lower one counts.",
    concerns: &[
        "margay status",
        "margay kv compact",
        "margay keyspace delete",
    ],
};

pub(super) const STATE_DOES_NOT_FIT: Explanation = Explanation {
    meaning: "The node has no memory for the state of this replica.",
    danger: "The replica votes and stores, but answers nobody, and its log grows. If that is so on all members, the \
             group serves nobody.",
    done: "The node reads the state in when there is room, or takes that of the leader when it has become smaller.",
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
    remedy: "Free what the message names, add nodes, or ask for fewer replicas. `margay status` shows the room.",
    avoid: "Do not try a restore beside the original on nodes that are over half full: use another cluster.",
    concerns: &["margay status", "margay restore"],
};
