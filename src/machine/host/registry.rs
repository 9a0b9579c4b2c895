//! The machines of a binary, by name.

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

const NOT_OPTIONS: &str = "the machine does not accept these options";

/// The wanted settings.
#[derive(Clone, Copy)]
pub(crate) struct WantedSettings {
    pub(crate) rules: Rules,
    pub(crate) limits: Limits,
    pub(crate) machine_version: u32,
}

/// Yes, or why not.
type AlterVerdict = Result<(), &'static str>;

type InspectFn = fn(Guard) -> Types;

/// Group 0 takes no larger settings for a new keyspace. Its groups then get their shape by an entry.
const FIRST_SETTINGS_BYTES_MAX: usize = 64 << 10;

/// The facts about a type of machine. All hosts of the type share one of these.
pub(crate) struct MachineType {
    pub(crate) name: Option<&'static str>,
    pub(crate) version: u32,
    version_oldest: u32,
    versions_without_commands: &'static [u32],
    pub(crate) event_wait_ms_max: u32,
    pub(crate) takes_loose_commands: bool,
    pub(crate) commands_for_readers: &'static [u16],
    /// Of a version's options.
    pub(crate) new: fn(u32, &[u8]) -> MachineResult,
    /// Reads a version's residual.
    pub(crate) thaw: fn(u32, &mut Stream) -> Result<Thawed, DecodeError>,
    /// Of a version's options and residual.
    pub(crate) restore: fn(u32, &[u8], Thawed) -> MachineResult,
    /// The same, with nothing to show for it.
    pub(crate) try_state: fn(u32, &mut Stream) -> Result<(), DecodeError>,
    /// A version's options as the newest one writes them, defaults included, if it can.
    pub(crate) full_options: fn(u32, &[u8]) -> Option<Vec<u8>>,
    /// May a version's options change from the first bytes to the second?
    pub(crate) may_alter: fn(u32, &[u8], &[u8]) -> AlterVerdict,
    pub(crate) check: fn(OperationId, &[u8]) -> Result<usize, Unfit>,
    pub(crate) output_bytes_max: fn(OperationId) -> Option<usize>,
    pub(crate) since: fn(OperationId) -> u32,
    pub(crate) grows_state: fn(OperationId) -> bool,
    pub(crate) has_kept_commands: bool,
    pub(crate) keeps: fn(OperationId) -> bool,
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
            full_options: |version, bytes| {
                let mut whole = Vec::new();
                let options = options::<M>(version, bytes).ok()?;
                M::write_options(&options, &mut whole).then_some(whole)
            },
            may_alter: |version, old, new| {
                let read = |bytes| options::<M>(version, bytes).map_err(|_| NOT_OPTIONS);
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

    /// A type that this binary does not have.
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
            full_options: |_, _| None,
            may_alter: |_, _, _| Err(NOT_OPTIONS),
            check: |_, _| Err(Unfit::Unknown),
            output_bytes_max: |_| None,
            since: |_| 1,
            grows_state: |_| true,
            has_kept_commands: false,
            keeps: |_| false,
            outputs: Vec::new,
        }
    }

    /// The settings by which a group goes on, written down whole: all outputs as this binary declares them, and the
    /// options that version `from` wrote. `None` when they are no such options.
    pub(crate) fn settings(
        &self,
        guard: Guard,
        wanted: WantedSettings,
        from: u32,
        options: &[u8],
    ) -> Option<Vec<u8>> {
        let mut made = None;
        let work = &mut || {
            let outputs = self.outputs_of(wanted.machine_version);
            // The machine itself has the last word on its options, as they are and as they will be.
            let takes = |version, bytes: &[u8]| (self.new)(version, bytes).is_ok();
            if takes(from, options) {
                let whole = (self.full_options)(from, options);
                let whole = whole.filter(|whole| takes(wanted.machine_version, whole));
                // Options that cannot be written stay as they are. If the new version cannot read them, the entry would
                // stop every replica.
                if whole.is_some() || takes(wanted.machine_version, options) {
                    made = Some((outputs, whole));
                }
            }
        };
        guard(work).ok()?;
        let (outputs, whole) = made?;
        let settings = Settings {
            rules: wanted.rules,
            limits: wanted.limits,
            machine_version: wanted.machine_version,
            outputs: &outputs,
            options: whole.as_deref().unwrap_or(options),
        };
        Some(settings.encode())
    }

    /// Does the machine have default options that must be stored?
    fn has_defaults(&self, guard: Guard) -> bool {
        let mut defaults = None;
        let work = &mut || defaults = (self.full_options)(self.version, &[]);
        guard(work).is_ok() && defaults.is_some_and(|defaults| !defaults.is_empty())
    }

    /// The largest output of each command, by id, as this binary declares them.
    pub(crate) fn declared_outputs(&self) -> Vec<OutputLimit> {
        let declared = (self.outputs)().into_iter();
        let mut declared: Vec<OutputLimit> = declared
            .map(|(operation, bytes_max)| OutputLimit::new(operation, bytes_max))
            .collect();
        declared.sort_unstable_by_key(OutputLimit::operation);
        declared
    }

    /// The same for the commands that this version has.
    fn outputs_of(&self, version: u32) -> Vec<OutputLimit> {
        let mut outputs = self.declared_outputs();
        outputs.retain(|output| (self.since)(output.operation()) <= version);
        outputs
    }

    /// Can new groups begin with this version? With an older one only if the machine says which of its commands came
    /// with each later version: the settings of a group list its commands.
    fn can_begin_with(&self, version: u32) -> bool {
        let outputs = self.declared_outputs();
        let came_with = |output: &OutputLimit| (self.since)(output.operation());
        (version + 1..=self.version).all(|later| {
            self.versions_without_commands.contains(&later)
                || outputs.iter().any(|it| came_with(it) == later)
        })
    }

    /// Does this binary do what that version does?
    pub(crate) fn supports_version(&self, version: u32) -> bool {
        (self.version_oldest..=self.version).contains(&version)
    }
}

