//! The texts of `margay explain` for M241 and M300..M319: problems of the cluster as a whole.

use super::Explanation;

pub(super) const GROUP_NOT_LED: Explanation = Explanation {
    meaning: "Enough voters of a group answer, but none of them leads it. After the loss of a leader, or after a \
              start, that is normal for about a second, until an election is over. If it lasts, the voters cannot \
              reach each other, although you can reach all of them, or their disks are too slow to vote in time.",
    danger: "Commands and linearizable reads of the group wait until there is a leader. Nothing is lost.",
    done: "The voters keep trying, each after a random delay.",
    remedy: "Try again with `margay health --wait`. If it lasts, check the logs of the nodes for peers that they \
             cannot reach (M407). `margay group show` shows the term of each member; if terms grow, the members are \
             trying.",
    avoid: "Do not restart the voters one after the other: each restart causes another election.",
    concerns: &[
        "margay health",
        "margay group show",
        "--wait",
        "M407",
        "M305",
    ],
};

pub(super) const NO_QUORUM: Explanation = Explanation {
    meaning: "A group needs more than half of its voters, and fewer are working. There are three cases. Voters are \
              missing, because their nodes do not answer or lack the replica: the message names the present and the \
              missing voters. Or enough voters answer, but too few of their replicas are intact: the message gives \
              both numbers. Or the disks of too many voters hang: the message names those nodes.",
    danger: "Commands and linearizable reads of the group wait until enough voters are back. If the missing nodes \
             have lost their disks for good, data that only they had is lost.",
    done: "The remaining voters keep their data. A minority never decides anything.",
    remedy: "Bring the missing nodes back; often one is enough. `margay health` gives the reason for each: M141 and \
             M142 for nodes that do not answer, M204, M205, M210 and M213 for replicas, and M240 for a disk that \
             hangs. If the data of the missing voters is lost for good, `margay recover plan` shows how the group can \
             continue.",
    avoid: "Do not format the directory of a missing node to start it quickly: it would come back as another node, \
            without a vote and without its data. Do not stop the voters that are left.",
    concerns: &[
        "margay health",
        "margay recover plan",
        "margay node list",
        "margay group list",
        "M141",
        "M142",
        "M210",
        "M213",
    ],
};

pub(super) const CHANGE_STUCK: Explanation = Explanation {
    meaning: "A group cannot get the members that the cluster wants it to have. A node that should get a replica does \
              not answer, the group has no quorum, or no node is left that could take a replica and has the memory and \
              the disk space for it. The message names the change, one of its groups, and the cause.",
    danger: "The group keeps the replicas that it has. If one of them was on a node that is gone, the group survives \
             one failure less than it should.",
    done: "The other groups continue. A new replica that fills its node is withdrawn before it votes. This group \
           continues automatically once the cause is removed.",
    remedy: "Start the node that is named, or give it the room that it lacks. If no node can take a replica, add one, \
             or ask for fewer replicas with `margay keyspace alter`. To abandon a move, alter, rebalance or leave, run \
             `margay change cancel`. A join, replace or remove cannot be cancelled.",
    avoid: "Do not stop a node that is leaving: it still has replicas that groups count on.",
    concerns: &["margay change list", "margay group show", "M305"],
};

pub(super) const CHANGE_UNFINISHED: Explanation = Explanation {
    meaning: "The command has stopped waiting for a membership change. Either --timeout has passed or, without that \
              option, the change has been stuck or the cluster has not answered for a while.",
    danger: "None by itself. When a replica moves, the old one is removed only after the new one has taken its place. \
             If you asked for fewer replicas, the surplus ones are removed without replacement.",
    done: "The change has begun, and the cluster goes on with it without the command.",
    remedy: "Repeat the command to wait again, or watch the change with `margay change list`. If a cause is named, see \
             M306.",
    avoid: "Do not take this for a failure of the change. To end a move, alter, rebalance or leave early, run `margay \
            change cancel`.",
    concerns: &["margay change list", "--timeout", "M306"],
};

pub(super) const TOO_FEW_REPLICAS: Explanation = Explanation {
    meaning: "A group has a leader, but fewer working replicas than it should have. There are two causes. Either a \
              voter's node is up, but has no replica of the group and has not answered the leader for seconds. Or a \
              voter was lost with its node, and its replacement is still copying the data.",
    danger: "The group survives one failure less: a group of three stops if another member is down.",
    done: "The group goes on with the other members.",
    remedy: "If the group waits for a new voter, `margay change list` shows the progress. If a node is named, look for \
             its other reasons in `margay health`, and in its log: it may be unable to create replicas. Otherwise \
             `margay group replace GROUP --node NODE` gives the node a new replica.",
    avoid: "Do not stop another member of the group until this one is back.",
    concerns: &["margay group show", "margay group replace", "M213", "M222"],
};
