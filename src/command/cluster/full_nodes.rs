//! Which nodes are full, when a command was refused for lack of space.

use super::named_node::node_name;
use super::survey::Survey;
use crate::terminal::Globals;
use margay_client::operator::Deadline;
use margay_engine::codes::{Code, Failure};
use margay_types::GroupId;
use std::time::Duration;

/// The time to find out why a command was refused.
const EXPLAINING_TIME: Duration = Duration::from_secs(2);

/// Adds to a refusal for lack of space which nodes are full, and of what.
pub(crate) fn name_full_nodes(failure: Failure, globals: &Globals) -> Failure {
    let is_refusal = failure.code() == Code::LittleSpace;
    let survey = is_refusal.then(|| {
        Survey::of_group(
            &globals.addresses(),
            GroupId::SYSTEM,
            Deadline::after(EXPLAINING_TIME),
        )
    });
    let Some(Ok(survey)) = survey else {
        return failure;
    };
    let codes = [Code::LittleSpace, Code::MemoryFull].map(Code::number);
    let reasons = survey.up().filter_map(|(node, status)| {
        Some((
            node.node,
            status.health.iter().find(|it| codes.contains(&it.code))?,
        ))
    });
    let failure = failure.remedy("a `kv` holds deleted keys until: margay kv compact KEYSPACE");
    reasons.fold(failure, |all, (node, it)| {
        all.with(
            "full",
            format!("{}: {}", node_name(&survey.map, node), it.text),
        )
    })
}
