//! Reserves all nodes for a bootstrap before the first one is formed. So of two concurrent bootstraps, one changes
//! nothing.
//!
//! ```text
//!   claim   all nodes, by incarnation     each accepts no other genesis for a while; nothing is stored
//!   form    all nodes                     only when every node was reserved
//!   let go  all nodes                     when the attempt failed
//! ```
//!
//! All attempts claim nodes in the same order, so there is no deadlock: the attempt that gets the last contested node
//! continues. A node of a version without claims refuses the request. It is formed without a claim, after the usual
//! check of its identity.

use super::candidate::{Candidate, ask_with_retries};
use super::conflict::{ForeignNode, conflict};
use crate::cluster::{AddressSource, in_parallel, operator_failure};
use crate::terminal::refused;
use margay_client::operator::{Claim, Claimed, Deadline, OperatorError, PAUSE};
use margay_engine::codes::{Code, Failure};
use margay_wire::Refusal;
use margay_wire::genesis::Genesis;
use std::time::Duration;

/// How long a node is reserved. The attempt must form it within half of this time, or not at all.
const CLAIM_DURATION: Duration = Duration::from_secs(30);

/// How long to wait until a node confirms its release. The claim expires in any case.
const RELEASE_TIMEOUT: Duration = Duration::from_millis(500);

/// Reserves all nodes for this attempt. Returns the deadline for forming them.
///
/// # Errors
/// The other attempt that has a node. All nodes are released then.
pub(super) fn claim(
    candidates: &[Candidate<'_>],
    genesis: &Genesis,
    deadline: Deadline,
) -> Result<Deadline, Failure> {
    let outcome = loop {
        let forming = deadline.at_most(CLAIM_DURATION / 2);
        match claim_each(candidates, genesis, deadline) {
            Ok(None) if forming.left().is_some() => return Ok(forming),
            // All nodes are reserved, but the first ones not for long enough.
            Ok(None) if deadline.left().is_some() => {}
            Ok(None) => return Ok(forming),
            Ok(Some(busy)) if !deadline.pause(PAUSE) => break busy,
            Ok(Some(_)) => {}
            Err(failure) => break failure,
        }
    };
    release(candidates, genesis);
    Err(outcome)
}

/// Releases the nodes. If one does not receive the request, its claim expires.
pub(super) fn release(candidates: &[Candidate<'_>], genesis: &Genesis) {
    let request = Claim {
        genesis: genesis.encode(),
        hold_ms: 0,
    };
    in_parallel(candidates, |it| {
        drop(it.line().ask(&request, Deadline::after(RELEASE_TIMEOUT)))
    });
}

/// Claims each node once. `Some` is the error about another attempt that has a node at the moment.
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
        let answer = ask_with_retries(&mut candidate.line(), &request, deadline);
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
                return Err(conflict(&foreign, candidates, genesis));
            }
            Ok(Claimed::NotMe { incarnation }) => {
                let reason = format!("it is node incarnation {incarnation} now");
                return Err(refused(reason, "repeat this command"));
            }
            Ok(Claimed::NotAGenesis { reason }) => {
                return Err(refused(reason, "use the binary of the nodes' version"));
            }
            Err(OperatorError::Refused {
                refusal: Refusal::BadRequest,
                ..
            }) => {}
            Err(error) => return Err(operator_failure(error, AddressSource::NodesOption)),
        }
    }
    Ok(None)
}
