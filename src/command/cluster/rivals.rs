//! Finds endpoints that belong to the cluster, and go on in another history of group 0.
//!
//! Nodes do not dial those that a recovery gave up. So both sides may run for ever, and only whoever has the addresses
//! of both can tell.

use super::node_tables::fetch_table;
use super::survey::{Survey, at_once};
use crate::codes::Code;
use margay_client::operator::Deadline;
use margay_types::History;
use std::cmp::Ordering;

/// An endpoint with another history.
#[derive(Clone, Debug)]
pub(crate) struct Rival {
    pub(super) endpoint: String,
    pub(super) code: Code,
    pub(super) text: String,
}

/// Asks the endpoints that are not in the map of the survey.
pub(super) fn find(survey: &Survey, endpoints: &[String], deadline: Deadline) -> Vec<Rival> {
    let is_member = |at: &&String| survey.map.nodes.iter().any(|it| survey.reach(it) == *at);
    let others: Vec<&String> = endpoints.iter().filter(|at| !is_member(at)).collect();
    let reach = deadline.share(4);
    let history_at = |address: &str| -> Option<History> {
        let known = fetch_table(address, reach).ok()??;
        (known.cluster == survey.map.cluster).then_some(known.table.revision.history)
    };
    let found = at_once(&others, |at| Some((*at, history_at(at)?)));
    let found: Vec<(&String, History)> = found.into_iter().flatten().collect();
    let mut members = survey.up().filter(|_| !found.is_empty());
    let Some(own) = members.find_map(|(node, _)| history_at(survey.reach(node))) else {
        return Vec::new();
    };
    let rival = |(endpoint, other): (&String, History)| {
        let (code, text) = judge(&own, &other)?;
        let endpoint = endpoint.clone();
        Some(Rival {
            endpoint,
            code,
            text,
        })
    };
    found.into_iter().filter_map(rival).collect()
}

fn judge(own: &History, other: &History) -> Option<(Code, String)> {
    let text = match own.partial_cmp(other) {
        Some(Ordering::Equal) => return None,
        Some(Ordering::Greater) => "it has missed a recovery, and still runs: stop it",
        Some(Ordering::Less) => {
            "it was recovered, and the nodes shown here have missed that: what they answer is lost"
        }
        None => {
            let text = format!(
                "group 0 was recovered twice: it has the history [{other}], and the nodes shown here have [{own}]"
            );
            return Some((Code::GroupForked, text));
        }
    };
    Some((Code::NodeGone, text.to_owned()))
}
