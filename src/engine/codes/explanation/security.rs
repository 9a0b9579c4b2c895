//! The texts of `margay explain` for M270..M279: TLS certificates and access control.

use super::Explanation;

/// A certificate or its key cannot be used.
pub(super) const CERTIFICATE_UNFIT: Explanation = Explanation {
    meaning: "The file of a certificate, of its key or of the authorities cannot be read, or does not fit the others. \
              The certificate of a node must also be valid now, name its cluster and a host, serve for clients and \
              servers, and be signed by one of the node's own authorities.",
    danger: "None for the data. A node or a command does not start with such a file. If it belongs to a door or a \
             gateway, the node's replicas go on, but clients cannot connect there.",
    done: "Margay refused the file. Nothing was changed.",
    remedy: "Read the reason, and replace that file. `margay certs node` and `margay certs client` create valid ones. \
             `margay check config` checks the files of a node without starting it.",
    avoid: "Do not make a key readable for all users to get past a refused permission: give it to the node's user.",
    concerns: &[
        "security.ca",
        "security.cert",
        "security.key",
        "--tls-ca",
        "--tls-cert",
        "--tls-key",
    ],
};

pub(super) const CERTIFICATE_EXPIRES: Explanation = Explanation {
    meaning: "The certificate of a node, a door or a gateway, or one that vouches for it, has expired or will within \
              14 days. For a certificate that is valid for less than 8 weeks, the warning comes only in the last \
              quarter of that period. The same is reported once all authorities that a door trusts for its clients \
              have expired.",
    danger: "Once the certificate has expired, the node gets no new connection to a peer or a client, and does not \
             start again. If the certificates of all nodes expire together, the next break of a connection can cost \
             the quorum.",
    done: "Margay does not renew certificates. Open connections continue.",
    remedy: "Make a new one with `--renew`: `margay certs node` for a node, `margay certs client` for a door or a \
             gateway. Put it in the place of the old files; the process \
             reads them by itself. For an authority, follow the chapter on security of the manual.",
    avoid: "Do not restart a node with an expired certificate before it has a new one.",
    concerns: &[
        "security.cert",
        "security.ca",
        "margay certs node",
        "margay status",
    ],
};

pub(super) const CERTIFICATE_LACKS_HOST: Explanation = Explanation {
    meaning: "The certificate of a node does not name the host by which the cluster knows the node.",
    danger: "Peers and clients refuse every new connection to the node, so it drops out when its current connections \
             break.",
    done: "The node uses the certificate anyway, because the node may be about to move. Open connections go on.",
    remedy: "Make a certificate with that host among its `--hosts`. Before `margay node move`, name both hosts.",
    avoid: "Do not restart the node to see whether that helps.",
    concerns: &[
        "security.cert",
        "margay certs node",
        "--hosts",
        "margay node move",
    ],
};

/// A process still uses its old certificates, because the new ones are unusable.
pub(super) const CERTIFICATES_KEPT: Explanation = Explanation {
    meaning: "The files of the certificates have changed, and the new ones cannot be used. The message names the file.",
    danger: "The process would not start again with these files, and the old certificate expires at some time.",
    done: "The process keeps using all three files as they were before, also with the old authorities.",
    remedy: "Correct the file, or put the old one back. It is read within two seconds.",
    avoid: "Do not restart the process before that.",
    concerns: &[
        "security.ca",
        "security.cert",
        "security.key",
        "margay check config",
    ],
};

/// A process has reloaded its certificates.
pub(super) const CERTIFICATES_READ: Explanation = Explanation {
    meaning: "The process has read its certificate, its key and its authorities again, because a file has changed or \
              it got SIGHUP.",
    danger: "None. If an authority was removed, anyone whose certificate it signed is locked out.",
    done: "The process uses the new files for all new connections. If an authority was removed, the process closes the \
           open connections that relied on it.",
    remedy: "Nothing is to be done. `margay status` shows when the first certificate expires.",
    avoid: "Do not remove an authority while anybody still has a certificate of it.",
    concerns: &["security.ca", "security.cert", "margay status"],
};

