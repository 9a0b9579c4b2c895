//! Computes the answers to the health probes `/livez` and `/readyz`. They are based on the latest *sample* of each
//! shard (per-core thread) of this node, which is a copy of the shard's state. A probe does not query other nodes.
//!
//! A node is *live* unless one of its shards hangs. Other problems do not count, because a failed liveness probe
//! usually gets the node restarted.
//!
//! A node is *ready* if there is no [`Finding`], which is a reason not to send it clients. A recovering shard and a
//! hanging disk are examples.

use super::snapshot::Snapshot;
use margay_engine::codes::Code;
use margay_engine::limits::monitor::SHARD_POLL_PAUSE;
use margay_wire::admin::{Formation, NodeState};

/// A reason why the node is not ready.
#[derive(Debug)]
pub(super) struct Finding {
    pub(super) code: Code,
    pub(super) text: String,
}

pub(super) fn is_live(snapshot: &Snapshot) -> bool {
    !snapshot.shards.iter().any(|shard| shard.is_hanging())
}

/// Returns the reasons why the node is not ready.
///
/// In the messages, a *segment* is a file of the log, and a *machine* is a state machine. *Grants* are the clients'
/// roles. After a start, a node with TLS is not ready until it has learnt them from *group 0*, the Raft group with the
/// cluster's metadata.
pub(super) fn findings(snapshot: &Snapshot) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut add_finding = |code, text: String| findings.push(Finding { code, text });
    for (number, shard) in snapshot.shards.iter().enumerate() {
        if shard.is_recovering() {
            let seconds = snapshot.up_seconds;
            add_finding(
                Code::NodeRecovering,
                format!("shard {number} recovers, for {seconds:.0} s"),
            );
        } else if shard.is_hanging() {
            let seconds = (SHARD_POLL_PAUSE * shard.missed_polls).as_secs();
            add_finding(
                Code::ShardSilent,
                format!("shard {number} hangs, for {seconds} s"),
            );
        } else if shard.sample.as_ref().is_some_and(|it| it.is_disk_hung) {
            add_finding(Code::DiskHangs, format!("shard {number} waits for a write"));
        } else if let Some(count) = shard
            .sample
            .as_ref()
            .map(|it| it.starting_replicas)
            .filter(|it| *it > 0)
        {
            add_finding(
                Code::NodeRecovering,
                format!("shard {number} builds machines, or replays their logs: {count} more"),
            );
        }
    }
    if snapshot.samples().any(|it| it.listening_replicas > 0) {
        let text = "it will serve in a few seconds".to_owned();
        add_finding(Code::SoleVoterListens, text);
    }
    if snapshot.samples().any(|sample| sample.is_rewriting) {
        add_finding(Code::DamageFound, "it writes segments again".to_owned());
    }
    if snapshot.samples().any(|sample| sample.is_stopping) {
        add_finding(Code::NodeStopping, "it hands over what it leads".to_owned());
    }
    if snapshot
        .samples()
        .any(|it| it.formation == Formation::Blank)
    {
        add_finding(
            Code::NotFormed,
            "it waits for a bootstrap, or to join".to_owned(),
        );
    }
    if snapshot.shard_0_sample().is_some_and(|it| it.lacks_grants) {
        add_finding(
            Code::AccessDenied,
            "it knows no grants until it has caught up with group 0".to_owned(),
        );
    }
    let state = snapshot.shard_0_sample().and_then(|sample| sample.state);
    if let Some(state) = state.filter(|state| *state != NodeState::Active) {
        add_finding(Code::NodeNotActive, format!("it is {state}"));
    }
    findings
}

/// Formats the body of a probe's response: the verdict, followed by one line for each finding.
pub(super) fn text(verdict: &str, findings: &[Finding]) -> String {
    let mut text = format!("{verdict}\n");
    for finding in findings {
        text += &format!(
            "{} {}: {}\n",
            finding.code,
            finding.code.title(),
            finding.text
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use super::super::snapshot::ShardView;
    use super::*;
    use margay_engine::limits::monitor::SHARD_POLLS_MISSED_MAX;
    use margay_engine::shard::{Counts, ShardSample};
    use margay_types::{ClusterId, NodeId};

    /// Builds a node with one shard, and with one peer that is down. Applies `change` to the shard's sample. Returns
    /// whether the node is live, and the codes of its findings.
    fn verdict(change: fn(&mut ShardSample), missed_polls: u32) -> (bool, Vec<Code>) {
        let mut sample = ShardSample {
            background: None,
            driver: margay_wire::admin::IoReport::default(),
            formation: Formation::Member {
                cluster: ClusterId::new([1; 16]),
                name: "prod".to_owned(),
                node: NodeId::new(1),
            },
            state: Some(NodeState::Active),
            is_stopping: false,
            is_disk_hung: false,
            is_rewriting: false,
            starting_replicas: 0,
            listening_replicas: 0,
            peers: [(NodeId::new(2), ("n2:7400".to_owned(), false))].into(),
            counts: Counts::default(),
            expiry_seconds: None,
            lacks_grants: false,
            silent_ms: [].into(),
            address: None,
            load: margay_wire::admin::ShardLoad::default(),
            turns: 1,
            requests: 0,
            forwarded_requests: 0,
            connections: 0,
            log_bytes: 0,
            written_bytes: 0,
            memory: None,
        };
        change(&mut sample);
        let sample = Some(sample);
        let snapshot = Snapshot {
            shards: vec![ShardView {
                sample,
                missed_polls,
            }],
            ..Snapshot::default()
        };
        let codes = findings(&snapshot).iter().map(|it| it.code).collect();
        (is_live(&snapshot), codes)
    }

    #[test]
    fn a_shard_that_hangs_before_its_first_answer_is_not_reported_as_recovering() {
        let (sample, missed_polls) = (None, SHARD_POLLS_MISSED_MAX);
        let snapshot = Snapshot {
            shards: vec![ShardView {
                sample,
                missed_polls,
            }],
            ..Snapshot::default()
        };
        assert!(!is_live(&snapshot));
        assert_eq!(findings(&snapshot)[0].code, Code::ShardSilent);
    }

    #[test]
    fn only_a_shard_that_hangs_is_a_reason_to_restart() {
        let assert_unready = |change, code| assert_eq!(verdict(change, 0), (true, vec![code]));
        assert_unready(|it| it.is_disk_hung = true, Code::DiskHangs);
        assert_unready(|it| it.is_rewriting = true, Code::DamageFound);
        assert_unready(|it| it.is_stopping = true, Code::NodeStopping);
        assert_unready(|it| it.starting_replicas = 1, Code::NodeRecovering);
        assert_unready(|it| it.listening_replicas = 1, Code::SoleVoterListens);
        assert_unready(|it| it.formation = Formation::Blank, Code::NotFormed);
        assert_unready(
            |it| it.state = Some(NodeState::Joining),
            Code::NodeNotActive,
        );
        assert_unready(
            |it| it.state = Some(NodeState::Leaving),
            Code::NodeNotActive,
        );
        assert_eq!(verdict(|it| it.state = None, 0), (true, vec![]));
        assert_eq!(verdict(|_| {}, SHARD_POLLS_MISSED_MAX - 1), (true, vec![]));
        let hangs = (false, vec![Code::ShardSilent]);
        assert_eq!(verdict(|_| {}, SHARD_POLLS_MISSED_MAX), hangs);
    }
}
