//! Reports a state machine's gauges (its own metrics), and problems or changes in the machine's types.
//!
//! A group stores the *shape* of its machine's types, which describes how they are encoded. A newer binary may have
//! additional commands or enum variants. The group accepts those only after a settings entry has stored the new shape.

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

    /// Describes each command, enum variant or other addition that this binary has, but the group's stored types lack.
    /// The group does not accept commands that use these additions yet.
    #[must_use]
    pub fn additions(&self) -> &[String] {
        self.type_state.additions()
    }

    /// Returns whether the group's stored description of the types is missing or differs from this binary's, and could
    /// be replaced by this binary's.
    #[must_use]
    pub fn has_older_types(&self) -> bool {
        self.rules >= Rules::TRUST && self.type_state.newer_shape(self.version).is_some()
    }

    /// Returns the payload of a settings entry that stores the description of this binary's types, or `None` unless
    /// `has_older_types` is true. Append it only if all replicas have these types.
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
            // Discard the gauges that were set before the panic, because an incomplete sum would be misleading.
            gauges = Gauges::default();
            gauges.add("gauges_panicked", 1.0);
        }
        gauges
    }
}