pub(super) const CERTIFICATE_NOT_MADE: Explanation = Explanation {
    meaning: "No certificate was created. Usually a file of that name exists or the folder cannot be written. A \
              renewal is also refused if it does not match the existing certificate. The message gives the reason.",
    danger: "None. No file was replaced by an incomplete one.",
    done: "Margay left the files as they were.",
    remedy: "Choose another name or folder, or add `--renew` to replace the certificate of a node or a client.",
    avoid: "Do not delete the key of an authority that is in use: nothing more could be signed.",
    concerns: &["margay certs init", "--renew"],
};

pub(super) const UNPROTECTED: Explanation = Explanation {
    meaning: "A node takes connections without TLS, and other hosts can reach its port. Or every user of its host may \
              read its key. Or \
              `security.cert` is set but has no effect, because `security.mode` is off.",
    danger: "Whoever reaches the port can read, change and delete everything, whatever roles are granted.",
    done: "Margay only warns. A node takes plain text from other hosts only if `security.mode` is off or mixed.",
    remedy: "Give the nodes certificates, and set `security.mode` to mixed and then to required, node by node. The \
             chapter on security of the manual has the steps.",
    avoid: "Do not stay at mixed: it keeps nobody out.",
    concerns: &[
        "security.mode",
        "listen",
        "margay certs init",
        "margay status",
    ],
};

pub(super) const ACCESS_DENIED: Explanation = Explanation {
    meaning: "The certificate was accepted, but its principal lacks the role for this request, or asks for the session \
              of another one. The log of the node, door or gateway names the principal and the role. While a store has \
              etcd's users, only the role admin may bypass them, as `margay kv get` and doors do.",
    danger: "A session ends when its principal may not even read its keyspace.",
    done: "Margay refused the request before anything was written. The refusal is counted and logged.",
    remedy: "An administrator sees the roles with `margay access list`, and gives one with `margay access grant`. The \
             principals of `security.admin` need none.",
    avoid: "Do not give a program the certificate of a node: such a certificate has all rights.",
    concerns: &[
        "margay access grant",
        "margay access list",
        "security.admin",
        "--tls-cert",
    ],
};

pub(super) const TLS_REFUSED: Explanation = Explanation {
    meaning: "A connection failed because one side does not accept the certificate of the other, or only one side has \
              TLS. The reason says which, and the log of the node has its side. While a cluster changes from off to \
              mixed, nodes that are still off log this for each attempt with TLS, and that does no harm.",
    danger: "A client is not served. If it is a peer, the two nodes do not hear each other.",
    done: "Margay closed the connection. Nothing was changed.",
    remedy: "Give the client `--tls-ca`, `--tls-cert` and `--tls-key` if the node requires TLS, and `--tls` with \
             prefer if some nodes have none. Otherwise compare the authorities, the hosts in the certificate, and \
             the clocks.",
    avoid: "Do not turn `security.mode` off to let one client in.",
    concerns: &[
        "security.mode",
        "security.ca",
        "--tls",
        "--tls-ca",
        "margay check config",
    ],
};

pub(super) const CERTIFICATE_OF_OTHER_CLUSTER: Explanation = Explanation {
    meaning: "The certificate of the node has `OU=margay-node:NAME` with another name than that of its cluster.",
    danger: "If a cluster of that name exists and trusts the same authority, the key of any node of one cluster \
             administers the other, too.",
    done: "The node keeps running. Nodes only require that they all have the same name in their certificates.",
    remedy: "Form a new cluster with certificates of its own. A running one is safe with an authority of its own: \
             see the chapter on security of the manual.",
    avoid: "Do not copy the certificates of a production cluster to a cluster for tests.",
    concerns: &["security.cert", "margay certs init", "margay bootstrap"],
};
