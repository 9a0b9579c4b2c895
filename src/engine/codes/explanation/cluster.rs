//! The texts of `margay explain` for M150..M159: refused or unfinished requests to a cluster.
//!
//! A *blank* node is formatted, but belongs to no cluster yet. *Group 0* is the Raft group that stores the cluster's
//! metadata.

use super::Explanation;

pub(super) const NODE_NOT_BLANK: Explanation = Explanation {
    meaning: "A node that should be blank already belongs to a cluster: to another one, or to one from an earlier \
              bootstrap with another name, other nodes or another order of them. Or a bootstrap was repeated after \
              another node of the list had lost its data. In `margay health`, the code means that a node of another \
              cluster answers at the address of a member.",
    danger: "None. A node never leaves its cluster for another one, because it would forget what it promised there.",
    done: "The bootstrap identified all nodes and reserved them for this attempt before it formed any. So nothing was \
           changed anywhere, and if two attempts run at once, one fails as a whole.",
    remedy: "Look at its cluster first: `margay status --endpoints NODE`. To complete an earlier attempt, repeat it \
             with the same name, nodes and order. A node that has lost its data gets its place back with `margay node \
             replace`, not with a bootstrap. Start over with an empty directory only on nodes for which the message \
             advises it.",
    avoid: "Do not format the node that this code names: its data is whole, and a majority may depend on it.",
    concerns: &[
        "--nodes",
        "--name",
        "margay bootstrap",
        "margay node replace",
        "margay status",
    ],
};

pub(super) const DUPLICATE_NODE: Explanation = Explanation {
    meaning: "The list of a bootstrap names one node twice: by the same address, or by two addresses where the same \
              node answers. The second case also occurs if a data directory was copied. In `health`: another node, or \
              another data directory, answers at the address of a node.",
    danger: "A cluster that counted one node twice could see a majority where there is none.",
    done: "No cluster was formed, and nothing was changed.",
    remedy: "Name each node once, by its permanent address. For another node, run `margay format` on a directory of \
             its own. If nodes have swapped their addresses: `margay node move --all`.",
    avoid: "Do not copy a data directory to create another node: the copy is the same node.",
    concerns: &["--nodes", "margay bootstrap", "margay format"],
};

pub(super) const REFUSED: Explanation = Explanation {
    meaning: "The cluster understood the request and refused it. The reason is beside the code. Usual reasons: a \
              keyspace with that name exists but was created differently, no server has the machine, the cluster \
              cannot take that many groups or members, or the nodes that you named belong to different clusters.",
    danger: "None. A refused request has changed nothing. A command of several steps says which ones are done.",
    done: "Margay only reported the reason.",
    remedy: "Remove the cause and repeat the command. `margay keyspace list` shows what exists; `margay status` shows \
             the nodes and their versions.",
    avoid: "Do not repeat the command before the cause is gone: the answer will be the same.",
    concerns: &[
        "--machine",
        "--groups",
        "--replicas",
        "margay keyspace list",
        "margay status",
    ],
};

pub(super) const NO_LEADER: Explanation = Explanation {
    meaning: "The cluster is formed, because all nodes accepted the bootstrap, but group 0 had no leader before the \
              timeout. Usually the nodes cannot reach each other at the addresses in the list.",
    danger: "No keyspace can be created until there is a leader. Nothing is lost.",
    done: "The command waited until --timeout was over. The nodes keep trying.",
    remedy: "Check that each machine can reach the addresses of the others, and look for M407 and M402 in the logs of \
             the nodes. Then repeat exactly the same command: it is safe, and waits again.",
    avoid: "Do not bootstrap again with other addresses: the nodes belong to this cluster now, and would refuse with \
            M150.",
    concerns: &[
        "--nodes",
        "--timeout",
        "margay bootstrap",
        "margay status",
        "M407",
        "M402",
    ],
};

pub(super) const NOT_FORMED: Explanation = Explanation {
    meaning: "The node is blank: it is formatted and runs, but belongs to no cluster.",
    danger: "If the node should be a member of a cluster, its directory was formatted again, or it runs with the \
             wrong one.",
    done: "The node waits for a bootstrap. It forms a cluster by itself only while `cluster.nodes` and \
           `cluster.found_until` permit that.",
    remedy: "For a new cluster, run `margay bootstrap --name NAME --nodes LIST` once. If there is a cluster, ask one \
             of its nodes: `margay health --endpoints NODE`. If this node was a member, start it with its own data \
             directory. If that is lost for good, give it its place back with `margay node replace`.",
    avoid: "Do not bootstrap a single node just because it answers: it would form a cluster of its own, and could not \
            become part of yours.",
    concerns: &[
        "--endpoints",
        "MARGAY_ENDPOINTS",
        "margay bootstrap",
        "margay node replace",
        "data",
    ],
};

/// An irreversible command was run without `--yes`.
pub(super) const UNCONFIRMED: Explanation = Explanation {
    meaning: "The command would do something that cannot be undone, and --yes is missing. The message says what it \
              would do.",
    danger: "None. Nothing was changed.",
    done: "The command checked the cluster and reported what it found.",
    remedy: "Read what the command would do, and repeat it with --yes.",
    avoid: "Do not use --yes in scripts that run unattended.",
    concerns: &["--yes", "margay upgrade finalize", "margay upgrade status"],
};

/// A read was given an invalid token. A token identifies a write that the read must see.
pub(super) const TOKEN_REFUSED: Explanation = Explanation {
    meaning: "The token of --at-least is cut off, or comes from another cluster. Or one of its groups was deleted or \
              recovered since, or has never got as far as the token says. The message says which.",
    danger: "After a recovery, the write that the token stands for may be lost.",
    done: "The command checked the token against its groups, and read nothing.",
    remedy: "Pass the whole token to the cluster that has printed it. After a recovery, read without the token to see \
             whether the write is there.",
    avoid: "Do not shorten or edit a token: it has a checksum.",
    concerns: &["--at-least", "--print-token", "margay kv get"],
};

pub(super) const NO_REPLICA: Explanation = Explanation {
    meaning: "The node that --from names belongs to the cluster, but has no replica of a group that has the keys.",
    danger: "None. Nothing was read.",
    done: "The command named the nodes that have a replica of that group.",
    remedy: "Name one of those nodes, or let the client choose with `--from follower` or `--from nearest`.",
    avoid: "Do not hard-code a node in scripts: replicas can move.",
    concerns: &["--from", "margay group show", "margay keyspace show"],
};
