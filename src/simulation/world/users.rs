//! What the operator and the clients do in a step.

use crate::faults::mistaken::Chart;
use crate::faults::trials::Trial;
use crate::plan::keyspaces::IDLE;
use crate::users::errand::Errand;
use crate::users::herald::HERALD;
use crate::users::keepers::Keeper;
use crate::users::limiting::Limiting;
use crate::users::workload::MachineKind;
use crate::world::world::World;
use margay_machine::Decode;
use margay_types::Rules;

impl World {
    /// Lets the operator act, and offers the keyspaces that it has created to the clients.
    pub(crate) fn drive_operator(&mut self) {
        if let Some((connection, node)) = self.operator.act(self.now_ns, &mut self.network) {
            if let Some(Errand::Reshaping(reshaping)) = self.operator.asked() {
                let step = reshaping.step().clone();
                if self.is_second_fault(&step) {
                    return self.operator.withdraw(self.now_ns, &mut self.network);
                }
                self.prepare_for(&step);
            }
            self.connect(connection, node);
        }
        for made in std::mem::take(&mut self.operator.made) {
            let asked = &made.asked;
            let kind = match asked.machine.as_str() {
                HERALD => MachineKind::Herald,
                "map" => MachineKind::Map,
                name => Keeper::named(name).map_or(MachineKind::Bench, MachineKind::Keeper),
            };
            let text = format!("keyspace {} is {:?}", asked.name, made.groups);
            self.trace.note(self.now_ns, &text);
            if let Ok(chart) = Chart::decode(&asked.options) {
                self.trace.note(self.now_ns, &format!("{chart:?}"));
                let charts = made.groups.iter().map(|group| (*group, chart));
                self.agreement.charts.extend(charts);
            }
            if kind == MachineKind::Map
                && self.trials.has(Trial::Options)
                && self.rulebook.at_first() >= Rules::TRUST
            {
                for group in &made.groups {
                    self.operator.add(
                        self.now_ns,
                        Errand::Limiting(Limiting::draw(&mut self.random, *group)),
                    );
                }
            }
            let offered = made.groups.into_iter().map(|group| (group, kind));
            match asked.name.as_str() {
                IDLE => self.idle.extend(offered),
                _ => self.offered.extend(offered),
            }
        }
    }

    /// How far the clocks of the nodes have jumped in all. Log time may be ahead of virtual time by that much.
    pub(crate) fn jumped_ns(&self) -> u64 {
        self.nodes.iter().map(|node| node.clock_ahead_ns).sum()
    }

    /// Lets each client act, and connects those that dialed.
    pub(crate) fn drive_clients(&mut self) -> Result<(), String> {
        self.history.advance(self.now_ns, self.jumped_ns());
        for (group, _) in self.offered.iter().filter(|it| it.1 == MachineKind::Herald) {
            if let Some(agreed) = self.agreement.groups.get(group) {
                self.history.ears(*group).committed = agreed.commit_index();
            }
        }
        let mut dialed = Vec::new();
        for client in &mut self.clients {
            let more = client.drive(
                self.now_ns,
                &mut self.network,
                &mut self.history,
                &self.offered,
            );
            if more.is_ok() || !self.history.is_void {
                dialed.extend(more?);
            }
        }
        for (connection, node) in dialed {
            self.connect(connection, node);
        }
        Ok(())
    }
}
