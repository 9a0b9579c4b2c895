//! Makes sure, before a verb begins, that its endpoints belong to one cluster, and to the one that the user expects.

use super::operator_failure::{Named, operator_failure};
use crate::codes::{Code, Failure};
use crate::command::terminal::{Console, Globals};
use margay_client::operator::{ChoiceError, Sighting, choose_cluster};

/// Asks the endpoints for their cluster, and keeps those in `globals` that the verb may ask.
///
/// # Errors
/// They belong to different clusters, or none belongs to that of `--cluster`.
pub(crate) fn choose(console: &Console, globals: &mut Globals) -> Result<(), Failure> {
    let expected = globals.cluster.clone();
    let chosen = choose_cluster(&globals.addresses(), expected.as_deref(), globals.timeout());
    let chosen = chosen.map_err(|error| failure(error, &expected.unwrap_or_default()))?;
    for stranger in &chosen.strangers {
        console.note(&format!("passing over {stranger}"));
    }
    globals.take_choice(chosen);
    Ok(())
}

fn failure(error: ChoiceError, expected: &str) -> Failure {
    let with_nodes = |failure: Failure, seen: &[Sighting]| {
        seen.iter().fold(failure, |all, it| all.with("node", it))
    };
    if let ChoiceError::Unanswered(error) = error {
        return operator_failure(error, Named::WithEndpoints);
    }
    if let ChoiceError::Others(seen) = &error {
        let failure = Failure::new(Code::WrongCluster).with("expected", expected);
        return with_nodes(failure, seen)
            .with("changed", "nothing")
            .remedy("correct --endpoints or MARGAY_ENDPOINTS, or --cluster or MARGAY_CLUSTER");
    }
    let failure = Failure::new(Code::Refused);
    let ChoiceError::Several(seen) = &error else {
        return failure.with("reason", error);
    };
    let reason = "the nodes that were named belong to different clusters";
    let failure = with_nodes(failure.with("reason", reason), seen)
        .remedy("name nodes of one cluster with --endpoints or MARGAY_ENDPOINTS");
    match seen.iter().any(|it| it.name != seen[0].name) {
        true => failure.remedy("or say which one you mean: --cluster NAME"),
        false => failure,
    }
}
