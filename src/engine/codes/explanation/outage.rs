//! The texts of `margay explain` for M370 to M372 and M374: risks of an outage or of data loss. These are groups that
//! would not survive the loss of one node or zone, a node that is still drained, and a command that could lose writes.

use super::Explanation;

/// The loss of one zone would leave some groups without a quorum.
pub(super) const ZONE_STOPS_GROUPS: Explanation = Explanation {
    meaning: "One zone has so many voters of these groups that the others do not form a quorum, although the cluster \
              has enough zones to avoid it. It happens when a zone returns after `dead_after`, or when zones are set \
              after the keyspaces were created.",
    danger: "If that zone fails, these groups stop until it returns.",
    done: "Margay moved nothing: replicas move only when an operator asks for it, or a node is dead.",
    remedy: "Run `margay group rebalance --apply`. `margay node stop-check` with the nodes of the zone names \
             the groups.",
    avoid: "Do not remove the zones of the nodes to make the warning go away.",
    concerns: &["margay group rebalance", "margay node stop-check"],
};

/// The loss of one node would leave some groups without a quorum.
pub(super) const NODE_STOPS_GROUPS: Explanation = Explanation {
    meaning: "These groups have fewer than three voters, although the cluster has the nodes for more. Their new \
              replicas are still catching up, or cannot be placed, or an operator chose that number, or the \
              keyspace was created before rules 13 were in force.",
    danger: "If the node fails, these groups stop. A group with one replica loses all its data with that disk.",
    done: "A keyspace that was created or restored without `--replicas` under rules 13 grows by itself, once three \
           nodes are active and answer. So does group 0. Other keyspaces keep their number.",
    remedy: "Run `margay keyspace alter NAME --replicas 3`. It returns when the new replicas vote, and the number \
             then stays as it is. If passive replicas occupy the other nodes, lower `--passive` in the same command. \
             `margay change list` shows replicas that are catching up.",
    avoid: "Do not stop or erase that node while the warning lasts.",
    concerns: &[
        "margay keyspace alter",
        "margay change list",
        "margay node stop-check",
    ],
};

pub(super) const DRAIN_FORGOTTEN: Explanation = Explanation {
    meaning: "The node runs, and is drained: it leads no group that another node can lead, and gets no new \
              replicas. That is as intended while its host is being serviced.",
    danger: "If the drain is forgotten, the node cannot take the replicas of a dead node, and `margay node \
             stop-check` counts it as stopped.",
    done: "The node stays drained. A drain lasts through restarts, until an operator ends it.",
    remedy: "When the work on the host is done, run `margay node undrain`.",
    avoid: "Do not drain the next node before this one is active again.",
    concerns: &["margay node undrain", "margay node stop-check"],
};

pub(super) const WOULD_LOSE_WRITES: Explanation = Explanation {
    meaning: "The command would permanently exclude a data directory, and the groups that it lists have no quorum of \
              intact voters without it. That directory may have the only copy of writes that were acknowledged.",
    danger: "With `--lose-writes` these writes are gone. A group of which no other node has a replica loses \
             everything.",
    done: "The command changed nothing.",
    remedy: "Start the node with its data, if that is possible at all; then no write is lost. If its data is \
             lost for good, repeat the command with `--lose-writes`.",
    avoid: "Do not put `--lose-writes` into a script.",
    concerns: &[
        "--lose-writes",
        "margay node remove",
        "margay node replace",
        "margay recover plan",
    ],
};
