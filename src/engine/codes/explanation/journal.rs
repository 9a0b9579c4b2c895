//! The texts of `margay explain` for M243 to M252: events, such as leader changes, that a node reports in its journal.
//! The *journal* is the text log for operators, not the Raft log.

use super::Explanation;

pub(super) const SLOW_WRITE: Explanation = Explanation {
    meaning: "A durable write to the log has ended, and took half a second or more. The device was overloaded or \
              paused, or the file system was frozen. If M240 came before, this line means that the hang is over.",
    danger: "Commands waited if the disks of a majority were slow. A leader with a slow disk may have lost its \
             leadership. Nothing that was answered is lost.",
    done: "The node waited for the write, and went on.",
    remedy: "If it repeats, look at the kernel's log and at other users of the device, and measure it with `margay \
             check disk`.",
    avoid: "Do not look for a fault of the network.",
    concerns: &["margay check disk", "M240"],
};

pub(super) const LEADER_CHANGED: Explanation = Explanation {
    meaning: "Replicas of this node have learnt of a leader: after a start, a hand-over or an election. Every node \
              with a replica logs it. One line covers the same change in many groups.",
    danger: "None by itself. Commands wait during an election, so frequent changes cost latency.",
    done: "The node sent clients to the new leader.",
    remedy: "If it happens often and no node was stopped, read the log of the previous leader: M240 and M243 point to \
             its disk, and M407 to the network.",
    avoid: "Do not restart nodes to settle leaders. They spread evenly by themselves.",
    concerns: &["margay group list", "M240", "M243", "M407"],
};

pub(super) const LEADER_MISSING: Explanation = Explanation {
    meaning: "Replicas of this node have known no leader for three seconds. Too few voters run, their disks hang, or \
              this node is cut off from the others.",
    danger: "If the other nodes say the same, commands of these groups wait. Nothing that was answered is lost.",
    done: "The replicas keep trying to elect a leader. M246 follows when there is one.",
    remedy: "`margay health` says whether the groups have a leader, and what they wait for.",
    avoid: "Do not force a recovery while the missing nodes can come back.",
    concerns: &["margay health", "M246", "M304", "M305"],
};

/// A leader is known again, after a time without one.
pub(super) const LEADER_AGAIN: Explanation = Explanation {
    meaning: "Replicas of this node know a leader again, after M245. The line says for how long they had none.",
    danger: "None: commands of these groups are served again.",
    done: "The node serves these groups again.",
    remedy: "Read the lines between M245 and this one, on all nodes, to find the cause.",
    avoid: "Do not take that time for the length of an outage: only this node may have been cut off.",
    concerns: &["M244", "M245"],
};

pub(super) const MEMBERS_CHANGED: Explanation = Explanation {
    meaning: "The members of some groups have changed. The node that leads them logs this line. A new replica first \
              has no vote, and becomes a voter when it has caught up, so a move produces several lines.",
    danger: "None. The group keeps its quorum at each step.",
    done: "The leader committed the new members.",
    remedy: "Nothing. `margay change list` shows what is under way, and why.",
    avoid: "Do not stop further nodes of a group while its members change.",
    concerns: &["margay change list", "margay group show", "M251"],
};

pub(super) const VERSIONS_RAISED: Explanation = Explanation {
    meaning: "Groups have activated a version of Margay's rules and a version of their state machine. The node that \
              leads them logs this line. The rules of group 0 are those of the cluster.",
    danger: "Binaries that do not know these versions can no longer run the groups.",
    done: "The leader committed the versions.",
    remedy: "Nothing. It follows `margay upgrade finalize`.",
    avoid: "Do not start a node with an older binary afterwards.",
    concerns: &["margay upgrade finalize", "M251"],
};

pub(super) const CLUSTER_FORMED: Explanation = Explanation {
    meaning: "A bootstrap has made this blank node part of a new cluster. The line has the name and id of the \
              cluster, and the number of the node.",
    danger: "None. The cluster works once most of its nodes are formed.",
    done: "The node wrote down that the data directory belongs to this cluster.",
    remedy: "Create a keyspace with `margay keyspace create`.",
    avoid: "Do not format the directory again to rename the cluster, unless its data may go.",
    concerns: &["margay bootstrap", "margay keyspace create"],
};

pub(super) const NODE_CHANGED: Explanation = Explanation {
    meaning: "This node has learnt that a node has come or gone, or has another state or address. A node that was down \
              logs such changes when it is back.",
    danger: "None by itself. `margay health` says if a group now lacks a replica.",
    done: "The node follows the new table of nodes.",
    remedy: "Nothing. M251 in the log of the leader of group 0 says who asked for it.",
    avoid: "Do not start a node that is gone with its old data directory.",
    concerns: &["margay node list", "M251"],
};

pub(super) const OPERATOR_COMMAND: Explanation = Explanation {
    meaning: "An operator asked this node for a change. The line has the address of the connection, the request and \
              its outcome. One command may send several requests, to several nodes. Read-only requests and dry runs \
              are not logged.",
    danger: "Unless the nodes require TLS, whoever reaches the port of a node can give such commands.",
    done: "The node answered as the line says.",
    remedy: "If nobody should have done that, find the host of the address, and close the port to it.",
    avoid: "Do not take the address for a person: behind a proxy or a forwarded port it is that of the proxy.",
    concerns: &["margay change list", "M252"],
};

pub(super) const LINES_LEFT_OUT: Explanation = Explanation {
    meaning: "A shard has left out lines with the code that this line names. There were more than 100 in ten seconds, \
              or an operator's command repeated its request while it waited.",
    danger: "The history in the log has a gap. Problems that last are still in `margay health`.",
    done: "The shard counted the omitted lines.",
    remedy: "If it goes on, read the lines of that code that were written: something repeats itself.",
    avoid: "Do not count events by counting lines.",
    concerns: &["margay health", "M251"],
};
