//! Asks the leader of a Raft group to replace the replica on one node with a new one, and waits until the new replica
//! has taken the old one's place.
//!
//! The group carries out the replacement by itself. So the caller may stop waiting at any time, and resume later.

use super::connection_pool::ask_pooled;
use super::leader::ask_leader;
use super::leader_error::LeaderError;
use super::named_node::node_name;
use crate::terminal::{Globals, refused};
use margay_client::operator::Deadline;
use margay_engine::codes::{Code, Failure};
use margay_types::{GroupId, NodeId, ReplicaNumber};
use margay_wire::admin::{Intent, Map, ReplaceRefusal, ReplaceStep, Replacement, ReplicaReplace};
use std::time::Duration;

/// The first pause between two polls of the progress. It is short, because replacing a replica without data takes only
/// slightly longer than this.
const POLL_PAUSE_MIN: Duration = Duration::from_millis(25);

/// The longest pause between two polls. It is also the timeout of the fast path in `plan`.
const POLL_PAUSE_MAX: Duration = Duration::from_millis(200);

/// Identifies the replica to replace, by its group and its node. The command's global options (`globals`) and the
/// cluster map (`map`) are used to reach the group's leader.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReplaceTarget<'a> {
    pub(crate) globals: &'a Globals,
    pub(crate) map: &'a Map,
    pub(crate) group: GroupId,
    pub(crate) node: NodeId,
}

/// How long to wait for a new replica.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReplaceTimeouts {
    /// The deadline for the whole replacement.
    pub(crate) overall: Deadline,
    /// How long the node may take to create the new replica. This does not limit the time for copying the state to it.
    pub(crate) creation: Duration,
}

