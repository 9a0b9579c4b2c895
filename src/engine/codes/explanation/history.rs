//! The texts of `margay explain` for replicas that were removed or set aside (kept on disk, but inactive), and for Raft
//! groups whose replicas have conflicting histories.
//!
//! Such a conflict can arise when an operator forces a group to recover from a single replica. It can also arise when
//! group 0 (the Raft group that stores the cluster's metadata) has lost entries.

use super::Explanation;

/// Two different groups have the same number.
pub(super) const OTHER_GROUP: Explanation = Explanation {
    meaning: "Two nodes have different groups with the same number. Group 0, which assigns the numbers, has lost \
              entries: a majority of its members were restored from older copies of their disks, and created a \
              keyspace in place of one that they had forgotten. Each group has a stamp, by which nodes notice this.",
    danger: "One of the two groups lacks members. Its data is still on the nodes that the message names.",
    done: "The two nodes exchange nothing for this group, so neither is overwritten with the data of the other.",
    remedy: "Find out which node had its disk replaced, and whether the newer copy still exists: if so, stop the node \
             and put that copy back. Otherwise choose the history to keep. Stop the nodes that have the other one, \
             give them up with `margay recover apply --all --lost NODES`, and put blank nodes in their places. \
             `margay inspect log --group` still reads their data.",
    avoid: "Do not format the node that has the other group: it may hold the only copy.",
    concerns: &[
        "margay health",
        "margay keyspace list",
        "margay inspect log",
        "M221",
        "M222",
    ],
};

pub(super) const UNKNOWN_REPLICA: Explanation = Explanation {
    meaning: "This node has a replica of a group that group 0 does not know, or knows as another group with the same \
              number. Either group 0 has lost the entry that created it, or the keyspace was deleted so long ago that \
              group 0 has forgotten it.",
    danger: "Nobody can use the data of this replica. It occupies room in the log.",
    done: "The node set the replica aside: it takes part in nothing, is not deleted, and is not filled with anything \
           else.",
    remedy: "If the keyspace was deleted on purpose, or you do not need the data, delete the replica with \
             `margay recover drop GROUP --node NODE`. Otherwise see M220. `margay inspect log --group` reads the \
             entries while the node is stopped.",
    avoid: "Do not format the node before you know whose data it is.",
    concerns: &["margay health", "margay inspect log", "M220"],
};

/// Group 0 has lost entries that this node has already acted on.
pub(super) const OTHER_HISTORY: Explanation = Explanation {
    meaning: "This node created groups that an entry of group 0 asked for. Group 0 now has another entry in that \
              place: it has lost entries that were already carried out.",
    danger: "The node does not know which groups it should have, so it creates none. New keyspaces lack its replicas.",
    done: "The node keeps all replicas that it has, and serves those that group 0 still knows.",
    remedy: "See M220: find the node whose disk was replaced by an older copy, and put the newer copy back.",
    avoid: "Do not create the lost keyspaces again before that.",
    concerns: &["margay health", "margay keyspace list", "M220", "M221"],
};

pub(super) const BEING_DELETED: Explanation = Explanation {
    meaning: "`margay keyspace delete` has sealed this group, and has not yet removed the keyspace. The command is \
              still at work, or it was interrupted. The command itself fails with this code if it has removed the \
              keyspace, but nodes went away before a group that it could not seal was gone.",
    danger: "Clients are told that a sealed keyspace was deleted, but it still takes space and keeps its name. A group \
             without a seal can serve clients on the nodes that are away, until they hear from the cluster.",
    done: "The group refuses all clients, so that it cannot serve them on nodes that miss the deletion.",
    remedy: "Wait for the command. If it is no longer running, repeat it. If it names nodes, bring them back \
             before you use the keyspace's name again.",
    avoid: "Do not wait for the keyspace to serve again: a seal is final.",
    concerns: &["margay keyspace delete"],
};

pub(super) const GROUPS_DELETED: Explanation = Explanation {
    meaning: "A keyspace was deleted with `margay keyspace delete`, and this node removed its replicas.",
    danger: "None for the cluster. The deletion is final.",
    done: "The node wrote to the log that the replicas are gone, and freed their room. Their numbers are never given \
           again.",
    remedy: "Nothing to do. A keyspace of the same name can be created, and is empty.",
    avoid: "Do not put an older copy of the data directory back to get the data: the node would lose the votes and \
            writes that it has acknowledged since.",
    concerns: &["margay keyspace list", "margay keyspace create"],
};

pub(super) const ENTRIES_SET_ASIDE: Explanation = Explanation {
    meaning: "An operator let this group continue with the log of another replica. The one here has entries that were \
              not in that log, and that are committed or may be. This code also appears if the replica's log conflicts \
              with its group's (M205), and the group has since moved to other nodes.",
    danger: "Commands that were answered may exist only here. The group has no replica on this node while this one \
             stays, and its entries keep taking space in the log.",
    done: "The node set the replica aside: it takes part in nothing, and no new replica takes its place.",
    remedy: "If you need the entries, stop the node and copy its directory; `margay inspect log --group` reads them. \
             Then delete the replica with `margay recover drop GROUP --node NODE`. The node gets a new one.",
    avoid: "Do not format the node: its other replicas are healthy.",
    concerns: &["margay recover drop", "margay inspect log", "M206"],
};

pub(super) const GROUP_FORKED: Explanation = Explanation {
    meaning: "Two runs of `margay recover apply` each kept a different replica of this group, because the nodes could \
              not reach each other and each was declared lost. The message usually identifies both recoveries.",
    danger: "Both sides answer commands, and a client sees one of them. Whichever goes on, the commands of the other \
             one are lost.",
    done: "The nodes exchange nothing for this group between the two histories. Neither history is deleted, and no \
           node stops.",
    remedy: "`margay recover plan GROUP` shows both. Choose one, and delete each replica of the other with `margay \
             recover drop GROUP --node NODE`. Those nodes then get new replicas. If group 0 was recovered twice, each \
             side has given the other up, and is a cluster of its own: stop the nodes of one side, keep their \
             directories, and put blank nodes in their places with `margay node replace`. In that case, `margay \
             health` reports the problem until the node that found it is restarted.",
    avoid: "Do not drop replicas on both sides.",
    concerns: &["margay recover plan", "margay recover drop", "M224"],
};

/// Replicas on this node are no longer members of their groups.
pub(super) const REPLICAS_LEFT: Explanation = Explanation {
    meaning: "Groups have moved to other nodes, or have fewer replicas now. Their leaders have proved that this node \
              is no longer a member, or so far another node has only reported it.",
    danger: "None. The remaining members have everything that was committed.",
    done: "The node deletes such a replica and frees its room once a leader has proved the removal. Until then, the \
           replica counts towards no quorum. Clients are sent to the members.",
    remedy: "Nothing to do. `margay group list` shows where the groups are.",
    avoid: "Do not put an older copy of the data directory back: the node would lose the votes and writes that it has \
            acknowledged since.",
    concerns: &["margay group list", "margay group show"],
};
