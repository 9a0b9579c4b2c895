//! Converts the error of an administrative request (`OperatorError`) into a `Failure`, the error that the user sees. A
//! `Failure` has a message code, labelled details, and suggested remedies.

use crate::terminal::refused;
use margay_client::operator::OperatorError;
use margay_client::tls::is_refusal;
use margay_engine::codes::{Code, Failure};
use margay_wire::Refusal;

/// Selects the remedy for a node that does not answer. The remedy tells the user where on the command line to correct
/// the node's address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AddressSource {
    /// The global option `--endpoints`.
    EndpointsOption,
    /// The option `--nodes` of `margay bootstrap`. `margay upgrade` also uses this variant, for addresses from the
    /// cluster map.
    NodesOption,
    /// Any other argument, usually a positional one. The remedy names no option.
    Positional,
}

impl AddressSource {
    const fn remedy(self) -> &'static str {
        match self {
            Self::EndpointsOption => "or name running nodes with --endpoints or MARGAY_ENDPOINTS",
            Self::NodesOption => "or correct its address in --nodes",
            Self::Positional => "or correct its address in this command",
        }
    }
}

/// Calls [`operator_failure`] with the remedy that refers to `--endpoints`.
pub(crate) fn endpoint_failure(error: OperatorError) -> Failure {
    operator_failure(error, AddressSource::EndpointsOption)
}

/// Converts the error of an administrative request into a `Failure`.
pub(crate) fn operator_failure(error: OperatorError, source: AddressSource) -> Failure {
    match error {
        OperatorError::NoAddress => Failure::new(Code::Unreachable)
            .with("reason", "no node address was given")
            .remedy("name running nodes with --endpoints or MARGAY_ENDPOINTS"),
        OperatorError::NameNotResolved { address, reason } => Failure::new(Code::NameNotResolved)
            .with("node", address)
            .with("reason", reason)
            .remedy("check the spelling, or give the IP address of the node"),
        OperatorError::NotReached { address, reason } if is_refusal(&reason) => {
            tls_failure(&address, &reason)
        }
        OperatorError::NotReached { address, reason } => Failure::new(Code::Unreachable)
            .with("node", address)
            .with("reason", reason)
            .remedy("start the node,")
            .remedy(source.remedy()),
        OperatorError::TimedOut { address } => Failure::new(Code::TimedOut)
            .with("node", address)
            .with("changed", "nothing")
            .remedy("repeat the command, with a longer --timeout if the node is busy,")
            .remedy(source.remedy()),
        OperatorError::OutcomeUnknown { address, reason } => Failure::new(Code::OutcomeUnknown)
            .with("node", address)
            .with("reason", reason)
            .remedy("repeat exactly the same command: what was already done is not done again"),
        OperatorError::NotMargay { address, reason } => Failure::new(Code::NotMargay)
            .with("node", address)
            .with("reason", reason)
            .remedy("give the address of a Margay node; its default port is 7400"),
        OperatorError::OtherProtocol {
            address,
            protocol_min,
            protocol_max,
        } => Failure::new(Code::OtherProtocol)
            .with("node", address)
            .with(
                "speaks",
                format!("protocol {protocol_min} to {protocol_max}"),
            )
            .remedy("use a binary of the cluster's version; this one works with 0.1.3 and later"),
        OperatorError::OtherCluster { address } => refused::node(address)
            .because("it belongs to another cluster")
            .remedy("name nodes of one cluster only"),
        OperatorError::Refused { address, refusal } => refused(&address, &refusal),
        OperatorError::TooLarge { reason } => {
            Failure::new(Code::ValueRefused).with("reason", reason)
        }
    }
}

/// Returns the failure for a connection on which one side rejected the other's TLS setup.
pub(super) fn tls_failure(address: &str, reason: &str) -> Failure {
    Failure::new(Code::TlsRefused)
        .with("node", address)
        .with("reason", reason.replace(margay_tls::PREFIX, ""))
        .remedy("check --tls, --tls-ca, --tls-cert and --tls-key, or their variables MARGAY_TLS_*")
}

/// Returns the failure for a request that the node at `address` has refused.
pub(super) fn refused(address: &str, refusal: &Refusal) -> Failure {
    let text = if matches!(refusal, Refusal::UnknownGroup) {
        "it has no replica of the group: it has only just joined, or lost its log".to_owned()
    } else {
        refusal.to_string()
    };
    let reason = |code| {
        Failure::new(code)
            .with("node", address)
            .with("reason", &text)
    };
    if *refusal == Refusal::NotFormed {
        reason(Code::NotFormed)
            .remedy("if there is a cluster already, ask one of its nodes: margay health --endpoints NODE")
            .remedy("if it has `cluster.nodes`, its log says what the founding waits for")
            .remedy("else form one: margay bootstrap --name NAME --nodes LIST")
    } else if *refusal == Refusal::DENIED {
        Failure::new(Code::AccessDenied)
            .with("node", address)
            .with(
                "reason",
                "the principal of your certificate lacks the role; the log of the node names it",
            )
            .remedy("ask an administrator for it: margay access grant PRINCIPAL ROLE KEYSPACE")
    } else if matches!(refusal, Refusal::NoSpace { .. }) {
        reason(Code::LittleSpace)
            .with("changed", "nothing")
            .remedy("delete what is not needed, or give the nodes more disk or memory, and repeat the command;")
            .remedy("margay health   shows which nodes are full")
    } else if refusal.is_transient() && !refusal.is_known_not_applied() {
        reason(Code::OutcomeUnknown)
            .remedy("repeat exactly the same command: what was already done is not done again")
    } else if refusal.is_transient() {
        reason(Code::TimedOut)
            .with("changed", "nothing")
            .remedy("repeat the command, with a longer --timeout;")
            .remedy("margay status   shows what the cluster waits for")
    } else {
        reason(Code::Refused)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use margay_types::Term;

    const REFUSED: fn(Refusal) -> OperatorError = |refusal| OperatorError::Refused {
        address: "n1:7400".to_owned(),
        refusal,
    };

    #[test]
    fn full_disks_are_named() {
        let failure = refused("n1:7400", &Refusal::NoSpace { retry_after_ms: 5 });
        assert!(failure.to_string().contains("M212"), "{failure}");
        assert_eq!(failure.exit().number(), 4);
    }

    #[test]
    fn each_error_maps_to_its_exit_code() {
        let address = || "n1:7400".to_owned();
        let reason = || "so".to_owned();
        let (leader, term) = (None, Term::new(2));
        for (error, exit) in [
            (OperatorError::NoAddress, 4),
            (
                OperatorError::NameNotResolved {
                    address: address(),
                    reason: reason(),
                },
                4,
            ),
            (OperatorError::TimedOut { address: address() }, 4),
            (
                OperatorError::OutcomeUnknown {
                    address: address(),
                    reason: reason(),
                },
                6,
            ),
            (OperatorError::OtherCluster { address: address() }, 5),
            (
                OperatorError::OtherProtocol {
                    address: address(),
                    protocol_min: 8,
                    protocol_max: 9,
                },
                3,
            ),
            (REFUSED(Refusal::NotLeader { leader, term }), 4),
            (REFUSED(Refusal::LeadershipLost { leader, term }), 6),
            (REFUSED(Refusal::NotFormed), 5),
            (REFUSED(Refusal::BadRequest), 5),
        ] {
            let failure = operator_failure(error.clone(), AddressSource::EndpointsOption);
            assert_eq!(failure.exit().number(), exit, "{error:?}");
        }
    }
}
