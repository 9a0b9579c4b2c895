//! Reports problems or changes in a state machine's types, and the machine's gauges (its own metrics).
//!
//! A Raft group stores the *shape* of its machine's types, which describes how they are encoded. A newer binary may
//! have additional commands or enum variants. The group accepts those only after a settings entry has stored the new
//! shape.

use crate::entries::settings::Settings;
use crate::host::host::Host;
use crate::interface::gauges::Gauges;
use crate::types::flaw::Flaw;
use alloc::string::String;
use alloc::vec::Vec;
use margay_types::{LogTime, Rules};

impl Host {
    /// Returns the flaws of the state machine's types, which are the types that the encoding cannot represent
    /// correctly. The group runs in spite of them.
    #[must_use]
    pub fn flaws(&self) -> &[Flaw] {
        self.type_state.own().map_or(&[], |it| it.flaws())
    }

    /// Returns a description of each command, enum variant or other addition that this binary has, but the group's
    /// stored shape (its description of the types) lacks. The group does not accept commands that use these additions
    /// yet.
    #[must_use]
    pub fn additions(&self) -> &[String] {
        self.type_state.additions()
    }

    /// Returns whether the group's stored shape (its description of the types) should be replaced by this binary's.
    /// That requires that the stored shape is missing or different, and that the group can store the new one.
    #[must_use]
    pub fn has_older_types(&self) -> bool {
        self.rules >= Rules::TRUST && self.type_state.newer_shape(self.version).is_some()
    }

    /// Returns the payload of a settings entry that stores this binary's shape. Returns `None` if `has_older_types` is
    /// false. Append the entry only if the binaries of all replicas have the same types.
    #[must_use]
    pub fn settings_with_own_types(&self) -> Option<Vec<u8>> {
        let shape = self
            .type_state
            .newer_shape(self.version)
            .filter(|_| self.has_older_types())?;
        Some(Settings::decode(&self.settings())?.encode_with_shape(Some(shape)))
    }

    /// Returns the state machine's gauges at the log time `now`, which may be later than the last applied entry. If the
    /// machine panics, the result contains only the gauge `gauges_panicked`.
    #[must_use]
    pub fn gauges(&self, now: LogTime) -> Gauges {
        let mut gauges = Gauges::at(now.max(self.log_time));
        if let Some(machine) = &self.machine
            && (self.guard)(&mut || machine.gauges(&mut gauges)).is_err()
        {
            // Discard the gauges that were set before the panic, because they are incomplete and could mislead.
            gauges = Gauges::default();
            gauges.add("gauges_panicked", 1.0);
        }
        gauges
    }
}
