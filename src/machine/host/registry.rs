//! Maps names to the state machines that are compiled into a binary.
//!
//! A Raft group refers to its machine by name. The registry holds a table of function pointers for each name, through
//! which a machine can be created, restored and validated without knowing its type. Calls into a machine go through a
//! *guard*, a function that can catch panics.
//!
//! The registry also computes the *settings* that a group stores. They include:
//!
//! * the *rules*, which are the cluster version;
//! * the machine's version and options;
//! * the maximum output size of each command;
//! * optionally the *shape*, which describes how the machine's types are encoded.

use crate::encoding::pieces::{DecodeError, Stream};
use crate::entries::limits::Limits;
use crate::entries::settings::{OutputLimit, Settings};
use crate::guard::{self, Guard};
use crate::host::any_machine::{MachineResult, options};

use crate::host::types::Types;

use crate::types::flaw::{Flaw, FlawCause};
use crate::types::shape::Role;
use alloc::sync::Arc;

use crate::interface::operations::{Operations, Thawed, Unfit};
use alloc::boxed::Box;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use margay_types::{OperationId, Rules};

const INVALID_OPTIONS: &str = "the machine does not accept these options";

/// The rules, limits and machine version that new settings should have.
#[derive(Clone, Copy)]
pub(crate) struct WantedSettings {
    pub(crate) rules: Rules,
    pub(crate) limits: Limits,
    pub(crate) machine_version: u32,
}

/// `Ok` if a machine allows a change of its options, and otherwise the reason why it does not.
type AlterVerdict = Result<(), &'static str>;

type InspectFn = fn(Guard) -> Types;

/// The maximum size of the settings of a new group. If the shape would make them larger, it is left out, and the group
/// gets it later through a log entry.
const FIRST_SETTINGS_BYTES_MAX: usize = 64 << 10;

/// The constants and functions of one type of state machine. Most fields mirror the items of the traits `Machine` and
/// `Operations`.
pub(crate) struct MachineType {
    pub(crate) name: Option<&'static str>,
    pub(crate) version: u32,
    version_oldest: u32,
    versions_without_commands: &'static [u32],
    pub(crate) event_wait_ms_max: u32,
    /// Whether the machine accepts commands without a session.
    pub(crate) takes_loose_commands: bool,
    pub(crate) commands_for_readers: &'static [u16],
    /// Creates a machine, given a version and the options in that version's encoding.
    pub(crate) new: fn(u32, &[u8]) -> MachineResult,
    /// Decodes the state that the given version of the machine wrote into a checkpoint.
    pub(crate) thaw: fn(u32, &mut Stream) -> Result<Thawed, DecodeError>,
    /// Creates a machine from a version, its encoded options, and the result of `thaw`.
    pub(crate) restore: fn(u32, &[u8], Thawed) -> MachineResult,
    /// Checks that a state of the given version can be decoded, without keeping the result.
    pub(crate) try_state: fn(u32, &mut Stream) -> Result<(), DecodeError>,
    /// Converts options from the given version's encoding to the newest version's, and fills in all default values.
    /// Returns `None` if the options cannot be decoded or serialised.
    pub(crate) explicit_options: fn(u32, &[u8]) -> Option<Vec<u8>>,
    /// Checks whether the options may change. The arguments are the machine's version, the old encoded options, and the
    /// new ones.
    pub(crate) may_alter: fn(u32, &[u8], &[u8]) -> AlterVerdict,
    /// Checks that a command decodes, and returns the maximum size of its output.
    pub(crate) check: fn(OperationId, &[u8]) -> Result<usize, Unfit>,
    pub(crate) output_bytes_max: fn(OperationId) -> Option<usize>,
    /// Returns the first version of the machine that has a command.
    pub(crate) since: fn(OperationId) -> u32,
    pub(crate) grows_state: fn(OperationId) -> bool,
    pub(crate) has_kept_commands: bool,
    /// Returns whether the machine may retain a command's log entry as part of its state.
    pub(crate) keeps: fn(OperationId) -> bool,
    /// Returns the id and the maximum output size of each command.
    pub(crate) outputs: fn() -> Vec<(OperationId, usize)>,
}

