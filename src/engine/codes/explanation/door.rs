//! The texts of `margay explain` for the codes about *doors*, which are Margay's proxies for other protocols. One door
//! serves etcd clients. The other, also called the *gateway*, serves JSON clients.

use super::Explanation;

pub(super) const DOOR_EXPOSED: Explanation = Explanation {
    meaning: "The JSON gateway or the etcd proxy (both are called doors) does not ask its clients for certificates. \
              But other hosts can reach its address, or it has a certificate for the cluster, which it would lend to \
              every user of its host.",
    danger: "Whoever reaches the address could read and change all that the door serves.",
    done: "The door refused to start. Nothing was changed.",
    remedy: "Give the door `--cert-file`, `--key-file` and `--trusted-ca-file`. For a cluster without TLS, you can \
             also run it at 127.0.0.1. If you trust all who can reach the address, add `--insecure`.",
    avoid: "Do not open a door to a network that you do not control.",
    concerns: &["margay etcd", "margay gateway", "--listen", "--insecure"],
};

pub(super) const DOOR_NOT_LISTENING: Explanation = Explanation {
    meaning: "The gateway or the door for the clients of etcd cannot listen on its address: another process already \
              does, or no interface of this host has the address.",
    danger: "If the other process is an etcd, clients reach that one and write there.",
    done: "The door refused to start. Nothing was changed.",
    remedy: "Find the process that has the port: `ss -ltnp`. Stop it, or give the door another address.",
    avoid: "Do not give a client the addresses of both an etcd and a door: they have different data.",
    concerns: &["margay etcd", "margay gateway", "--listen", "margay dev"],
};

/// The door for etcd clients has no keyspace that it can serve.
pub(super) const DOOR_WITHOUT_STORE: Explanation = Explanation {
    meaning: "The door for the clients of etcd needs a keyspace of one group with the built-in machine `kv`. Either \
              the keyspace that was named is of another kind, or it is missing, or the cluster \
              does not offer that machine.",
    danger: "None for the data. The clients of this door are not served.",
    done: "The door refused to start. Nothing was changed.",
    remedy: "If the keyspace is missing, check its name, or bring its data back with `margay restore`. For an empty \
             store, start the door once with `--create`. If the keyspace is of another kind, give `--keyspace` a new \
             name. If the machine is missing, start a binary with the built-in machines on all nodes, and run \
             `margay upgrade finalize`.",
    avoid: "Do not delete the keyspace to free its name before you know who uses it.",
    concerns: &[
        "margay etcd",
        "--keyspace",
        "--create",
        "margay keyspace list",
        "margay upgrade finalize",
    ],
};

pub(super) const DOOR_DOWN: Explanation = Explanation {
    meaning: "The node runs a door for `etcd.listen`, and a gateway for `gateway.listen`, each as a process of its \
              own. One has ended or hangs, or it waits for its cluster, its keyspace, its port or a usable \
              certificate. `margay health` and the log of the node say which.",
    danger: "Its clients must use another host. The replicas of the node go on.",
    done: "The node keeps restarting the process, with pauses of up to 8 seconds. A process that hangs is left \
           running.",
    remedy: "If a port is taken, stop the program that has it, on all hosts. If that was an etcd, import its data \
             afterwards. A door does not serve a store that existed while its port was taken, because that store \
             may lack the writes of the etcd. To serve it all the same, remove the file `port-taken-PORT` from the \
             data directory of the node. Restore or create a keyspace that is missing, and renew a certificate \
             that cannot be used. In all these cases the door then starts by itself. \
             If the kernel has killed the process, lower `--memory-budget` in its options, or add memory. \
             Kill a process that hangs.",
    avoid: "Do not create an empty keyspace in the place of one that you mean to restore.",
    concerns: &[
        "etcd.listen",
        "etcd.create",
        "etcd.options",
        "gateway.listen",
        "M261",
        "M262",
    ],
};

pub(super) const DOORS_DISAGREE: Explanation = Explanation {
    meaning: "The nodes of this cluster run doors for the clients of etcd, and their `etcd.options` name different \
              keyspaces. A door without `--keyspace` serves the keyspace `etcd`.",
    danger: "A client that has the addresses of all doors reads and writes different data at each of them.",
    done: "Each door lists only the doors of its own keyspace as members. No node creates an empty store.",
    remedy: "Give all nodes the same `--keyspace` in `etcd.options`, and restart those that you have changed. \
             To serve a second store, run standalone doors for it on other ports.",
    avoid: "Do not delete either keyspace before you have checked whether clients wrote to it.",
    concerns: &["etcd.options", "--keyspace", "margay keyspace list"],
};
