//! Advances the simulated world from one event to the next. Each step does the following:
//!
//! 1. It moves the virtual time to the next event.
//! 2. It delivers the packets that arrive.
//! 3. It lets the operator and then the clients act.
//! 4. It injects faults and repairs.
//! 5. It runs each node that has work.
//! 6. It opens missing connections between nodes.
//! 7. It advances the adversary that forces a particular sequence of leaders, if that is active.
//!
//! Nothing happens between two events, and simultaneous events are handled in this fixed order. So the same seed always
//! gives the same run.

use crate::node::node::Node;
use crate::users::client::Client;
use crate::world::world::World;

impl World {
    /// Advances the virtual time to the next event, but not beyond `until_ns`, and carries out everything that is due
    /// then.
    ///
    /// # Errors
    /// Returns a description of the first bug that is detected, such as a violation that a checker finds.
    pub fn step(&mut self, until_ns: u64) -> Result<(), String> {
        let next_ns = self.next_event_ns().min(until_ns);
        self.now_ns = self.now_ns.max(next_ns);
        self.deliver()?;
        self.drive_operator();
        self.drive_clients()?;
        self.inject();
        for slot in 0..self.nodes.len() {
            self.turn(slot)?;
        }
        self.dial_peers();
        self.advance_succession();
        Ok(())
    }

    /// Runs the world for `time_ns` of virtual time.
    ///
    /// # Errors
    /// Returns a description of the first bug that is detected, such as a violation that a checker finds.
    pub fn run_for(&mut self, time_ns: u64) -> Result<(), String> {
        let end_ns = self.now_ns + time_ns;
        while self.now_ns < end_ns {
            self.step(end_ns)?;
        }
        Ok(())
    }

    fn next_event_ns(&self) -> u64 {
        let network_ns = self.network.next_event_ns();
        let nodes_ns = self.nodes.iter().filter_map(Node::next_event_ns).min();
        let clients_ns = self.clients.iter().map(Client::next_event_ns).min();
        let faults_ns = self.schedule.next_event_ns();
        let actions_ns = self
            .scheduled
            .first_key_value()
            .map(|((at_ns, _), _)| *at_ns);
        [
            network_ns,
            nodes_ns,
            clients_ns,
            self.operator.next_event_ns(),
            faults_ns,
            actions_ns,
        ]
        .into_iter()
        .flatten()
        .min()
        .unwrap_or(u64::MAX)
    }
}
