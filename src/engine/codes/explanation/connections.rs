//! The texts of `margay explain` for M401..M413: problems with the connections of a running node.
//!
//! A node rate-limits most of these warnings in its log. A *hello* is the first message of a connection.

use super::Explanation;

/// The other side of a connection does not speak Margay's protocol.
pub(super) const STRANGER_CONNECTED: Explanation = Explanation {
    meaning: "Something connected to the node, but does not speak Margay's protocol: the health check of a load \
              balancer, a browser, or a scanner.",
    danger: "None for data. But the port may be open to a network that should not reach it.",
    done: "The node closed the connection and ignored what it sent.",
    remedy: "The line has the address of the other side. For health checks, use `margay status`, or connect without \
             sending anything.",
    avoid: "Do not open the port to a network that you do not trust, unless the node requires TLS.",
    concerns: &["listen", "M403"],
};

pub(super) const HELLO_REFUSED: Explanation = Explanation {
    meaning: "Both sides speak Margay, but one refused the other. They belong to different clusters, another node \
              answered than expected, the cluster does not know the peer or has replaced it, they have no protocol \
              version in common, or there is no place for another client. The line gives the reason, and what each \
              side said about itself.",
    danger: "If two nodes of one cluster keep refusing each other, each sees the other as down.",
    done: "The side that refused sent the reason and closed the connection. A peer tries again by itself.",
    remedy: "It depends on the reason. Another node: a data directory was moved, or two nodes swapped addresses; \
             start each with its own. Another cluster: correct the addresses. Replaced: leave that node stopped. No \
             common version: use binaries that fit together.",
    avoid: "Do not format a node to make the others accept it: it would become a node that they do not know at all.",
    concerns: &["listen", "--endpoints", "M406", "M407"],
};

pub(super) const HELLO_LATE: Explanation = Explanation {
    meaning: "Something connected to this node, but sent no valid greeting within two seconds, or ten with TLS. Usual \
              causes: a health check that only connects, a scanner, or a network that loses packets.",
    danger: "None by itself. Many such connections at once can use up the connection slots.",
    done: "The node closed the connection.",
    remedy: "The line has the address of the other side. If it is one of your nodes or clients, check the network \
             between the two.",
    avoid: "Do not silence the log because of a health check. Let the check close its connection at once.",
    concerns: &["listen", "M401", "M406", "M407"],
};

pub(super) const FRAMES_BROKEN: Explanation = Explanation {
    meaning: "A connection that had started well carried invalid data: a wrong checksum, or a frame that is too long. \
              Either the client has a bug, or something on the way changes bytes.",
    danger: "Requests on that connection may or may not have been carried out; sessions find out which. A network \
             that changes bytes also harms other programs.",
    done: "The node told the client and closed the connection; a peer connects again. Nothing after the invalid data \
           was used.",
    remedy: "If the address is always the same, check the library and version of that client, and the network card \
             and memory of that host. Remove proxies between the two.",
    avoid: "Do not put a device that rewrites TCP streams between nodes.",
    concerns: &["listen", "M407"],
};

pub(super) const CLIENT_DOES_NOT_READ: Explanation = Explanation {
    meaning: "A client sends requests but does not read the answers. Either it has read nothing for five seconds, or \
              more than 128 MiB of answers were waiting for the clients of a shard, and this one read slowest. The \
              line says which.",
    danger: "Only that client is affected. Its answers would otherwise fill the memory of the node.",
    done: "The node closed the connection. Commands that the client had sent are still carried out at most once, and \
           its session can fetch the results over a new connection.",
    remedy: "Check the client for a thread that hangs, or a loop that only sends. It must read while it writes, and \
             should have fewer requests under way.",
    avoid: "Do not treat the closed connection as a failed command: the session knows what became of it.",
    concerns: &["margay status", "SESSIONS"],
};

pub(super) const TOO_MANY_CONNECTIONS: Explanation = Explanation {
    meaning: "The node has reached its connection limit. A shard takes at most 8192 clients, or fewer if the limit of \
              open files is low; the line gives the number. Further clients are refused during the greeting (M402), \
              while up to 16 operators still get in. This code means that the node's extra slots for peers and \
              greetings, up to 256 for each shard, are taken as well.",
    danger: "New clients have to wait until others leave. Open connections and the files of the node are not \
             affected.",
    done: "The node closed the connection that had been silent longest since it was made, or was closing most slowly, \
           because the new one may be a peer. If there was none, it closed the new one.",
    remedy: "Find out who opens so many connections (`ss -tn`). Let clients share connections: one carries up to \
             65536 sessions. If the number in the line is below 8192, raise LimitNOFILE= and restart the node when it \
             suits you.",
    avoid: "Do not open a connection for each command, and do not retry in a loop without a pause.",
    concerns: &["LimitNOFILE=", "SESSIONS", "margay status", "M104"],
};

