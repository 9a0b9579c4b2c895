//! Runs the *passes* of a load on the state machines `map` and `kv`. In a pass, a worker thread visits each of its keys
//! once, without measuring.
//!
//! One pass fills the keys before the load. If the run is *checked* (it verifies the cluster's answers), another pass
//! reads the keys back after the load.

use crate::failure::{Exit, Failure};
use crate::load::keys::{KeyLoad, Phase};
use crate::load::worker::{DRAIN_TIMEOUT, Worker};

impl Worker<'_> {
    /// Gives each key a value, so that the state already has its full size when the load begins. In a checked run on
    /// `kv`, a second pass then reads each key's count of puts, as a baseline for the check.
    pub(crate) fn fill_keys(&mut self) -> Result<(), Failure> {
        self.run_pass(Phase::Fill)?;
        if self.options.is_checked() && self.options.target.is_kv() {
            self.run_pass(Phase::Count)?;
        }
        Ok(())
    }

    /// Reads the keys back after the load, if the run is checked.
    pub(crate) fn verify_keys(&mut self) -> Result<(), Failure> {
        match self.options.is_checked() {
            true => self.run_pass(Phase::Verify),
            false => Ok(()),
        }
    }

    /// Runs the pass of `phase` to its end. Does nothing if the load has no keys. Fails if an operation fails, or if
    /// none completes within `DRAIN_TIMEOUT`.
    fn run_pass(&mut self, phase: Phase) -> Result<(), Failure> {
        let Some(keys) = &mut self.states.keys else {
            return Ok(());
        };
        keys.begin_phase(phase);
        // Returns the numbers of succeeded and of failed operations in this pass.
        let counts = |worker: &Self| worker.states.keys.as_ref().map_or((0, 0), KeyLoad::counts);
        let action = if phase == Phase::Fill {
            "fill"
        } else {
            "read back"
        };
        self.states.free = (0..self.states.clients.len()).collect();
        self.is_issuing = true;
        self.issue_due(self.driver.now_ns())?;
        while self.states.outstanding() > 0 {
            let before = counts(self);
            if !self.turn_until(DRAIN_TIMEOUT, |worker| counts(worker) != before)? {
                let failure = Failure::new(Exit::NotReached, format!("cannot {action} the keys"));
                return Err(failure.with("reason", self.unanswered_reason()));
            }
            if let (done, 1..) = counts(self) {
                return Err(
                    Failure::new(Exit::Refused, format!("cannot {action} the keys"))
                        .with("failed after", format!("{done} keys"))
                        .remedy("if the machine is full, lower --keys or --size"),
                );
            }
        }
        self.is_issuing = false;
        self.states
            .keys
            .iter_mut()
            .for_each(|keys| keys.begin_phase(Phase::Load));
        Ok(())
    }
}
