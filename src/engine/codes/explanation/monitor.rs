//! The texts of `margay explain` for M133..M135: the HTTP port of a node, and the results of its readiness probe.

use super::Explanation;

pub(super) const NODE_RECOVERING: Explanation = Explanation {
    meaning: "A shard of the node has not finished its start: it reads its log, and restores the state of its groups. \
              The probe `/readyz` names the shard, and says how long the node has run. The time grows with the log \
              and the state.",
    danger: "The groups of this shard have one member less until it is done. No data is in danger.",
    done: "The node is live, but not ready. It becomes ready by itself.",
    remedy: "Wait. If it takes much longer than earlier starts, check whether the disk answers, and read the node's \
             log.",
    avoid: "Do not restart the node: it would begin again. Do not stop another node meanwhile.",
    concerns: &["http.listen", "margay health"],
};

pub(super) const NODE_NOT_ACTIVE: Explanation = Explanation {
    meaning: "The node is joining its cluster, is drained, or is leaving. The probe `/readyz` says which. New clients \
              should go to other nodes.",
    danger: "None at once. A node that stays drained leads nothing, so the others have more work.",
    done: "The node is live, but not ready. It serves the replicas that it has.",
    remedy: "A node that joins or leaves finishes by itself: `margay change list` shows how far it is. A drained node \
             stays so, also after a restart, until `margay node undrain`.",
    avoid: "Do not restart a node because it is not ready. Only `/livez` says when a restart can help.",
    concerns: &["http.listen", "margay node list", "margay change list"],
};

/// The node cannot open its HTTP port.
pub(super) const HTTP_REFUSED: Explanation = Explanation {
    meaning: "The node cannot listen on the address in `http.listen`: another process already does, no interface of \
              this host has the address, or this user may not use the port.",
    danger: "The node does not start. If it ran without the port, probes would ask whoever has it.",
    done: "The node stopped before it wrote anything.",
    remedy: "Find the other process with `ss -ltnp`, or choose another address. Each node on one host needs a port \
             of its own. With `--set http.listen=off` the node runs without metrics, probes and page.",
    avoid: "Without TLS, do not open the port to networks that you do not trust.",
    concerns: &["http.listen", "margay run"],
};
