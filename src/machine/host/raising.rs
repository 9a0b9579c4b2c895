//! Changes the *settings* of a Raft group:
//!
//! * its *rules*, which is the name for the cluster version that the group uses;
//! * the version and the options of its state machine;
//! * its limits, the maximum output size of each command, and the *era* (the range of its serial numbers);
//! * the *shape*, which describes how the machine's types are encoded.
//!
//! To *raise* means to upgrade the rules or the machine version. To *alter* means to change only the options.
//!
//! The settings affect the results of entries, so all replicas must change them at the same index. The leader therefore
//! appends a *settings entry*, which each replica applies in `apply_settings`.
//!
//! A version should be raised only when the binaries of all replicas support it. A replica whose binary does not
//! support it stops at the settings entry, and reports the reason. With a suitable binary, it continues from there.

use crate::entries::serials::serial_base;
use crate::entries::settings::{OutputLimit, Settings};
use crate::host::any_machine::AnyMachine;
use crate::host::host::{Entry, Host};
use crate::host::host_error::HostError;
use crate::host::registry::{Registry, WantedSettings};
use crate::host::stopped::{StopReason, Stopped};
use crate::results::answers::Answers;
use crate::results::code::Code;
use alloc::boxed::Box;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use margay_types::mutant::{self, Mutant};
use margay_types::{Index, OperationId, Rules};

impl Host {
    /// Creates the host (the runner of a state machine) for a group that has applied no entries. `settings` are those
    /// with which the group was created.
    ///
    /// # Errors
    /// Returns a [`HostError`] if this binary cannot run the group.
    pub fn with_settings(
        registry: &Registry,
        machine: &str,
        settings: &Settings<'_>,
    ) -> Result<Self, HostError> {
        let machine_type = registry.lookup(machine)?;
        let mut host = Self::for_registered_type(registry, machine)?;
        host.check_settings(settings)?;
        let mut created = None;
        let create = &mut || {
            created = Some((machine_type.new)(
                settings.machine_version,
                settings.options,
            ))
        };
        (registry.guard)(create).map_err(|message| HostError::Panicked { message })?;
        let created = created.expect("a guard calls what it is given");
        host.machine = Some(created.map_err(|_| HostError::Options)?);
        host.adopt_settings(settings);
        Ok(host)
    }

    /// Checks that this binary supports the rules and the machine version in `settings`, and that its types can read
    /// the group's data.
    pub(crate) fn check_settings(&self, settings: &Settings<'_>) -> Result<(), HostError> {
        if settings.rules > Rules::NEWEST {
            return Err(HostError::Rules(settings.rules));
        }
        if !self.machine_type.supports_version(settings.machine_version) {
            return Err(HostError::Version {
                checkpoint: settings.machine_version,
                binary: self.machine_type.version,
            });
        }
        let comparison = settings
            .shape()
            .and_then(|it| self.type_state.compare(settings.machine_version, it));
        match comparison.filter(|it| !it.breaks.is_empty()) {
            Some(comparison) => Err(HostError::of_type_mismatch(&self.name, &comparison.breaks)),
            None => Ok(()),
        }
    }

    /// Stores `settings` in the host, without checking them or converting the machine. A stored shape stays if the
    /// settings have none and the machine version is unchanged.
    pub(crate) fn adopt_settings(&mut self, settings: &Settings<'_>) {
        if settings.shape().is_some() || settings.machine_version != self.version {
            self.type_state
                .set_stored_shape(settings.machine_version, settings.shape());
        }
        self.rules = settings.rules;
        self.limits = settings.limits;
        self.version = settings.machine_version;
        self.options = Arc::from(settings.options);
        self.serial_base = self.serial_base.max(serial_base(settings.era().into()));
        let outputs = settings.outputs_of_commands();
        self.output_limits =
            (outputs != self.machine_type.declared_outputs()).then(|| outputs.into());
    }

    /// Returns the rules (the cluster version) that the group uses.
    #[must_use]
    pub fn rules(&self) -> Rules {
        self.rules
    }

    /// Returns whether the entry at `index` changed the rules or the version of the state machine. `index` must be that
    /// of the last applied entry.
    #[must_use]
    pub fn was_raised_at(&self, index: Index) -> bool {
        self.upgraded_at == index
    }

    /// Returns the payload of a settings entry that upgrades the group to the given rules and version of its state
    /// machine. A value that is already higher is not lowered.
    ///
    /// Returns `None` if nothing would change, if the host has stopped, if this binary does not support the result, or
    /// if the machine does not accept its options.
    #[must_use]
    pub fn raised_settings(&self, rules: Rules, machine_version: u32) -> Option<Vec<u8>> {
        let wanted = WantedSettings {
            rules: rules.max(self.rules),
            limits: self.limits,
            machine_version: machine_version.max(self.version),
        };
        let is_unchanged = (wanted.rules, wanted.machine_version) == (self.rules, self.version);
        let is_supported = wanted.rules <= Rules::NEWEST
            && self.machine_type.supports_version(wanted.machine_version);
        if is_unchanged || !is_supported || self.stopped.is_some() {
            return None;
        }
        self.machine_type
            .settings(self.guard, wanted, self.version, &self.options)
    }

    /// Returns the state machine's current options, in the encoding of the version that the group uses.
    #[must_use]
    pub fn options(&self) -> &[u8] {
        &self.options
    }