impl MachineType {
    const fn of<M: Operations>() -> Self {
        assert!(
            M::VERSION_OLDEST <= M::VERSION,
            "the oldest version of a machine is not above its newest"
        );
        Self {
            name: M::NAME,
            version: M::VERSION,
            version_oldest: M::VERSION_OLDEST,
            versions_without_commands: M::VERSIONS_WITHOUT_COMMANDS,
            event_wait_ms_max: M::EVENT_WAIT_MS_MAX,
            takes_loose_commands: M::TAKES_LOOSE_COMMANDS,
            commands_for_readers: M::COMMANDS_FOR_READERS,
            new: |version, bytes| Ok(Box::new(M::new(options::<M>(version, bytes)?))),
            thaw: M::thaw_state,
            restore: |version, bytes, residual| {
                let options = options::<M>(version, bytes)?;
                Ok(Box::new(M::restore_thawed(version, options, residual)?))
            },
            try_state: M::try_state,
            explicit_options: |version, bytes| {
                let mut explicit = Vec::new();
                let options = options::<M>(version, bytes).ok()?;
                M::write_options(&options, &mut explicit).then_some(explicit)
            },
            may_alter: |version, old, new| {
                let read = |bytes| options::<M>(version, bytes).map_err(|_| INVALID_OPTIONS);
                M::may_alter(&read(old)?, &read(new)?)
            },
            check: M::check_operation,
            output_bytes_max: M::output_bytes_max,
            since: M::since,
            grows_state: M::grows_state,
            has_kept_commands: M::HAS_KEPT_COMMANDS,
            keeps: M::keeps_operation,
            outputs: M::outputs,
        }
    }

    /// Returns a placeholder for a machine type that this binary does not have.
    pub(crate) const fn absent() -> Self {
        Self {
            name: None,
            version: 0,
            version_oldest: 0,
            versions_without_commands: &[],
            event_wait_ms_max: 0,
            takes_loose_commands: false,
            commands_for_readers: &[],
            new: |_, _| Err(DecodeError),
            thaw: |_, _| Err(DecodeError),
            restore: |_, _, _| Err(DecodeError),
            try_state: |_, _| Err(DecodeError),
            explicit_options: |_, _| None,
            may_alter: |_, _, _| Err(INVALID_OPTIONS),
            check: |_, _| Err(Unfit::Unknown),
            output_bytes_max: |_| None,
            since: |_| 1,
            grows_state: |_| true,
            has_kept_commands: false,
            keeps: |_| false,
            outputs: Vec::new,
        }
    }

    /// Encodes the complete settings for a group that is to use `wanted`. The output sizes are those that this binary
    /// declares. `options` is in the encoding of machine version `options_version`, and is converted if possible.
    /// Returns `None` if the machine does not accept the options.
    pub(crate) fn settings(
        &self,
        guard: Guard,
        wanted: WantedSettings,
        options_version: u32,
        options: &[u8],
    ) -> Option<Vec<u8>> {
        let mut validated = None;
        let work = &mut || {
            let outputs = self.output_limits_of(wanted.machine_version);
            // Validate the options by creating a machine with them, before and after the conversion.
            let accepts = |version, bytes: &[u8]| (self.new)(version, bytes).is_ok();
            if accepts(options_version, options) {
                let explicit = (self.explicit_options)(options_version, options);
                let explicit =
                    explicit.filter(|explicit| accepts(wanted.machine_version, explicit));
                // If the conversion has failed, the settings keep the old bytes. The wanted version must be able to
                // read those, or the settings would stop every replica.
                if explicit.is_some() || accepts(wanted.machine_version, options) {
                    validated = Some((outputs, explicit));
                }
            }
        };
        guard(work).ok()?;
        let (outputs, explicit) = validated?;
        let settings = Settings {
            rules: wanted.rules,
            limits: wanted.limits,
            machine_version: wanted.machine_version,
            outputs: &outputs,
            options: explicit.as_deref().unwrap_or(options),
        };
        Some(settings.encode())
    }

    /// Returns whether the machine's default options have a non-empty encoding, which a group must store.
    fn has_defaults(&self, guard: Guard) -> bool {
        let mut defaults = None;
        let work = &mut || defaults = (self.explicit_options)(self.version, &[]);
        guard(work).is_ok() && defaults.is_some_and(|defaults| !defaults.is_empty())
    }

