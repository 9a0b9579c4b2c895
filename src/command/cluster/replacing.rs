//! Replaces the replica of a group on a node, and waits until the new one votes.
//!
//! The group does the work by itself. So whoever waits here may give up at any time, and wait again later.

use super::operator_failure::{Named, operator_failure};
use crate::codes::{Code, Failure};
use crate::command::terminal::{Console, Globals};
use margay_client::operator::{Deadline, OperatorError, ask_cluster};
use margay_types::{GroupId, NodeId, ReplicaNumber, Rules};
use margay_wire::admin::{
    Intent, Keyspace, MapRequest, ReplaceRefusal, ReplaceStep, Replacement, ReplicaReplace,
};
use margay_wire::refusal::Refusal;
use std::time::Duration;

/// The pause between two looks at the progress.
const LOOK: Duration = Duration::from_millis(200);

/// A group, and the node whose replica is replaced.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReplicaPlace {
    pub(crate) group: GroupId,
    pub(crate) node: NodeId,
}

impl ReplicaPlace {
    /// What would be done, or how far it is. Changes nothing.
    ///
    /// # Errors
    /// Why the replica cannot be replaced, or why nobody says.
    pub(crate) fn plan(
        &self,
        globals: &Globals,
        replica: Option<ReplicaNumber>,
    ) -> Result<Replacement, Failure> {
        self.ask(globals, globals.timeout(), (replica, Intent::Plan))
    }

    /// Replaces a replica, and waits until the new one votes. Returns its number.
    ///
    /// # Errors
    /// Why it cannot be replaced, or how far it is when `whole` is over.
    pub(crate) fn replace(
        &self,
        (console, globals): (&Console, &Globals),
        old: ReplicaNumber,
        whole: Deadline,
    ) -> Result<ReplicaNumber, Failure> {
        let mut told = String::new();
        loop {
            let left = whole.left().unwrap_or_default();
            let look = globals.timeout().min(left.max(LOOK));
            let seen = self.ask(globals, look, (Some(old), Intent::Begin))?;
            if let Replacement::Done { replica } = seen {
                return Ok(replica);
            }
            let now = format!("group {}   {}", self.group, progress(seen));
            if now != told {
                console.note(&now);
                told = now;
            }
            if !whole.pause(LOOK) {
                return Err(Failure::new(Code::OutcomeUnknown)
                    .with("so far", told)
                    .remedy(
                        "the group continues by itself: `margay group show` tells how far it is",
                    ));
            }
        }
    }

    fn ask(
        &self,
        globals: &Globals,
        timeout: Duration,
        (replica, intent): (Option<ReplicaNumber>, Intent),
    ) -> Result<Replacement, Failure> {
        let Self { group, node } = *self;
        let asked = ReplicaReplace {
            group,
            node,
            replica,
            intent,
        };
        let answer = ask_cluster(&globals.addresses(), &asked, Deadline::after(timeout));
        let refusal = answer.as_ref().err().and_then(OperatorError::refusal);
        if refusal == Some(&Refusal::BadRequest) {
            // An older server does not know the request.
            return Err(self.refused(ReplaceRefusal::RulesNeeded(Rules::HEALING)));
        }
        match answer.map_err(|error| self.unanswered(globals, error))? {
            Replacement::Refused(refusal) => Err(self.refused(refusal)),
            seen @ (Replacement::Possible { .. }
            | Replacement::UnderWay { .. }
            | Replacement::Done { .. }) => Ok(seen),
        }
    }