/// No machine of this binary has the name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this binary has no machine called {name}")]
pub struct UnknownMachine {
    /// The name asked for.
    pub name: String,
}

/// The machines that a binary knows. A group names one when it is created.
#[derive(Clone)]
pub struct Registry {
    machines: Vec<(&'static str, &'static MachineType)>,
    /// The names that another machine may take.
    replaceable: Vec<&'static str>,
    /// The machines that are to be inspected, and how.
    uninspected: Vec<(&'static str, InspectFn)>,
    inspected: Vec<(&'static str, Arc<Types>)>,
    pub(crate) guard: Guard,
    limits: Limits,
}

impl Default for Registry {
    fn default() -> Self {
        Self::new()
    }
}

impl Registry {
    /// No machines. Panics are caught if this crate has its feature `std`.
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

    /// Sets the limits of groups that are created from now on. Each group stores its own.
    ///
    /// # Panics
    /// If the limits are not valid.
    #[must_use]
    pub fn with_limits(mut self, limits: Limits) -> Self {
        assert!(limits.is_legal(), "no group can live with {limits:?}");
        self.limits = limits;
        self
    }

    /// Calls machines through `guard` instead.
    #[must_use]
    pub fn with_guard(mut self, guard: Guard) -> Self {
        self.guard = guard;
        self
    }

    /// Adds a machine.
    ///
    /// # Panics
    /// If the name is already taken.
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

    /// Adds a machine whose types [`Self::inspect`] checks.
    ///
    /// # Panics
    /// If the name is already taken.
    #[must_use]
    pub fn machine_to_inspect<M: Operations>(mut self, name: &'static str) -> Self {
        self.uninspected.push((name, Types::of::<M>));
        self.machine::<M>(name)
    }

    /// Inspects those machines, which runs some of their code. Their groups then remember the shape of their types.
    #[must_use]
    pub fn inspect(mut self) -> Self {
        let all = self
            .uninspected
            .drain(..)
            .map(|(name, inspect)| (name, Arc::new(inspect(self.guard))));
        self.inspected.extend(all);
        self
    }

    /// The types of a machine, if it was inspected.
    #[must_use]
    pub fn types(&self, name: &str) -> Option<&Arc<Types>> {
        self.inspected
            .iter()
            .find(|it| it.0 == name)
            .map(|it| &it.1)
    }

    /// The flaws that a raise from this version would bring to more data: all but those of operations that exist. A
    /// machine cannot drop these.
    pub fn flaws_after(&self, name: &str, version: u32) -> impl Iterator<Item = &Flaw> {
        let since = self.lookup(name).map(|it| it.since).ok();
        let is_new = move |id| since.is_some_and(|since| since(OperationId::new(id)) > version);
        let flaws = self.types(name).into_iter().flat_map(|it| it.flaws());
        flaws.filter(move |flaw| match flaw.role() {
            Some(Role::Command(id) | Role::Output(id)) => is_new(id),
            // The raise ends the writing of older states.
            Some(Role::State) => !matches!(flaw.cause, FlawCause::OldState { .. }),
            Some(Role::Options) => true,
            Some(Role::Query(_) | Role::Answer(_) | Role::Event) | None => false,
        })
    }

    /// Adds a machine, unless another one has the name or gets it later. A library adds new machines in this way,
    /// because its users may have their own by that name.
    #[must_use]
    pub fn machine_by_default<M: Operations>(mut self, name: &'static str) -> Self {
        if self.lookup(name).is_err() {
            self = self.machine::<M>(name);
            self.replaceable.push(name);
        }
        self
    }

    /// The names, in the order in which they were added.
    pub fn names(&self) -> impl Iterator<Item = &'static str> {
        self.machines.iter().map(|(name, _)| *name)
    }

    /// The version of a machine that this binary has.
    ///
    /// # Errors
    /// It has no such machine.
    pub fn version(&self, name: &str) -> Result<u32, UnknownMachine> {
        self.lookup(name).map(|machine| machine.version)
    }

    /// The oldest and the newest version of a machine that this binary does as they were.
    ///
    /// # Errors
    /// It has no such machine.
    pub fn versions(&self, name: &str) -> Result<(u32, u32), UnknownMachine> {
        let machine = self.lookup(name)?;
        Ok((machine.version_oldest, machine.version))
    }

    /// The settings that a new group of a machine is born with, under these rules and with this version of it: all
    /// defaults are written down. `None` when the options are not the machine's, or when none are given and an older
    /// version could not read the defaults.
    ///
    /// # Errors
    /// There is no such machine.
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
            let written = Settings::decode(bytes).map_or(0, |settings| settings.options.len());
            written > 0 || !machine.has_defaults(self.guard)
        });
        // This binary does not know the types that an older version had.
        let types = self.types(name).filter(|it| {
            rules >= Rules::TRUST && machine_version == machine.version && it.can_be_remembered()
        });
        let shaped = types.zip(settings.as_deref().and_then(Settings::decode));
        let shaped =
            shaped.map(|(types, settings)| settings.encode_with_shape(Some(types.shape())));
        Ok(shaped
            .filter(|it| it.len() <= FIRST_SETTINGS_BYTES_MAX)
            .or(settings))
    }

    /// Can new groups begin with this version of a machine? An older one is in force while nodes are upgraded.
    #[must_use]
    pub fn can_begin_with(&self, name: &str, version: u32) -> bool {
        let machine = self.lookup(name);
        machine.is_ok_and(|machine| machine.can_begin_with(version))
    }

    /// Has this version of a machine a command that keeps its entry?
    #[must_use]
    pub fn keeps(&self, name: &str, version: u32) -> bool {
        self.lookup(name).is_ok_and(|machine| {
            let mut commands = (machine.outputs)().into_iter();
            commands.any(|(id, _)| (machine.keeps)(id) && (machine.since)(id) <= version)
        })
    }

    /// Could a group be created with these options? Asked before one is.
    ///
    /// # Errors
    /// There is no such machine (`Err`), or the options are not its own (`Ok(false)`).
    pub fn takes_options(&self, name: &str, bytes: &[u8]) -> Result<bool, UnknownMachine> {
        let machine = self.lookup(name)?;
        let mut taken = false;
        let outcome = (self.guard)(&mut || taken = (machine.new)(machine.version, bytes).is_ok());
        Ok(outcome.is_ok() && taken)
    }

    /// The default options of the newest version. Empty if they cannot be written.
    #[must_use]
    pub fn default_options(&self, name: &str) -> Vec<u8> {
        let settings = self
            .version(name)
            .and_then(|it| self.first_settings(name, &[], (Rules::NEWEST, it)));
        let settings = settings.ok().flatten().unwrap_or_default();
        Settings::decode(&settings).map_or_else(Vec::new, |it| it.options.to_vec())
    }

    /// Whether this binary has a version of a machine, and cannot read options that it has written.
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

    /// Why a group of this version could not change its options so. `None` if it could, or only another binary knows.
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