    /// Returns the maximum output size of each command as this binary declares it, sorted by operation id.
    pub(crate) fn declared_outputs(&self) -> Vec<OutputLimit> {
        let declared = (self.outputs)().into_iter();
        let mut declared: Vec<OutputLimit> = declared
            .map(|(operation, bytes_max)| OutputLimit::new(operation, bytes_max))
            .collect();
        declared.sort_unstable_by_key(OutputLimit::operation);
        declared
    }

    /// Returns the maximum output sizes of the commands that exist in the given version of the machine.
    fn output_limits_of(&self, version: u32) -> Vec<OutputLimit> {
        let mut outputs = self.declared_outputs();
        outputs.retain(|output| (self.since)(output.operation()) <= version);
        outputs
    }

    /// Returns whether this binary can write the settings of a new group with the given version of the machine. Does
    /// not check `supports_version`.
    ///
    /// A group's settings list its commands, so this binary must know which commands were added after `version`. It
    /// does if each later version is either the `SINCE` of some command, or listed in `VERSIONS_WITHOUT_COMMANDS`.
    fn can_begin_with(&self, version: u32) -> bool {
        let outputs = self.declared_outputs();
        let added_in = |output: &OutputLimit| (self.since)(output.operation());
        (version + 1..=self.version).all(|later| {
            self.versions_without_commands.contains(&later)
                || outputs.iter().any(|it| added_in(it) == later)
        })
    }

    /// Returns whether this binary implements the given version of the machine.
    pub(crate) fn supports_version(&self, version: u32) -> bool {
        (self.version_oldest..=self.version).contains(&version)
    }
}

/// The error for a name under which this binary has no state machine.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this binary has no machine called {name}")]
pub struct UnknownMachine {
    /// The name that was looked up.
    pub name: String,
}

