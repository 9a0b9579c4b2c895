//! The texts of `margay explain` for M241 and M300..M319: problems of the cluster as a whole, which are found by
//! combining the reports of its nodes.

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
    meaning: "A group needs more than half of its voters, and fewer answer. The text names those that are there and \
              those that are missing. A voter is missing if its node does not answer, or if its replica is damaged or \
              lost.",
    danger: "Commands and linearizable reads of the group wait until enough voters are back. If the missing nodes \
             have lost their disks for good, data that only they had is lost.",
    done: "Keeps the data that is there. A minority never decides anything.",
    remedy: "Bring the missing nodes back; often one is enough. `margay health` gives the reason for each: M141 and \
             M142 for nodes that do not answer, M210 and M213 for replicas. If their data is lost for good, \
             `margay recover plan` shows how the group can continue.",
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
    meaning: "A group cannot get the members that the cluster wants it to have. A node that should get a replica \
              does not answer, the group has no quorum, or no node is left that could take a replica. The text names \
              the change, one of its groups, and the cause.",
    danger: "The group keeps the replicas that it has. If one of them was on a node that is gone, it survives one \
             failure less than it should.",
    done: "All other groups go on. This one continues by itself when the cause is gone.",
    remedy: "Start the node that is named. If no node can take a replica, add one, or ask for fewer replicas with \
             `margay keyspace alter`. A change that you began ends with `margay change cancel`.",
    avoid: "Do not stop a node that is leaving: it still has replicas that groups count on.",
    concerns: &["margay change list", "margay group show", "M305"],
};

pub(super) const CHANGE_UNFINISHED: Explanation = Explanation {
    meaning: "The command has stopped waiting for a change of members: its time is up, or all groups that are left \
              have been unable to go on for a while.",
    danger: "None. A replica is removed only after another one has taken its place.",
    done: "The change has begun, and the cluster goes on with it without the command.",
    remedy: "Repeat the command to wait again, or watch it with `margay change list`. If a cause is named, see M306.",
    avoid: "Do not take this for a failure of the change. Only `margay change cancel` ends it early.",
    concerns: &["margay change list", "--timeout", "M306"],
};

pub(super) const TOO_FEW_REPLICAS: Explanation = Explanation {
    meaning: "A group has a leader, but fewer working replicas than it should have. A node that is up has no replica \
              of the group although it is one of its voters, and has not answered the leader for seconds. Or a voter \
              was lost with its node, and the new one is not filled yet.",
    danger: "The group survives one failure less: a group of three stops if another member is down.",
    done: "The group goes on with the other members.",
    remedy: "If the group waits for a new voter, `margay change list` shows how far that is. If a node is named, look \
             for its other reasons in `margay health`, and in its log: it may be unable to create replicas. \
             Otherwise `margay group replace GROUP --node NODE` gives it a new one.",
    avoid: "Do not stop another member of the group until this one is back.",
    concerns: &["margay group show", "margay group replace", "M213", "M222"],
};
