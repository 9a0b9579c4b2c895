//! The texts of `margay explain` for M140..M149: failures to reach a node.

use super::Explanation;

pub(super) const NAME_NOT_RESOLVED: Explanation = Explanation {
    meaning: "The host name of a node does not resolve on this host: the resolver found no address, or returned an \
              error.",
    danger: "Only this command is affected; nothing was sent. If nodes cannot resolve each other's names, they log \
             M410.",
    done: "The command changed nothing.",
    remedy: "Check the spelling, try `getent hosts NAME`, or use the IP address.",
    avoid: "Do not form a cluster with names that resolve only on your own host: the nodes use these names to \
            reach each other.",
    concerns: &["--endpoints", "MARGAY_ENDPOINTS", "--nodes", "M410"],
};

pub(super) const UNREACHABLE: Explanation = Explanation {
    meaning: "Nothing answers at the address. Either the connection was refused, because no process listens there, or \
              the host cannot be reached: it is down, or a firewall or the network is in the way. In `margay \
              status` the line names a node of the cluster.",
    danger: "A command that fails with this code has changed nothing. If a node of the cluster is down, its groups \
             can survive one failure less, and with more nodes down they may lose their quorum.",
    done: "The command tried every node that was named. Servers try to reach a lost peer again at least once a second.",
    remedy: "Start the node, or correct the address. If the node runs, its log says whether it listens on another \
             address than the cluster knows (M146). Without --endpoints, commands ask the node on this host.",
    avoid: "Do not restart the nodes that do answer: they may be the majority that is left.",
    concerns: &[
        "--endpoints",
        "MARGAY_ENDPOINTS",
        "listen",
        "margay status",
        "M146",
        "M407",
    ],
};

pub(super) const TIMED_OUT: Explanation = Explanation {
    meaning: "No answer came in time. The request has changed nothing and never will: it only read, or every node \
              refused it.",
    danger: "None by itself. If a cluster does not answer, it may have no leader: too few nodes are up, or they \
             cannot reach each other.",
    done: "The command repeated the request until --timeout was over, as long as the answer could still change.",
    remedy: "Run `margay status`, which shows groups without a leader and nodes that are down. If the nodes are only \
             busy, repeat the command with a longer --timeout.",
    avoid: "Do not assume that the node is dead. Do not restart nodes one after the other to see whether it helps: \
            each restart causes another election.",
    concerns: &["--timeout", "--endpoints", "margay status"],
};

/// The two sides have no protocol version in common.
pub(super) const OTHER_PROTOCOL: Explanation = Explanation {
    meaning: "The other side is Margay, but the two versions have no version of the protocol in common. The details of \
              the message say which versions the other side speaks.",
    danger: "None. Nothing was misread.",
    done: "The command closed the connection after the greeting. No request was sent.",
    remedy: "Use a binary of the cluster's version. `margay --version` prints the version of this one.",
    avoid: "Do not replace the binaries of the cluster in order to run a command.",
    concerns: &["--endpoints", "margay status"],
};

pub(super) const NOT_MARGAY: Explanation = Explanation {
    meaning: "Something answers at the address, but it does not speak Margay's protocol: a web server, a proxy, or \
              another program on that port.",
    danger: "None. No request was sent. The other program may have logged a strange connection.",
    done: "The command sent a greeting, and closed the connection when the answer was not one of Margay's.",
    remedy: "Use the address of a Margay node. The port is 7400 unless `listen` says otherwise.",
    avoid: "Do not put an HTTP proxy in front of a node: clients need a plain TCP connection.",
    concerns: &["--endpoints", "MARGAY_ENDPOINTS", "listen"],
};

pub(super) const OUTCOME_UNKNOWN: Explanation = Explanation {
    meaning: "The request was sent, but no answer said what became of it: the connection broke, or the leader lost \
              its leadership. The request may have been carried out, may still be carried out later, or may be lost. \
              If the reason says that a command was applied, only its output is unknown.",
    danger: "If you assume that it failed and do something else instead, both may happen.",
    done: "The command repeated the request until --timeout was over, which is safe, but got no answer.",
    remedy: "If the command writes data, wait until the cluster is healthy, because a new leader may still apply the \
             request. Then check what is there, and repeat the command only if it had no effect: a second run is a new \
             request. It is safe to repeat exactly the same `margay bootstrap` or `margay keyspace create`, and the \
             answer says whether it had been done before. `margay keyspace list` and `margay status` show the current \
             state.",
    avoid: "Do not change the name or an option when you repeat the command: that makes it a different request, and \
            both may be carried out.",
    concerns: &["--timeout", "margay keyspace list", "margay status"],
};

/// A node listens on a different address than expected.
pub(super) const OTHER_ADDRESS: Explanation = Explanation {
    meaning: "The node runs, but it does not listen on the address that its cluster has for it: it was started with \
              another `listen`. The message names both addresses.",
    danger: "Other nodes and clients use the old address and cannot reach this node. It may still connect to other \
             nodes by itself; then only clients miss it.",
    done: "The node started anyway, because a port forward may lead from the known address to this one.",
    remedy: "Start the node with the address that the cluster knows: `margay run --set listen=HOST:PORT`. Or give \
             the cluster the new one: `margay node move`, with `--all` if several nodes have moved. If you use a port \
             forward, there is nothing to do.",
    avoid: "Do not format the node or form the cluster again to change an address.",
    concerns: &[
        "listen",
        "--set",
        "margay run",
        "margay node list",
        "M141",
        "M407",
    ],
};

pub(super) const WRONG_CLUSTER: Explanation = Explanation {
    meaning: "You have named a cluster with --cluster or MARGAY_CLUSTER, but all endpoints that answer belong to \
              clusters with other names. The details of the message list them. A door or gateway that a node has \
              started reports this code if a node of another cluster answers at that node's address.",
    danger: "None. Without the name, the command would have used one of those clusters.",
    done: "The command asked each endpoint for the name of its cluster, and nothing else.",
    remedy: "Correct the endpoints or the name. If an address has passed to another cluster, take it out of your list.",
    avoid: "Do not leave the name out to make the command run.",
    concerns: &["--cluster", "--endpoints", "MARGAY_ENDPOINTS"],
};

/// A node cannot be queried from the host on which the command runs.
pub(super) const OUT_OF_REACH: Explanation = Explanation {
    meaning: "Some nodes answer at your endpoints but not at their own addresses, as behind forwarded ports. This node \
              answers at neither. It may be down, or only unreachable from here.",
    danger: "Commands from here fail for the groups that it leads. The state of groups that have no replica on the \
             other nodes is unknown.",
    done: "The command asked the other nodes at their endpoints, and believed what they say about leaders.",
    remedy: "Forward one port for each node and name all of them in --endpoints, or run the command in the network \
             of the nodes.",
    avoid: "Do not restart or replace the node before you have looked at it from its own network.",
    concerns: &["--endpoints", "margay health", "M141"],
};