pub(super) const PEER_UNREACHABLE: Explanation = Explanation {
    meaning: "This node cannot reach another node of its cluster. The line gives the address and the reason, and is \
              logged once for each reason until the peer is back. In `margay health` it names a leader that does not \
              hear from a member, although both answer you.",
    danger: "If the other node is down or cut off, its groups can survive one failure less. Groups without a majority \
             stand still.",
    done: "The node keeps trying to connect, at least once a second, and sends the missing entries when the peer is \
           back.",
    remedy: "Check `margay status`, and start the node if it is down. If it runs, check from this host that its \
             address can be reached, including firewalls and host names on both sides. If it takes the connection \
             but sends no hello, its process is suspended or hangs, or another program has its port.",
    avoid: "Do not restart this node: it is the one that works.",
    concerns: &[
        "listen",
        "margay status",
        "margay health",
        "M141",
        "M146",
        "M402",
        "M410",
    ],
};

pub(super) const ACCEPT_FAILED: Explanation = Explanation {
    meaning: "The kernel does not accept connections for this process, usually because it is out of file descriptors \
              or memory. The line gives the reason.",
    danger: "New clients and peers cannot connect. Open connections continue.",
    done: "The node tries again every ten milliseconds, and accepts connections as soon as it can.",
    remedy: "For EMFILE, raise LimitNOFILE= of the service. For ENFILE, raise the sysctl fs.file-max. For ENOMEM, \
             find out what uses the memory. Then restart the node.",
    avoid: "Do not wait for it to pass while clients come and go: the limit will be reached again.",
    concerns: &["LimitNOFILE=", "M104", "M406"],
};

pub(super) const CONNECTION_VANISHED: Explanation = Explanation {
    meaning: "The other side of a connection disappeared without closing it: for five seconds it acknowledged \
              nothing, not even the probes on an idle connection. Its machine lost power, or the network between the \
              two broke. The line names the peer, or the address of the client.",
    danger: "If it was a client, none for the cluster: its sessions wait for it until their timeout. If it was a \
             peer, its groups can survive one failure less.",
    done: "The node closed the connection to free its slot, and keeps trying to reach a peer. A client can continue \
           its session over a new connection.",
    remedy: "For a peer, check whether its host runs and whether the network between the two works. If clients \
             keep disappearing, look for a firewall or NAT that forgets idle connections.",
    avoid: "Do not restart this node: it has already given up the lost connection.",
    concerns: &["margay status", "margay health", "M405", "M407", "M413"],
};

pub(super) const NAME_UNRESOLVED: Explanation = Explanation {
    meaning: "The host name of a peer does not resolve on this host. The line gives the name, the reason, and the \
              address that is used instead. It is logged once each time the peer is away.",
    danger: "The peer is still reached if its address has not changed. If it has moved, or if this node has just \
             started, the peer cannot be reached, and its groups can survive one failure less.",
    done: "The node uses the last address of the peer, if it was reached since this process started. It looks the name \
           up again before every attempt, at least once a second.",
    remedy: "Make the name resolve on this host: check `getent hosts NAME`, /etc/hosts and the name service. The \
             node uses the new address without a restart.",
    avoid: "Do not restart this node: it would forget the last addresses of its peers.",
    concerns: &["margay status", "margay health", "M407"],
};

pub(super) const SHARD_TAKES_NO_CONNECTIONS: Explanation = Explanation {
    meaning: "A connection was meant for a shard that accepts none at the moment: the shard hangs, is still reading \
              its log, or the node is stopping. Up to 256 such connections wait; this one was too many. The line \
              names the address and the shard.",
    danger: "This node does not serve the groups of that shard. If they have a quorum elsewhere, other nodes lead \
             them meanwhile.",
    done: "The node closed the connection. Clients and peers try again by themselves.",
    remedy: "Check in `margay status` whether the shard answers. After a start it does so once it has read its log. \
             If it hangs, see M215.",
    avoid: "Do not raise the connection limits: they are not the cause.",
    concerns: &["margay status", "M215", "M406"],
};

pub(super) const FRAME_UNFINISHED: Explanation = Explanation {
    meaning: "A client started to send a request but did not finish it: nothing more came for ten seconds, or the \
              request was not complete after five minutes. Or the unfinished requests of all clients of a shard took \
              more than 128 MiB, and this client held the largest share for the longest time.",
    danger: "Only that client is affected: its request was never carried out. Unfinished requests would otherwise \
             fill the memory of the node.",
    done: "The node closed the connection and discarded the unfinished request.",
    remedy: "Check the client and its network: a process that is suspended, or a link slower than 4 KiB per second. If \
             nobody knows the address, block it.",
    avoid: "Do not write your own protocol code for this: the client libraries always send whole requests.",
    concerns: &["margay status", "M403", "M404"],
};

pub(super) const PEER_DOES_NOT_READ: Explanation = Explanation {
    meaning: "Another node has read nothing for five seconds, although its kernel still acknowledges what arrives. So \
              its host and the network work, but the process does not: it is suspended, or one of its shards \
              hangs.",
    danger: "Groups with a member on that node can survive one failure less.",
    done: "The node closed the connection and keeps trying to connect. The missing entries are sent when the peer is \
           back.",
    remedy: "Check the other node: `margay status` says whether it answers, and its own log may say why it does not. \
             If the process was suspended, resume it (SIGCONT).",
    avoid: "Do not restart this node: it is the one that works.",
    concerns: &["margay status", "margay health", "M407", "M409"],
};
