//! Converts errors of the client library into a `Failure`, the error that the user sees. A `Failure` has a message
//! code, labelled details, and suggested remedies.

use super::operator_failure::{refused, tls_failure};
use crate::terminal::refused;
use margay_client::blocking::Client;
use margay_client::tls::is_refusal;
use margay_client::{ClientError, SubmitError};
use margay_engine::codes::{Code, Failure};
use margay_wire::Refusal;

/// Converts the error of a call on `client`, like [`client_failure`]. For a timeout, the failure also names the nodes
/// that the client cannot reach.
pub(crate) fn call_failure(client: &Client, endpoints: &[String], error: ClientError) -> Failure {
    let contact = (error == ClientError::TimedOut).then(|| client.contact().ok());
    let unreached = contact.flatten().map(|it| it.unreached).unwrap_or_default();
    match unreached.is_empty() {
        true => client_failure(endpoints, error),
        false => timed_out(&endpoints.join(","), &unreached)
            .remedy("if ports are forwarded, name one for each node in --endpoints"),
    }
}

fn timed_out(nodes: &str, unreached: &[String]) -> Failure {
    let failure = Failure::new(Code::TimedOut).with("nodes", nodes);
    let unreached = unreached.iter();
    unreached
        .fold(failure, |failure, it| failure.with("unreachable", it))
        .with("changed", "nothing")
        .remedy("repeat the command, with a longer --timeout;")
        .remedy("margay health   shows what the cluster waits for")
}

/// Converts a client error into a `Failure`. `endpoints` holds the node addresses that the client was given.
pub(crate) fn client_failure(endpoints: &[String], error: ClientError) -> Failure {
    let nodes = endpoints.join(",");
    match error {
        ClientError::NotReached { addresses, reason } if is_refusal(&reason) => {
            tls_failure(&addresses, &reason)
        }
        ClientError::NotReached { addresses, reason } => Failure::new(Code::Unreachable)
            .with("nodes", addresses)
            .with("reason", &reason)
            .remedy(match reason.starts_with("the client's driver failed") {
                true => "the nodes may be well: check the limits and the seccomp profile of this process",
                false => "start a node, or name running nodes with --endpoints or MARGAY_ENDPOINTS",
            }),
        ClientError::NoReplica { .. } => Failure::new(Code::Unreachable)
            .with("nodes", nodes)
            .with("reason", error)
            .remedy("margay group list   shows the nodes of each group"),
        ClientError::TimedOut => timed_out(&nodes, &[]),
        ClientError::Refused(Refusal::CommandTooLarge { bytes_max }) => {
            too_large(bytes_max as usize)
        }
        ClientError::Submit(SubmitError::TooLarge { bytes_max, .. }) => too_large(bytes_max),
        ClientError::Refused(refusal) => refused(&nodes, &refusal),
        ClientError::OutcomeUnknown(_) | ClientError::NoOutput(_) | ClientError::BadAnswer(_) => {
            let remedy = match matches!(error, ClientError::NoOutput(_)) {
                true => "do not repeat it: it was applied",
                false => "check what is there now, and repeat the command if it had no effect",
            };
            Failure::new(Code::OutcomeUnknown)
                .with("nodes", nodes)
                .with("reason", error)
                .remedy(remedy)
        }
        ClientError::NoKeyspace(_)
        | ClientError::OtherMachine { .. }
        | ClientError::Spread(_)
        | ClientError::NoGroup(_)
        | ClientError::Submit(_)
        | _ => refused::about("nodes", nodes).because(error),
    }
}

/// Returns the failure for a command that exceeds the size limit.
fn too_large(bytes_max: usize) -> Failure {
    refused::because("the command is too large")
        .with("at most", format!("{bytes_max} bytes, with its header"))
}