impl ReplaceTarget<'_> {
    /// Returns what a replacement would do, or the progress of a running one. Changes nothing. `replica` is the replica
    /// to replace, or `None` for the node's current replica. A refusal that may be temporary is retried until `retries`
    /// ends.
    ///
    /// # Errors
    /// Fails if the replica cannot be replaced, or if no leader answers.
    pub(crate) fn plan(
        &self,
        replica: Option<ReplicaNumber>,
        retries: Deadline,
    ) -> Result<Replacement, LeaderError> {
        let (group, node, intent) = (self.group, self.node, Intent::Plan);
        let leader = self
            .map
            .group(group)
            .and_then(|it| self.map.node(it.leader?.node));
        // Fast path: ask the node that the map names as leader, on a pooled connection. The map is usually right. Speed
        // matters, because a caller may ask about thousands of groups.
        let request = ReplicaReplace {
            group,
            node,
            replica,
            intent,
        };
        let direct_answer =
            leader.map(|it| ask_pooled(&it.address, &request, Deadline::after(POLL_PAUSE_MAX)));
        match direct_answer {
            Some(Ok(answer)) if !matches!(answer, Replacement::Refused(_)) => Ok(answer),
            Some(_) | None => self.ask(replica, intent, self.globals.deadline(), retries),
        }
    }

    /// Replaces the replica `old`, waits until that is done, and returns the number of the new replica. `on_progress`
    /// is called whenever the progress text changes.
    ///
    /// # Errors
    /// Fails if the replica cannot be replaced. Also fails if a timeout expires, and then reports the progress so far,
    /// if any.
    pub(crate) fn replace(
        &self,
        old: ReplicaNumber,
        timeouts: ReplaceTimeouts,
        on_progress: &dyn Fn(&str),
    ) -> Result<ReplicaNumber, LeaderError> {
        let (mut last_progress, mut pause) = (String::new(), POLL_PAUSE_MIN);
        let mut creation = Deadline::after(timeouts.creation);
        loop {
            let time_left = timeouts.overall.left().unwrap_or_default();
            let poll_deadline =
                Deadline::after(self.globals.timeout().min(time_left.max(POLL_PAUSE_MAX)));
            let replacement = match self.ask(Some(old), Intent::Begin, poll_deadline, poll_deadline)
            {
                Ok(Replacement::Done { replica }) => return Ok(replica),
                // The overall deadline was near when this poll began, so the poll may just have run out of time. Report
                // the last progress instead of the error.
                Err(LeaderError::Failed(_))
                    if !last_progress.is_empty() && time_left < self.globals.timeout() =>
                {
                    return Err(self.unfinished_error(&last_progress));
                }
                replacement => replacement?,
            };
            let progress_text = format!("group {}   {}", self.group, format_progress(replacement));
            if progress_text != last_progress {
                on_progress(&progress_text);
                last_progress = progress_text;
            }
            // `Creating` is the step in which the new replica is created. After that step, each poll renews the
            // creation deadline, so that it does not limit the copying.
            if let Replacement::UnderWay { step, .. } = replacement
                && step != ReplaceStep::Creating
            {
                creation = Deadline::after(timeouts.creation);
            }
            if creation.left().is_none() || !timeouts.overall.pause(pause) {
                return Err(self.unfinished_error(&last_progress));
            }
            pause = POLL_PAUSE_MAX.min(pause * 2);
        }
    }

    /// Sends the request to the leader. Retries until `retries` ends after two kinds of refusal, which may be
    /// temporary:
    ///
    /// * Another membership change is in progress.
    /// * Too few voters are up to date. This is not retried if the group needs all its members for a quorum.
    fn ask(
        &self,
        replica: Option<ReplicaNumber>,
        intent: Intent,
        deadline: Deadline,
        retries: Deadline,
    ) -> Result<Replacement, LeaderError> {
        let request = ReplicaReplace {
            group: self.group,
            node: self.node,
            replica,
            intent,
        };
        let mut last_refusal = None;
        loop {
            // A retry gets the full timeout, even beyond `deadline`. Otherwise it could time out, and the user would
            // see "outcome unknown" instead of the earlier refusal.
            let attempt_deadline = last_refusal.map_or(deadline, |_| self.globals.deadline());
            let answer = ask_leader(
                self.globals,
                self.map,
                self.group,
                &request,
                attempt_deadline,
            );
            let refusal = match (answer, last_refusal) {
                (Ok(Replacement::Refused(refusal)), _) => refusal,
                (Err(LeaderError::Failed(it)), Some(refusal))
                    if it.code() != Code::OutcomeUnknown =>
                {
                    refusal
                }
                (answer, _) => return answer,
            };
            let is_transient = matches!(
                refusal,
                ReplaceRefusal::QuorumLost { .. } | ReplaceRefusal::ChangeUnderWay
            );
            if !is_transient || self.needs_all_voters(refusal) || !retries.pause(POLL_PAUSE_MAX) {
                return Err(LeaderError::Failed(self.refused(refusal)));
            }
            last_refusal = Some(refusal);
        }
    }

    /// Returns whether the refusal is `QuorumLost` in a group that needs all its members for a quorum. Retrying cannot
    /// help, because such a group can never spare a voter.
    fn needs_all_voters(&self, refusal: ReplaceRefusal) -> bool {
        let members = self.map.group(self.group).map(|group| group.members.len());
        matches!(refusal, ReplaceRefusal::QuorumLost { needed, .. } if members == Some(needed.into()))
    }

    /// Builds the error for a replacement that is still running when the caller stops waiting.
    fn unfinished_error(&self, last_progress: &str) -> LeaderError {
        let remedy = format!(
            "the group continues by itself: `margay group show {}` tells how far it is",
            self.group
        );
        let failure = Failure::new(Code::OutcomeUnknown).with("so far", last_progress);
        LeaderError::Failed(failure.remedy(remedy))
    }

    /// Converts the leader's refusal into a failure for the user.
    fn refused(&self, refusal: ReplaceRefusal) -> Failure {
        let group = self.group;
        let failure = refused::group(group).with("node", node_name(self.map, self.node));
        match refusal {
            ReplaceRefusal::NoReplica => failure
                .because("the node has no such replica of this group")
                .remedy(format!("margay group show {group}   lists the replicas and their nodes")),
            ReplaceRefusal::QuorumLost { needed, .. } if self.needs_all_voters(refusal) => failure
                .because(format!("the group needs {needed} voters and has no more, so it would stop"))
                .remedy("give the keyspace three replicas first: margay keyspace alter NAME --replicas 3")
                .remedy(format!("if the replica is lost: margay recover plan {group}")),
            ReplaceRefusal::QuorumLost { others, needed } => failure
                .because(format!(
                        "{others} of the other voters answer and are up to date; the group needs {needed}, and \
                         would stop"
                    ),
                )
                .remedy("bring the other nodes back first: margay health"),
            ReplaceRefusal::ChangeUnderWay => failure
                .because("another replica of this group is being replaced")
                .remedy(format!("wait until that is done: margay group show {group}")),
            ReplaceRefusal::RulesNeeded(rules) => failure
                .because(format!("this needs the rules of version {rules}"))
                .remedy("put them in force: margay upgrade finalize"),
            ReplaceRefusal::TooManyMembers => {
                failure.because("the group can have no further replicas")
            }
        }
    }
}

