//! An operator gives up a group of which no replica is left. It starts again on one node, empty and in a new history,
//! so that the other groups of its keyspace go on. Group 0 then gives it its other replicas.

use crate::limits::NOT_READY_RETRY_MS;
use crate::shard::links::message::{SiblingMessage, Word};
use crate::shard::links::seams::Seams;
use crate::shard::membership::identity::NewReplica;
use crate::shard::requests::requester::Requester;
use crate::shard::shard::Shard;
use margay_machine::Settings;
use margay_types::{GroupId, History, Index, Rules};
use margay_wire::admin::placement::PlacementsRead;
use margay_wire::admin::system::{BirthSettings, Creations};
use margay_wire::admin::{GroupsCountOn, RecoveryAnswer, RecoveryRestart, ReplicaRecovered};
use margay_wire::refusal::Refusal;

impl<S: Seams> Shard<S> {
    /// Shard 0 has the new replica created. Who asks looks until it leads.
    pub(crate) fn restart_empty(
        &mut self,
        RecoveryRestart(run, id): RecoveryRestart,
    ) -> Result<RecoveryAnswer, Refusal> {
        if let Some(greater) = self.greater_ballot(run)? {
            return Ok(RecoveryAnswer::Outvoted(greater));
        }
        if self.rules() < Rules::MEMBERS {
            let needed = ReplicaRecovered::RulesNeeded(Rules::MEMBERS);
            return Ok(RecoveryAnswer::Step(needed));
        }
        let creations = self
            .ask_system(&Creations { above: Index::ZERO })?
            .creations;
        let creation = creations.into_iter().find(|creation| creation.group == id);
        let creation = creation.ok_or(Refusal::UnknownGroup)?;
        let Some(history) = self.reported_history(id)?.and(run.ballot, Index::ZERO) else {
            return Ok(RecoveryAnswer::HistoryFull);
        };
        let stamp = self.membership.inventory.stamp_of(id);
        if self.membership.inventory.census.is_none() {
            let retry_after_ms = NOT_READY_RETRY_MS;
            return Err(Refusal::NotReady { retry_after_ms });
        }
        let own = (self.context.node, self.facts.incarnation);
        let recoveries = u32::try_from(history.recoveries().len()).unwrap_or(u32::MAX);
        let mut new_replica = NewReplica::of_restart(&creation, own, history);
        new_replica.stamp(stamp);
        let keyspace = creation.keyspace;
        let settings = self.ask_system(&BirthSettings { keyspace })?;
        // Its indexes begin again, and its serial numbers must not. A recovery may not have been reported.
        let first = settings.as_deref().and_then(Settings::decode);
        let first = first.filter(|_| self.rules() >= Rules::READERS);
        let later =
            first.map(|it| it.encode_in_era(it.era().saturating_add(recoveries.saturating_mul(2))));
        new_replica.put_in_force(&later.or(settings));
        match self.home_of(id) {
            home if home == self.facts.shard => self.create_empty(new_replica),
            home => {
                let word = Word::CreateEmpty(Box::new(new_replica));
                self.context.send_sibling(home, SiblingMessage(word));
            }
        }
        Ok(RecoveryAnswer::Step(ReplicaRecovered::Done))
    }

    /// The last history of a group that group 0 knows.
    fn reported_history(&mut self, id: GroupId) -> Result<History, Refusal> {
        let mut placements = self.ask_system(&PlacementsRead::of(vec![id]))?.placements;
        let placement = placements.pop().ok_or(Refusal::UnknownGroup)?;
        Ok(placement.actual.revision.history)
    }

    /// Creates the first replica of a new history, unless this node has one of the group.
    pub(crate) fn create_empty(&mut self, new_replica: NewReplica) {
        let id = new_replica.group;
        let pending = &self.membership.pending;
        let is_here = self.groups.contains_key(&id) || self.is_damaged(id);
        if is_here || pending.has(id) || pending.is_interrupted(id) {
            return;
        }
        if self.context.format.demand(Rules::MEMBERS) && self.make_space_for(&new_replica) {
            match self.log_replica(&new_replica) {
                Ok(sequence) => self.membership.pending.on_invited(sequence, new_replica),
                Err(error) => self.fail(error.into()),
            }
        }
    }

    /// Group 0 was recovered. Numbers that it may have given to groups before are not given again.
    pub(crate) fn on_count_on(
        &mut self,
        to: Requester,
        asked: GroupsCountOn,
    ) -> Result<(), Refusal> {
        self.demand_system_leader()?;
        if asked.0 != self.membership.cluster() || self.rules() < Rules::MEMBERS {
            return Err(Refusal::BadRequest);
        }
        self.propose_to_system(Some(to), &asked)
    }
}
