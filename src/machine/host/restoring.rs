//! A group that goes on from a backup. It is *closed* until one entry opens it.
//!
//! ```text
//!   era of the backup  <  closed: timers fire, nobody is served  <  open
//!                                                                └─ settings with this era: all sessions end
//! ```
//!
//! The era says which it is, so checkpoints need nothing new. Whatever happens after the backup gets serial numbers
//! above those that the first group may have given.

use crate::entries::input::Input;
use crate::entries::payload::Open;
use crate::entries::payload::SESSION_TIMEOUT_MS_MAX;
use crate::entries::serials::{era_of, serial_base};
use crate::entries::settings::Settings;
use crate::host::host::Host;
use crate::host::host_error::HostError;
use crate::host::registry::{Registry, WantedSettings};
use crate::interface::operations::Operations;
use crate::results::answers::Answers;
use alloc::boxed::Box;
use alloc::vec::Vec;
use margay_types::{ClientId, Index, LogTime, Rules, Term};

impl Host {
    /// The eras of a closed group. A forced recovery takes one, and must not open it.
    pub const CLOSED_ERAS: u32 = 4;

    /// The host of a machine that was made outside of any log, as from another system's data. Freeze it to get a state
    /// that can be restored. It has one session, so the machine hears `on_session` at the entry that opens the group.
    ///
    /// # Errors
    /// If the options are not those of the machine.
    pub fn of_machine<M: Operations>(
        name: &'static str,
        options: &[u8],
        machine: M,
    ) -> Result<Self, HostError> {
        let registry = Registry::new().machine::<M>(name);
        let settings = registry.first_settings(name, options, (Rules::NEWEST, M::VERSION))?;
        let settings = settings
            .as_deref()
            .and_then(Settings::decode)
            .ok_or(HostError::Options)?;
        let mut host = Self::with_settings(&registry, name, &settings)?;
        let open = Open::new(ClientId::new([1; 16]), 1, SESSION_TIMEOUT_MS_MAX);
        host.apply(
            Index::new(1),
            LogTime::ZERO,
            Term::new(1),
            Input::Open(&open),
            &mut Answers::new(),
        )
        .map_err(|stopped| HostError::Panicked {
            message: stopped.message,
        })?;
        host.machine = Some(Box::new(machine));
        Ok(host)
    }

    /// The group was restored, and opens in this era. Each of its hosts is told so before it applies anything.
    pub fn close_until(&mut self, era: u32) {
        let closed = era.saturating_sub(Self::CLOSED_ERAS);
        self.serial_base = self.serial_base.max(serial_base(closed.into()));
        self.opens_at = serial_base(era.into());
    }

    /// Does the group wait for the entry that opens it, as far as this host has applied?
    #[inline]
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.serial_base < self.opens_at
    }

    /// The settings that open a closed group. `None` if the machine does not take its own options.
    #[must_use]
    pub fn opening_settings(&self) -> Option<Vec<u8>> {
        let wanted = WantedSettings {
            rules: self.rules.max(Rules::RESTORING),
            limits: self.limits,
            machine_version: self.version,
        };
        let settings =
            self.machine_type
                .settings(self.guard, wanted, self.version, &self.options)?;
        Some(Settings::decode(&settings)?.encode_in_era(era_of(self.opens_at)))
    }
}
