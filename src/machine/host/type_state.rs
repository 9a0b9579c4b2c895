//! Compares the types of this binary's state machine with those that a group has stored, and decides which operations
//! the group accepts.
//!
//! A group stores the *shape* of its machine's types, which describes how they are encoded. A newer binary may have
//! additional commands or enum variants, which other replicas could not decode. While the group's stored shape lacks
//! these additions, commands that use them are refused.
//!
//! A command is checked only before it is appended to the log, and a query before it is answered. A committed entry is
//! applied without these checks.

use crate::host::types::Types;
use crate::types::comparison::Comparison;

use crate::types::shape::Role;
use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;

/// This binary's types, the group's stored shape, and how they differ.
#[derive(Debug, Default)]
pub(crate) struct TypeState {
    /// The types of this binary's machine. `None` if the registry has not inspected them.
    own: Option<Arc<Types>>,
    /// The shape that the group has stored for its current version of the machine. It is `None` if the group was
    /// created or upgraded without a shape. Such a group can store one later, through a settings entry.
    shape: Option<Arc<[u8]>>,
    /// The differences between this binary's types and the stored shape, if there are any.
    difference: Option<Box<Comparison>>,
    /// Whether `admits` can refuse any operation. This is false for most machines.
    needs_checks: bool,
}

impl TypeState {
    pub(crate) fn new(own: Option<Arc<Types>>) -> Self {
        Self {
            needs_checks: own.as_deref().is_some_and(Types::has_risky_gate),
            own,
            ..Self::default()
        }
    }

    pub(crate) fn own(&self) -> Option<&Types> {
        self.own.as_deref()
    }

    pub(crate) fn shape(&self) -> Option<&[u8]> {
        self.shape.as_deref()
    }

    /// Compares this binary's types with a shape that was stored for the given version of the machine. Returns `None`
    /// if the shapes are identical, or if the machine was not inspected.
    pub(crate) fn compare(&self, version: u32, shape: &[u8]) -> Option<Comparison> {
        let own = self.own().filter(|own| own.shape() != shape)?;
        Some(own.compare(version, shape))
    }

    /// Records the group's stored shape, and compares it with this binary's. Equal shapes share one allocation.
    pub(crate) fn set_stored_shape(&mut self, version: u32, shape: Option<&[u8]>) {
        let own = self.own.as_ref().filter(|own| Some(own.shape()) == shape);
        self.shape = own
            .map(|it| Arc::clone(&it.bytes))
            .or_else(|| shape.map(Arc::from));
        self.difference = shape.and_then(|it| self.compare(version, it)).map(Box::new);
        self.needs_checks =
            self.difference.is_some() || self.own().is_some_and(Types::has_risky_gate);
    }

    /// Returns descriptions of the additions in this binary's types that the group does not accept yet.
    pub(crate) fn additions(&self) -> &[String] {
        self.difference.as_ref().map_or(&[], |it| &it.additions)
    }

    /// Returns this binary's shape, if the group should store it in place of its current shape. That requires that the
    /// shapes differ, that the new one is small enough, and that `version` is this binary's newest.
    pub(crate) fn newer_shape(&self, version: u32) -> Option<&[u8]> {
        let own = self
            .own()
            .filter(|it| it.version == version && it.can_be_remembered())?;
        Some(own.shape()).filter(|it| Some(*it) != self.shape())
    }

    /// Returns whether the group accepts the encoded command or query that `role` identifies. Call this before decoding
    /// it. This runs code of the state machine, which may panic.
    #[inline]
    pub(crate) fn admits(&self, role: Role, bytes: &[u8]) -> bool {
        !self.needs_checks
            || self
                .own()
                .is_none_or(|own| self.passes_gate(own, role, bytes))
    }

    /// The slow path of `admits`. Refuses a command that is new or uses a new enum variant. Also runs the operation's
    /// *gate*, which guards against values that are nested too deeply or would not decode correctly.
    #[inline(never)]
    fn passes_gate(&self, own: &Types, role: Role, bytes: &[u8]) -> bool {
        let Some(gate) = own.gates.iter().find(|it| it.role == role) else {
            return true;
        };
        let new_variants: &[(String, usize)] = match (role, &self.difference) {
            (Role::Command(id), Some(difference)) if difference.new_commands.contains(&id) => {
                return false;
            }
            (Role::Command(_), Some(difference)) => &difference.new_variants,
            _ => &[],
        };
        let needs_no_gate = !gate.always_needs_validation() && new_variants.is_empty();
        needs_no_gate || (gate.vet)(bytes, gate, new_variants)
    }
}
