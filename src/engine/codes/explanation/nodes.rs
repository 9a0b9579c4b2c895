//! The texts of `margay explain` for M130 to M132: nodes that are drained, leave their cluster, or were removed from
//! it.

use super::Explanation;

pub(super) const NODE_GONE: Explanation = Explanation {
    meaning: "The cluster has ended this data directory: the node left, an operator removed or replaced it, or a \
              recovery gave it up as lost or did not know it. Another node has said so, and this one has written it \
              down.",
    danger: "None for the cluster, which goes on without the node. If a recovery ended it, its logs may have \
             commands that the cluster has lost.",
    done: "Stopped, and changed none of the data. Every later start on this directory stops in the same way.",
    remedy: "Take the node out of the service manager. `margay inspect log` still reads its logs. To use the host \
             again, format a new directory, start it, and run `margay node join`; or `margay node replace`, if the \
             node was given up.",
    avoid: "Do not delete the files nodes.a and nodes.b to make the node start: the others refuse it, and with other \
            old nodes it could answer clients as a second cluster.",
    concerns: &[
        "margay node list",
        "margay node join",
        "margay node replace",
        "M131",
    ],
};

pub(super) const NODE_LEFT: Explanation = Explanation {
    meaning: "The node has handed over all its replicas after `margay node leave`, and the cluster has let it go.",
    danger: "None. A service manager that starts the node again gets M130 each time.",
    done: "Wrote down that the node has left, and ended the process in good order.",
    remedy: "Take the node out of the service manager, and out of the endpoints of your clients. The cluster needs \
             nothing in its data directory.",
    avoid: "Do not try to bring this directory back. A machine returns with a new one, by `margay node join`.",
    concerns: &["margay node leave", "margay node join", "M130"],
};

pub(super) const NODE_NOT_DONE: Explanation = Explanation {
    meaning: "The cluster has the change, but the time ran out while the verb waited for the node: it still leads \
              groups that another node can lead, or still holds replicas.",
    danger: "If the node is stopped now, the groups that it leads pause until they have elected another leader.",
    done: "Stopped waiting. The node goes on by itself.",
    remedy: "Repeat the command, with a longer `--timeout` if the node has many groups. `margay health` names members \
             that are behind, and replicas that are damaged or set aside.",
    avoid: "Do not stop a leaving node before it has ended by itself.",
    concerns: &[
        "margay node drain",
        "margay node leave",
        "margay health",
        "--timeout",
    ],
};
