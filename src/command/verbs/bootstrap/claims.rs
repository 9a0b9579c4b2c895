//! Reserves all nodes of a bootstrap before it *forms* any of them. To form a node is to make it a member of the new
//! cluster.
//!
//! Without reservations, two concurrent bootstraps of the same nodes could each form some of them. A reservation is
//! called a *claim*. It names the *genesis*, which is the initial configuration of the new cluster. Until the claim
//! expires, the node accepts no other genesis. A claim is not written to disk.
//!
//! An attempt to bootstrap claims its nodes one by one, and forms them only when all are claimed. If the attempt fails,
//! it releases them.
//!
//! All attempts claim nodes in the order of their incarnations (the ids of their data directories). As with ordered
//! locks, this prevents a deadlock between attempts.

use super::candidate::{Candidate, ask_with_retries};
use super::conflict::{ForeignNode, conflict_failure};
use crate::cluster::{AddressSource, in_parallel, operator_failure};
use crate::terminal::refused;
use margay_client::operator::{Claim, Claimed, Deadline, PAUSE};
use margay_engine::codes::{Code, Failure};
use margay_wire::genesis::Genesis;
use std::time::Duration;

/// How long a claim reserves a node. As a safety margin, an attempt allows itself only half of this time for claiming
/// and forming all nodes.
const CLAIM_DURATION: Duration = Duration::from_secs(30);

/// How long to wait for a node to confirm that it was released. The claim expires in any case.
const RELEASE_TIMEOUT: Duration = Duration::from_millis(500);

/// Claims all nodes for this attempt, and returns the deadline for forming them. While another attempt has claimed a
/// node, retries until `deadline`.
///
/// # Errors
/// Fails if a node is still claimed by another attempt at `deadline`, or cannot be claimed for another reason. All
/// nodes are released in both cases.
pub(super) fn claim(
    candidates: &[Candidate<'_>],
    genesis: &Genesis,
    deadline: Deadline,
) -> Result<Deadline, Failure> {
    let claim_failure = loop {
        let form_deadline = deadline.at_most(CLAIM_DURATION / 2);
        match claim_each(candidates, genesis, deadline) {
            Ok(None) if form_deadline.left().is_some() => return Ok(form_deadline),
            // All nodes are claimed, but that took so long that the first claims may expire before the nodes are
            // formed. Renew all claims.
            Ok(None) if deadline.left().is_some() => {}
            Ok(None) => return Ok(form_deadline),
            Ok(Some(busy)) if !deadline.pause(PAUSE) => break busy,
            Ok(Some(_)) => {}
            Err(failure) => break failure,
        }
    };
    release(candidates, genesis);
    Err(claim_failure)
}

/// Releases the claims on all nodes. If a node does not receive the request, its claim expires by itself.
pub(super) fn release(candidates: &[Candidate<'_>], genesis: &Genesis) {
    let request = Claim {
        genesis: genesis.encode(),
        hold_ms: 0,
    };
    in_parallel(candidates, |it| {
        drop(
            it.connection()
                .ask(&request, Deadline::after(RELEASE_TIMEOUT)),
        )
    });
}

/// Tries once to claim each node, in order. Returns:
///
/// * `Ok(None)` on success;
/// * `Ok(Some(failure))` if another attempt has claimed a node, so that a retry may succeed;
/// * `Err(failure)` for any other failure.
fn claim_each(
    candidates: &[Candidate<'_>],
    genesis: &Genesis,
    deadline: Deadline,
) -> Result<Option<Failure>, Failure> {
    let request = Claim {
        genesis: genesis.encode(),
        hold_ms: u32::try_from(CLAIM_DURATION.as_millis()).unwrap_or(u32::MAX),
    };
    for candidate in candidates {
        let endpoint = candidate.endpoint;
        let refused =
            |reason: String, remedy: &str| refused::node(endpoint).because(reason).remedy(remedy);
        let answer = ask_with_retries(&mut candidate.connection(), &request, deadline);
        match answer {
            Ok(Claimed::Yours) => {}
            Ok(Claimed::Busy { cluster, name }) => {
                let busy = Failure::new(Code::TimedOut)
                    .with("node", endpoint)
                    .with("reason", "another bootstrap is using it")
                    .with("cluster", format!("{name} {cluster}"))
                    .with("changed", "nothing")
                    .remedy(
                        "find out who else is forming a cluster with it, and repeat this command",
                    );
                return Ok(Some(busy));
            }
            Ok(Claimed::OtherCluster { cluster, name }) => {
                let foreign = ForeignNode {
                    endpoint,
                    cluster,
                    name,
                };
                return Err(conflict_failure(&foreign, candidates, genesis));
            }
            Ok(Claimed::NotMe { incarnation }) => {
                let reason = format!("it is node incarnation {incarnation} now");
                return Err(refused(reason, "repeat this command"));
            }
            Ok(Claimed::NotAGenesis { reason }) => {
                return Err(refused(reason, "use the binary of the nodes' version"));
            }
            Err(error) => return Err(operator_failure(error, AddressSource::NodesOption)),
        }
    }
    Ok(None)
}
