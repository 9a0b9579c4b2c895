//! The texts of `margay explain` for M160..M169: the node processes that `margay dev` starts.

use super::Explanation;

pub(super) const NODE_ENDED: Explanation = Explanation {
    meaning: "A node that `margay dev` started has ended unexpectedly: it refused to start, somebody killed it, or it \
              failed. The message says how it ended and shows its last lines. If they contain a code, `margay \
              explain` explains that one, too.",
    danger: "Groups have one member less. A cluster of three nodes can lose one node; smaller clusters cannot lose \
             any.",
    done: "If the cluster was still starting, all other nodes were stopped. Otherwise they continue, and `margay dev` \
           ends with an exit code other than 0, so that scripts notice.",
    remedy: "Remove the cause that the last lines name. While the others run, start the node again in another \
             terminal, with the command that the message shows. Or stop all nodes and run `margay dev` again.",
    avoid: "Do not delete the node's directory: it has the node's data, and `margay dev` needs it to start.",
    concerns: &["margay dev", "--data", "--keep", "margay health"],
};

pub(super) const NODE_KILLED: Explanation = Explanation {
    meaning: "`margay dev` killed a node. Either the node had been told to stop and was still running after ten \
              seconds, usually because its process was suspended or its disk hangs, or you pressed Ctrl-C twice.",
    danger: "None for acknowledged data. The node recovers as after a crash.",
    done: "`margay dev` told all nodes to stop, waited, and then killed those that were still running.",
    remedy: "After a second Ctrl-C there is nothing to do. Otherwise check the end of the node's log, and the disk \
             that holds its folder.",
    avoid: "Do not start a new cluster because of this: the old folder is still good.",
    concerns: &["margay dev", "--data", "M109"],
};

pub(super) const PARENT_ENDED: Explanation = Explanation {
    meaning: "This process should end together with the program that started it, but that program had already ended.",
    danger: "None. Nothing was done.",
    done: "The process ended at once, before it read or wrote anything.",
    remedy: "Start `margay dev` or the load generator again.",
    avoid: "Do not use the hidden option yourself: it is for programs that start nodes as child processes.",
    concerns: &["margay dev"],
};
