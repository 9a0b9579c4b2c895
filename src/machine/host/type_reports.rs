//! What a host tells of its machine's types and gauges.

use crate::entries::settings::Settings;
use crate::host::host::Host;
use crate::interface::gauges::Gauges;
use crate::types::flaw::Flaw;
use alloc::string::String;
use alloc::vec::Vec;
use margay_types::{LogTime, Rules};

impl Host {
    /// What the encoding cannot carry of the machine's types. The group runs all the same.
    #[must_use]
    pub fn flaws(&self) -> &[Flaw] {
        self.type_state.own().map_or(&[], |it| it.flaws())
    }

    /// What the types of this binary have beyond those that the group remembers, in words. It is not admitted yet.
    #[must_use]
    pub fn additions(&self) -> &[String] {
        self.type_state.additions()
    }

    /// Whether the group could remember the types of this binary, and does not.
    #[must_use]
    pub fn has_older_types(&self) -> bool {
        self.rules >= Rules::TRUST && self.type_state.newer_shape(self.version).is_some()
    }

    /// The settings in force with the types of this binary, as an entry says it. All replicas must offer them.
    #[must_use]
    pub fn settings_with_own_types(&self) -> Option<Vec<u8>> {
        let shape = self
            .type_state
            .newer_shape(self.version)
            .filter(|_| self.has_older_types())?;
        Some(Settings::decode(&self.settings())?.encode_with_shape(Some(shape)))
    }

    /// The gauges of the machine. `now` may be later than the last entry. A panic leaves only
    /// `gauges_panicked`.
    #[must_use]
    pub fn gauges(&self, now: LogTime) -> Gauges {
        let mut gauges = Gauges::at(now.max(self.log_time));
        if let Some(machine) = &self.machine
            && (self.guard)(&mut || machine.gauges(&mut gauges)).is_err()
        {
            // A sum that lacks a part would mislead.
            gauges = Gauges::default();
            gauges.add("gauges_panicked", 1.0);
        }
        gauges
    }
}