/// The state machines of a binary, by name. A group selects its machine by name when it is created.
#[derive(Clone)]
pub struct Registry {
    machines: Vec<(&'static str, &'static MachineType)>,
    /// The names registered by `machine_by_default`. A later registration of the same name replaces such a machine.
    replaceable: Vec<&'static str>,
    /// The machines whose types have yet to be inspected, each with the function that inspects it.
    uninspected: Vec<(&'static str, InspectFn)>,
    inspected: Vec<(&'static str, Arc<Types>)>,
    pub(crate) guard: Guard,
    /// The limits that new groups get.
    limits: Limits,
}

impl Default for Registry {
    fn default() -> Self {
        Self::new()
    }
}

impl Registry {
    /// Creates an empty registry. Panics of state machines are caught if the feature `std` of this crate is enabled.
    #[must_use]
    pub fn new() -> Self {
        #[cfg(feature = "std")]
        let guard: Guard = guard::catch;
        #[cfg(not(feature = "std"))]
        let guard: Guard = guard::call;
        Self {
            machines: Vec::new(),
            replaceable: Vec::new(),
            uninspected: Vec::new(),
            inspected: Vec::new(),
            guard,
            limits: Limits::default(),
        }
    }

    /// Sets the limits of groups that are created from now on. Each group stores its own limits.
    ///
    /// # Panics
    /// Panics if the limits are not valid.
    #[must_use]
    pub fn with_limits(mut self, limits: Limits) -> Self {
        assert!(limits.is_legal(), "no group can live with {limits:?}");
        self.limits = limits;
        self
    }

    /// Registers the state machine `M` under `name`. Replaces a machine that `machine_by_default` has registered under
    /// that name.
    ///
    /// # Panics
    /// Panics if any other machine has that name.
    #[must_use]
    pub fn machine<M: Operations>(mut self, name: &'static str) -> Self {
        if self.replaceable.extract_if(.., |it| *it == name).count() > 0 {
            self.machines.retain(|(known, _)| *known != name);
        }
        assert!(self.lookup(name).is_err(), "two machines are called {name}");
        let machine_type = const { &MachineType::of::<M>() };
        self.machines.push((name, machine_type));
        self
    }

    /// Registers the state machine `M` like `machine`. In addition, a later call of [`Self::inspect`] checks its types.
    ///
    /// # Panics
    /// Panics if the name is taken by a machine that was not registered with `machine_by_default`.
    #[must_use]
    pub fn machine_to_inspect<M: Operations>(mut self, name: &'static str) -> Self {
        self.uninspected.push((name, Types::of::<M>));
        self.machine::<M>(name)
    }

    /// Inspects the types of the machines that were registered with `machine_to_inspect`, which runs some of their
    /// code. From `Rules::TRUST` on, groups of these machines then store a description of how the types are encoded, to
    /// detect incompatible changes.
    #[must_use]
    pub fn inspect(mut self) -> Self {
        let all = self
            .uninspected
            .drain(..)
            .map(|(name, inspect)| (name, Arc::new(inspect(self.guard))));
        self.inspected.extend(all);
        self
    }

    /// Returns the result of inspecting the named machine's types, or `None` if it was not inspected.
    #[must_use]
    pub fn types(&self, name: &str) -> Option<&Arc<Types>> {
        self.inspected
            .iter()
            .find(|it| it.0 == name)
            .map(|it| &it.1)
    }

    /// Returns the flaws that would affect new data if the named machine were upgraded from `version`. A *flaw* is a
    /// type that the encoding cannot represent correctly.
    ///
    /// These are the flaws in the options, in the new state, and in new commands and their outputs. Flaws of commands
    /// that `version` already has are left out, because a machine cannot drop a command. Flaws of queries, answers and
    /// events are left out too.
    pub fn flaws_after(&self, name: &str, version: u32) -> impl Iterator<Item = &Flaw> {
        let since = self.lookup(name).map(|it| it.since).ok();
        let is_new = move |id| since.is_some_and(|since| since(OperationId::new(id)) > version);
        let flaws = self.types(name).into_iter().flat_map(|it| it.flaws());
        flaws.filter(move |flaw| match flaw.role() {
            Some(Role::Command(id) | Role::Output(id)) => is_new(id),
            // After the upgrade, states are no longer written in an older version's format.
            Some(Role::State) => !matches!(flaw.cause, FlawCause::OldState { .. }),
            Some(Role::Options) => true,
            Some(Role::Query(_) | Role::Answer(_) | Role::Event) | None => false,
        })
    }

    /// Registers the state machine `M` as the default for `name`. If another machine is registered under that name with
    /// the method `machine`, earlier or later, that machine takes precedence. This lets a library add a machine whose
    /// name some of its users may already use.
    #[must_use]
    pub fn machine_by_default<M: Operations>(mut self, name: &'static str) -> Self {
        if self.lookup(name).is_err() {
            self = self.machine::<M>(name);
            self.replaceable.push(name);
        }
        self
    }

    /// Returns the names of the machines, in the order of their registration.
    pub fn names(&self) -> impl Iterator<Item = &'static str> {
        self.machines.iter().map(|(name, _)| *name)
    }

    /// Returns the newest version of the named machine that this binary implements.
    ///
    /// # Errors
    /// Fails if this binary has no such machine.
    pub fn version(&self, name: &str) -> Result<u32, UnknownMachine> {
        self.lookup(name).map(|machine| machine.version)
    }

    /// Returns the oldest and the newest version of the named machine that this binary implements.
    ///
    /// # Errors
    /// Fails if this binary has no such machine.
    pub fn versions(&self, name: &str) -> Result<(u32, u32), UnknownMachine> {
        let machine = self.lookup(name)?;
        Ok((machine.version_oldest, machine.version))
    }

    /// Returns the encoded settings for a new group of the named machine, with the given rules (cluster version) and
    /// machine version.
    ///
    /// The settings spell out all options, including those with default values. If `machine_version` could not read
    /// that form, or it cannot be serialised, they contain `options` unchanged.
    ///
    /// Returns `None` if the machine does not accept the options. Also returns `None` if `options` is empty and
    /// `machine_version` cannot read the spelled-out defaults.
    ///
    /// # Errors
    /// Fails if this binary has no such machine.
    pub fn first_settings(
        &self,
        name: &str,
        options: &[u8],
        (rules, machine_version): (Rules, u32),
    ) -> Result<Option<Vec<u8>>, UnknownMachine> {
        let machine = self.lookup(name)?;
        let wanted = WantedSettings {
            rules,
            limits: self.limits,
            machine_version,
        };
        let settings = machine.settings(self.guard, wanted, machine_version, options);
        let settings = settings.filter(|bytes| {
            let options_bytes =
                Settings::decode(bytes).map_or(0, |settings| settings.options.len());
            options_bytes > 0 || !machine.has_defaults(self.guard)
        });
        // Only the newest version gets a shape, because this binary does not know the types of older versions.
        let types = self.types(name).filter(|it| {
            rules >= Rules::TRUST && machine_version == machine.version && it.can_be_remembered()
        });
        let with_shape = types.zip(settings.as_deref().and_then(Settings::decode));
        let with_shape =
            with_shape.map(|(types, settings)| settings.encode_with_shape(Some(types.shape())));
        Ok(with_shape
            .filter(|it| it.len() <= FIRST_SETTINGS_BYTES_MAX)
            .or(settings))
    }

    /// Returns whether new groups can be created with the given version of the named machine. This matters during an
    /// upgrade of the nodes, while the cluster still uses an older version. The caller must check separately that this
    /// binary implements `version`.
    #[must_use]
    pub fn can_begin_with(&self, name: &str, version: u32) -> bool {
        let machine = self.lookup(name);
        machine.is_ok_and(|machine| machine.can_begin_with(version))
    }

    /// Returns whether the given version of the named machine may keep log entries as part of its state, which is the
    /// case if any of its commands allows that.
    #[must_use]
    pub fn keeps(&self, name: &str, version: u32) -> bool {
        self.lookup(name).is_ok_and(|machine| {
            let mut commands = (machine.outputs)().into_iter();
            commands.any(|(id, _)| (machine.keeps)(id) && (machine.since)(id) <= version)
        })
    }

    /// Returns whether the newest version of the named machine accepts the encoded options, so that a group could be
    /// created with them.
    ///
    /// # Errors
    /// Fails if this binary has no such machine. Invalid options result in `Ok(false)`.
    pub fn takes_options(&self, name: &str, bytes: &[u8]) -> Result<bool, UnknownMachine> {
        let machine = self.lookup(name)?;
        let mut is_accepted = false;
        let outcome =
            (self.guard)(&mut || is_accepted = (machine.new)(machine.version, bytes).is_ok());
        Ok(outcome.is_ok() && is_accepted)
    }

    /// Returns the encoded default options of the newest version of the named machine. The result is empty if they
    /// cannot be serialised.
    #[must_use]
    pub fn default_options(&self, name: &str) -> Vec<u8> {
        let settings = self
            .version(name)
            .and_then(|it| self.first_settings(name, &[], (Rules::NEWEST, it)));
        let settings = settings.ok().flatten().unwrap_or_default();
        Settings::decode(&settings).map_or_else(Vec::new, |it| it.options.to_vec())
    }

    /// Returns whether this binary implements the given version of the named machine, but cannot decode `bytes` as the
    /// options of that version.
    #[must_use]
    pub fn refuses_options(&self, name: &str, version: u32, bytes: &[u8]) -> bool {
        let mut is_refused = false;
        if let Some(machine) = self
            .lookup(name)
            .ok()
            .filter(|it| it.supports_version(version))
        {
            let _ = (self.guard)(&mut || is_refused = (machine.new)(version, bytes).is_err());
        }
        is_refused
    }

    /// Returns the machine's objection to changing its encoded options from `old` to `new`. Returns `None` if the
    /// change is allowed, or if this binary cannot decide, for example because it lacks that `version` of the machine.
    #[must_use]
    pub fn against_altering(
        &self,
        name: &str,
        version: u32,
        old: &[u8],
        new: &[u8],
    ) -> Option<&'static str> {
        let (machine, mut verdict) = (
            self.lookup(name)
                .ok()
                .filter(|it| it.supports_version(version))?,
            Ok(()),
        );
        let _ = (self.guard)(&mut || verdict = (machine.may_alter)(version, old, new));
        verdict.err()
    }

    pub(crate) fn lookup(&self, name: &str) -> Result<&'static MachineType, UnknownMachine> {
        let found = self.machines.iter().find(|(known, _)| *known == name);
        found
            .map(|(_, machine)| *machine)
            .ok_or_else(|| UnknownMachine {
                name: name.to_string(),
            })
    }
}
