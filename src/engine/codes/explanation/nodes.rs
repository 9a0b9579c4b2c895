//! The texts of `margay explain` for M130 to M132: a node has left its cluster or was removed, or a command timed out
//! while it waited for a change to a node.

use super::Explanation;

/// The cluster has permanently excluded this node.
pub(super) const NODE_GONE: Explanation = Explanation {
    meaning: "The cluster has permanently excluded this data directory: the node left, an operator removed or replaced \
              it, or a recovery gave it up as lost or did not know it. Another node reported this, and this node has \
              recorded it on disk.",
    danger: "None for the cluster, which goes on without the node. If a recovery excluded the node, its logs may have \
             commands that the cluster has lost.",
    done: "The node stopped, and changed none of the data. Every later start on this directory stops in the same way.",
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
    done: "The node recorded that it has left, and shut down cleanly.",
    remedy: "Take the node out of the service manager, and out of the endpoints of your clients. The cluster needs \
             nothing in its data directory.",
    avoid: "Do not try to bring this directory back. To use the host again, format a new directory and run `margay \
            node join`.",
    concerns: &["margay node leave", "margay node join", "M130"],
};

/// A command ended before a change to a node was complete.
pub(super) const NODE_NOT_DONE: Explanation = Explanation {
    meaning: "The cluster has accepted the change, but the command timed out while it waited for the node. The node \
              still leads groups that another node can lead, or still holds replicas. After `margay node move`, the \
              code means that the node was restarted meanwhile, or that too many other nodes have not learnt of the \
              move.",
    danger: "If the node is stopped now, the groups that it leads pause until they have elected another leader.",
    done: "The command stopped waiting. The node goes on by itself.",
    remedy: "Repeat the command, with a longer `--timeout` if the node has many groups. `margay health` names members \
             that are behind, and replicas that are damaged or set aside. After a move, start the nodes that the \
             message names, and keep the old directory from starting until the command succeeds.",
    avoid: "Do not stop a leaving node before it has ended by itself.",
    concerns: &[
        "margay node drain",
        "margay node leave",
        "margay health",
        "--timeout",
    ],
};