/// Formats the progress of a replacement as one line.
fn format_progress(replacement: Replacement) -> String {
    match replacement {
        Replacement::UnderWay {
            new,
            step,
            match_index,
            commit,
            ..
        } => {
            let step_text = match step {
                ReplaceStep::Creating => {
                    "waiting until its node runs, and the other voters answer".to_owned()
                }
                ReplaceStep::Filling => format!("has {match_index} of {commit} entries"),
                ReplaceStep::Voters => "has the log, and is about to vote".to_owned(),
            };
            format!("replica {new}   {step_text}")
        }
        Replacement::Possible { new, .. } => format!("replica {new}   about to be added"),
        Replacement::Done { replica } => format!("replica {replica}   votes"),
        Replacement::Refused(_) => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arguments::Arguments;
    use crate::cluster::samples::{TWO, map};
    use clap::Parser;

    #[test]
    fn each_refusal_has_a_reason_and_most_have_a_remedy() {
        let typed = Arguments::try_parse_from(["margay", "status"]).expect("it makes sense");
        let place = ReplaceTarget {
            globals: &typed.globals,
            map: &map(&[7]),
            group: GroupId::new(7),
            node: TWO,
        };
        let (others, needed) = (1, 2);
        for (refusal, words) in [
            (ReplaceRefusal::NoReplica, "margay group show 7"),
            (
                ReplaceRefusal::QuorumLost { others, needed },
                "needs 2 voters and has no more",
            ),
            (
                ReplaceRefusal::QuorumLost { others, needed: 3 },
                "needs 3, and would stop",
            ),
            (ReplaceRefusal::ChangeUnderWay, "wait"),
            (
                ReplaceRefusal::RulesNeeded(margay_types::Rules::FLOOR),
                "version 13",
            ),
            (ReplaceRefusal::TooManyMembers, "no further"),
        ] {
            let failure = place.refused(refusal);
            assert!(failure.to_string().contains("node 2 (n2:7400)"));
            assert_eq!(failure.exit(), margay_engine::codes::Exit::Refused);
            assert!(failure.to_string().contains(words), "{failure}");
        }
    }

    #[test]
    fn the_progress_says_what_is_missing() {
        let under_way = |step| Replacement::UnderWay {
            old: ReplicaNumber::new(3),
            new: ReplicaNumber::new(4),
            step,
            match_index: margay_types::Index::new(5),
            commit: margay_types::Index::new(9),
        };
        let filling = format_progress(under_way(ReplaceStep::Filling));
        assert_eq!(filling, "replica 4   has 5 of 9 entries");
        assert!(format_progress(under_way(ReplaceStep::Creating)).contains("its node runs"));
    }
}
