//! Lets the operator and the clients act during a step of the simulated world.

use crate::faults::faulty_machine::MistakePlan;
use crate::faults::trials::Trial;
use crate::plan::keyspaces::IDLE;
use crate::users::job::Job;
use crate::users::keepers::Keeper;
use crate::users::limit_job::LimitJob;
use crate::users::publisher::PUBLISHER;
use crate::users::workload::MachineKind;
use crate::world::world::World;
use margay_machine::Decode;

impl World {
    /// Lets the operator act. Then handles each keyspace (a named set of groups) that the operator has newly created:
    ///
    /// * If its options describe a deliberate bug of its machine (a `MistakePlan`), the agreement checker is told.
    /// * With `Trial::Options`, the groups of a `map` may get jobs that change their size limits.
    /// * Its groups are offered to the clients. Those of the keyspace `IDLE` are held back for the final checks.
    pub(crate) fn drive_operator(&mut self) {
        if let Some((connection, node)) = self.operator.act(self.now_ns, &mut self.network) {
            if let Some(Job::ChangeNodes(nodes_job)) = self.operator.current_job() {
                let step = nodes_job.step().clone();
                if self.would_risk_quorum(&step) {
                    return self
                        .operator
                        .drop_current_job(self.now_ns, &mut self.network);
                }
                self.prepare_for(&step);
            }
            self.connect(connection, node);
        }
        for created in std::mem::take(&mut self.operator.created) {
            let request = &created.request;
            let kind = match request.machine.as_str() {
                PUBLISHER => MachineKind::Publisher,
                "map" => MachineKind::Map,
                name => Keeper::from_name(name).map_or(MachineKind::Bench, MachineKind::Keeper),
            };
            let text = format!("keyspace {} is {:?}", request.name, created.groups);
            self.trace.note(self.now_ns, &text);
            if let Ok(mistake_plan) = MistakePlan::decode(&request.options) {
                self.trace.note(self.now_ns, &format!("{mistake_plan:?}"));
                let mistake_plans = created.groups.iter().map(|group| (*group, mistake_plan));
                self.agreement.mistake_plans.extend(mistake_plans);
            }
            if kind == MachineKind::Map && self.trials.has(Trial::Options) {
                for group in &created.groups {
                    self.operator.add(
                        self.now_ns,
                        Job::ChangeLimits(LimitJob::draw(&mut self.random, *group)),
                    );
                }
            }
            let offered = created.groups.into_iter().map(|group| (group, kind));
            match request.name.as_str() {
                IDLE => self.idle.extend(offered),
                _ => self.offered.extend(offered),
            }
        }
    }

    /// Returns the sum of all injected forward jumps of the nodes' clocks. The timestamps in a group's log may be ahead
    /// of virtual time by that much.
    pub(crate) fn jumped_ns(&self) -> u64 {
        self.nodes.iter().map(|node| node.clock_ahead_ns).sum()
    }

    /// Lets each client act, and connects the clients to the nodes that they have dialed. Fails if a client has
    /// received a wrong answer, unless a forced recovery may have undone earlier answers.
    pub(crate) fn drive_clients(&mut self) -> Result<(), String> {
        self.history.advance(self.now_ns, self.jumped_ns());
        for (group, _) in self
            .offered
            .iter()
            .filter(|it| it.1 == MachineKind::Publisher)
        {
            if let Some(observed) = self.agreement.groups.get(group) {
                self.history.deliveries(*group).committed = observed.commit_index();
            }
        }
        let mut dialed = Vec::new();
        for client in &mut self.clients {
            let result = client.drive(
                self.now_ns,
                &mut self.network,
                &mut self.history,
                &self.offered,
            );
            if result.is_ok() || !self.history.may_be_undone {
                dialed.extend(result?);
            }
        }
        for (connection, node) in dialed {
            self.connect(connection, node);
        }
        Ok(())
    }
}