    /// Only the leader of the group can answer. If there is none, the map may tell why.
    fn unanswered(&self, globals: &Globals, error: OperatorError) -> Failure {
        let map = ask_cluster(&globals.addresses(), &MapRequest, Deadline::after(LOOK * 5));
        let group = self.group;
        let Ok(map) = map else {
            return operator_failure(error, Named::WithEndpoints);
        };
        let refused = Failure::new(Code::Refused).with("group", group);
        if !map.groups.iter().any(|known| known.group == group) {
            return refused
                .with("reason", "the cluster has no such group")
                .remedy("margay group list   shows all groups");
        }
        let is_leaderless = matches!(
            error,
            OperatorError::TimedOut { .. } | OperatorError::Refused { .. }
        );
        if !is_leaderless {
            return operator_failure(error, Named::WithEndpoints);
        }
        let failure = refused.with("reason", "it has no leader that answers");
        let failure = failure.remedy(format!(
            "margay recover plan {group}   shows what can be done about the group"
        ));
        let mut keyspaces = map.keyspaces.iter();
        match keyspaces.find(|keyspace| keyspace.groups.contains(&group)) {
            Some(Keyspace { name, .. }) => failure.remedy(format!(
                "if all its data is lost for good: margay keyspace delete {name}"
            )),
            None => failure,
        }
    }

    fn refused(&self, refusal: ReplaceRefusal) -> Failure {
        let Self { group, node, .. } = self;
        let failure = Failure::new(Code::Refused)
            .with("group", group)
            .with("node", node);
        match refusal {
            ReplaceRefusal::NoReplica => failure
                .with("reason", "the node has no such replica of this group")
                .remedy(format!("margay group show {group}   lists the replicas and their nodes")),
            ReplaceRefusal::QuorumLost { others, needed } => failure
                .with(
                    "reason",
                    format!(
                        "{others} of the other voters answer and are up to date; the group needs {needed}, and \
                         would stop"
                    ),
                )
                .remedy("bring the other nodes back first: margay health"),
            ReplaceRefusal::ChangeUnderWay => failure
                .with("reason", "another replica of this group is being replaced")
                .remedy(format!("wait until that is done: margay group show {group}")),
            ReplaceRefusal::RulesNeeded(rules) => failure
                .with("reason", format!("this needs the rules of version {rules}"))
                .remedy("put them in force: margay upgrade finalize"),
            ReplaceRefusal::TooManyMembers => {
                failure.with("reason", "the group can have no further replicas")
            }
        }
    }
}

/// How far it is, on one line.
fn progress(seen: Replacement) -> String {
    match seen {
        Replacement::UnderWay {
            new,
            step,
            match_index,
            commit,
            ..
        } => {
            let how = match step {
                ReplaceStep::Birth => {
                    "waiting until its node runs, and the other voters answer".to_owned()
                }
                ReplaceStep::Filling => format!("has {match_index} of {commit} entries"),
                ReplaceStep::Voters => "has the log, and is about to vote".to_owned(),
            };
            format!("replica {new}   {how}")
        }
        Replacement::Possible { new, .. } => format!("replica {new}   about to be added"),
        Replacement::Done { replica } => format!("replica {replica}   votes"),
        Replacement::Refused(_) => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLACE: ReplicaPlace = ReplicaPlace {
        group: GroupId::new(7),
        node: NodeId::new(3),
    };

    #[test]
    fn each_refusal_has_a_reason_and_most_have_a_remedy() {
        let (others, needed) = (1, 2);
        for (refusal, words) in [
            (ReplaceRefusal::NoReplica, "margay group show 7"),
            (ReplaceRefusal::QuorumLost { others, needed }, "needs 2"),
            (ReplaceRefusal::ChangeUnderWay, "wait"),
            (ReplaceRefusal::RulesNeeded(Rules::HEALING), "version 4"),
            (ReplaceRefusal::TooManyMembers, "no further"),
        ] {
            let failure = PLACE.refused(refusal);
            assert_eq!(failure.exit(), crate::codes::Exit::Refused);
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
        let filling = progress(under_way(ReplaceStep::Filling));
        assert_eq!(filling, "replica 4   has 5 of 9 entries");
        assert!(progress(under_way(ReplaceStep::Birth)).contains("its node runs"));
    }
}
