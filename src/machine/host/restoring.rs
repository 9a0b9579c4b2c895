//! Starts a Raft group from a backup. Such a group is *closed*, and serves no clients, until a *settings entry* (a log
//! entry that changes the group's settings, see `raising.rs`) opens it. That entry also ends all sessions from the
//! backup. Timers fire even while the group is closed.
//!
//! A state machine issues *serial numbers*, for example as fencing tokens. The original group may have issued more of
//! them after the backup was taken, and the restored group must not repeat those. So it continues in a later *era*,
//! which is a higher range of serial numbers. `serial_base` is the start of the current range.
//!
//! The restored group starts in an era slightly below its *opening era*, and the opening entry moves it to the opening
//! era. So the era alone shows whether the group is still closed, and checkpoints need no extra field for that.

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
    /// The gap between the era (range of serial numbers) in which a group starts after a restore from a backup, and the
    /// later era in which it begins to serve clients.
    ///
    /// A gap of one would not be enough. Each forced recovery from a lost quorum also advances the era by one, and must
    /// not open the group. A gap of four allows for three such recoveries.
    pub const CLOSED_ERAS: u32 = 4;

    /// Creates a host for an existing `machine` value, for example one that was built from another system's data. Call
    /// `freeze` on the host to get a checkpoint from which a group can be restored.
    ///
    /// The host has one placeholder session, which ends when the restored group opens to clients. This gives the
    /// machine a call of `on_session` at that moment.
    ///
    /// # Errors
    /// Fails if the machine does not accept the options, or panics.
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

    /// Marks the group as restored from a backup, and as closed to clients until it reaches `era`. Also advances the
    /// current era to at least `era - CLOSED_ERAS`. Call this on every replica of such a group, before it applies an
    /// entry.
    pub fn close_until(&mut self, era: u32) {
        let closed = era.saturating_sub(Self::CLOSED_ERAS);
        self.serial_base = self.serial_base.max(serial_base(closed.into()));
        self.serving_serial_base_min = serial_base(era.into());
    }

    /// Returns whether the group was restored from a backup, and this host has not yet applied the entry that opens it
    /// to clients.
    #[inline]
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.serial_base < self.serving_serial_base_min
    }

    /// Returns the payload of the settings entry that opens a restored group to clients. Returns `None` if the state
    /// machine does not accept its current options.
    #[must_use]
    pub fn opening_settings(&self) -> Option<Vec<u8>> {
        let wanted = WantedSettings {
            rules: self.rules.max(Rules::FLOOR),
            limits: self.limits,
            machine_version: self.version,
        };
        let settings =
            self.machine_type
                .settings(self.guard, wanted, self.version, &self.options)?;
        Some(Settings::decode(&settings)?.encode_in_era(era_of(self.serving_serial_base_min)))
    }
}
