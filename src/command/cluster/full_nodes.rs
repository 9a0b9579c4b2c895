//! Finds out which nodes are full after a command was refused for lack of space, so that the error can name them.

use crate::terminal::Globals;
use margay_client::operator::full_nodes;
use margay_engine::codes::{Code, Failure};
use std::time::Duration;

/// The timeout for asking the nodes whether they are full.
const DIAGNOSIS_TIMEOUT: Duration = Duration::from_secs(2);

/// If `failure` has the code `LittleSpace`, asks the nodes which of them are full, and adds these nodes and the
/// resource that they lack to the failure. They replace the node that has refused, which may itself have room. The code
/// becomes `MemoryFull` if none of them lacks disk space. Returns any other failure unchanged.
pub(crate) fn with_full_nodes(failure: Failure, globals: &Globals) -> Failure {
    if failure.code() != Code::LittleSpace {
        return failure;
    }
    let nodes = full_nodes(&globals.addresses(), DIAGNOSIS_TIMEOUT).unwrap_or_default();
    let failure =
        failure.remedy("a `kv` of version 1 holds deleted keys until: margay kv compact KEYSPACE");
    if nodes.is_empty() {
        return failure;
    }
    let code = match nodes.iter().any(|it| it.code == Code::LittleSpace.number()) {
        true => Code::LittleSpace,
        false => Code::MemoryFull,
    };
    let failure = failure.with_code(code).without("node");
    nodes
        .iter()
        .fold(failure, |all, node| all.with("full", node))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_client_knows_the_codes_of_full_nodes() {
        let codes = [Code::LittleSpace, Code::MemoryFull, Code::StateDoesNotFit];
        assert_eq!(
            codes.map(Code::number),
            margay_client::operator::FullNode::CODES
        );
    }
}