    /// Returns the payload of a settings entry that changes only the state machine's options.
    ///
    /// # Errors
    /// Returns the reason if the options cannot be changed to `options`.
    pub fn altered_settings(&self, options: &[u8]) -> Result<Vec<u8>, String> {
        // Empty options mean "use the defaults". They must not be logged, because the defaults can differ between
        // binaries.
        if options.is_empty() {
            return Err("the machine has no options".to_string());
        }
        let mut verdict = Ok(());
        (self.guard)(&mut || {
            verdict = (self.machine_type.may_alter)(self.version, &self.options, options)
        })?;
        verdict?;
        let current = self.settings();
        let current = Settings::decode(&current).expect("they were written just now");
        Ok(Settings { options, ..current }.encode())
    }

    /// Returns the group's current settings, encoded. They omit the era, which the host tracks in `serial_base`.
    pub(crate) fn settings(&self) -> Vec<u8> {
        let declared: Vec<OutputLimit>;
        let outputs = if let Some(outputs) = &self.output_limits {
            &outputs[..]
        } else {
            declared = self.machine_type.declared_outputs();
            &declared
        };
        let settings = Settings {
            rules: self.rules,
            limits: self.limits,
            machine_version: self.version,
            outputs,
            options: &self.options,
        };
        settings.encode_with_shape(self.type_state.shape())
    }

    /// Applies a settings entry. If it changes the machine's version or options, the machine is converted, and keeps
    /// its state.
    ///
    /// A group that was restored from a backup accepts clients only after a settings entry (see `restoring.rs`). That
    /// entry increases `serial_base`, the start of the machine's serial numbers, and ends the sessions from the backup.
    pub(crate) fn apply_settings(
        &mut self,
        entry: Entry,
        settings: &Settings<'_>,
        answers: &mut Answers,
    ) -> Result<Code, Stopped> {
        if let Err(error) = self.check_settings(settings) {
            return Err(self.stop_as_refused(entry, error.to_string()));
        }
        // `is_raised` is only about the machine version. An upgrade of the rules alone needs no conversion.
        let is_raised = settings.machine_version != self.version;
        // Altering the options is supported from cluster version `Rules::TRUST` on. Below that version, different bytes
        // do not count as different options: an upgrade may, for example, only have written out the default values.
        let is_altered = self.rules >= Rules::TRUST && settings.options != &self.options[..];
        if (is_raised || is_altered)
            && let Some(machine) = self.machine.take()
        {
            let (mut old, mut raised) = (Some(machine), None);
            let raise = &mut || {
                let machine: Option<Box<dyn AnyMachine>> = old.take();
                raised = machine.map(|machine| match is_raised {
                    true => machine.raise(settings.machine_version, settings.options),
                    false => machine.alter(settings.machine_version, settings.options),
                });
            };
            if let Err(message) = (self.guard)(raise) {
                return Err(self.stop(entry.index, None, StopReason::Panicked, message));
            }
            match raised {
                Some(Ok(raised)) => self.machine = Some(raised),
                Some(Err(_)) | None => {
                    let message = HostError::Options.to_string();
                    return Err(self.stop_as_refused(entry, message));
                }
            }
        }
        if is_raised || settings.rules != self.rules {
            self.upgraded_at = entry.index;
        }
        let base_before = self.serial_base;
        let options_before = Arc::clone(&self.options);
        self.adopt_settings(settings);
        if is_altered && !is_raised && mutant::is(Mutant::OptionsForgotten) {
            self.options = options_before;
        }
        if self.serial_base > base_before && self.rules >= Rules::RESTORING {
            self.end_all_sessions(entry, answers)?;
        }
        Ok(Code::Output)
    }

    fn stop_as_refused(&mut self, entry: Entry, message: String) -> Stopped {
        self.stop(entry.index, None, StopReason::Refused, message)
    }

    /// Returns the maximum output size of a command according to the group's settings. If they do not list the command,
    /// returns the size that this binary declares.
    pub(crate) fn largest_output(&self, operation: OperationId) -> usize {
        let declared = || (self.machine_type.output_bytes_max)(operation).unwrap_or(0);
        let current = self.output_limits.as_ref().and_then(|outputs| {
            let position = outputs.binary_search_by_key(&operation, OutputLimit::operation);
            position.ok().map(|position| outputs[position].bytes_max())
        });
        current.unwrap_or_else(declared)
    }

    /// Returns whether the command was added in a later version of the machine than the group uses. Other replicas may
    /// not know such a command.
    ///
    /// The result is false unless this binary's machine is newer than the group's. If it is newer, the result is true
    /// if either of these conditions holds:
    ///
    /// * The command's constant `SINCE` is above the group's machine version.
    /// * The group's settings list the output sizes of commands, and this command is missing.
    ///
    /// The list alone is not enough: a group at `Rules::FIRST` has none, and a list that this binary wrote may include
    /// the binary's newest commands.
    pub(crate) fn is_from_later_version(&self, operation: OperationId) -> bool {
        let is_listed = |outputs: &[OutputLimit]| {
            outputs
                .binary_search_by_key(&operation, OutputLimit::operation)
                .is_ok()
        };
        let is_missing = || {
            let outputs = self.output_limits.as_deref();
            outputs.is_some_and(|outputs| !is_listed(outputs))
        };
        self.version < self.machine_type.version
            && (self.version < (self.machine_type.since)(operation) || is_missing())
    }
}
