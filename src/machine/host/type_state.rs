//! The types of one group: the shape that it remembers, and the operations that it admits because of that.
//!
//! Only admission looks at an operation. An entry that is committed is applied as it is.

use crate::host::types::Types;
use crate::types::comparison::Comparison;

use crate::types::shape::Role;
use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;

#[derive(Debug, Default)]
pub(crate) struct TypeState {
    /// Those of this binary. `None` if it has not inspected the machine.
    own: Option<Arc<Types>>,
    /// `None` until all replicas have offered one, for the version in force.
    shape: Option<Arc<[u8]>>,
    /// What this binary has beyond that shape.
    difference: Option<Box<Comparison>>,
    /// Whether an operation can fail to pass. For most machines none can.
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

    /// How the types of this binary differ from this shape of a version. `None` if they do not.
    pub(crate) fn compare(&self, version: u32, shape: &[u8]) -> Option<Comparison> {
        let own = self.own().filter(|own| own.shape() != shape)?;
        Some(own.compare(version, shape))
    }

    pub(crate) fn remember(&mut self, version: u32, shape: Option<&[u8]>) {
        let own = self.own.as_ref().filter(|own| Some(own.shape()) == shape);
        self.shape = own
            .map(|it| Arc::clone(&it.bytes))
            .or_else(|| shape.map(Arc::from));
        self.difference = shape.and_then(|it| self.compare(version, it)).map(Box::new);
        self.needs_checks =
            self.difference.is_some() || self.own().is_some_and(Types::has_risky_gate);
    }

    /// What this binary has that the group does not admit yet, in words.
    pub(crate) fn additions(&self) -> &[String] {
        self.difference.as_ref().map_or(&[], |it| &it.additions)
    }

    /// The shape of this binary, if the group should remember it in the place of its own.
    pub(crate) fn newer_shape(&self, version: u32) -> Option<&[u8]> {
        let own = self
            .own()
            .filter(|it| it.version == version && it.can_be_remembered())?;
        Some(own.shape()).filter(|it| Some(*it) != self.shape())
    }

    /// Whether an operation may be decoded, and a command be appended. It runs the code of the machine.
    #[inline]
    pub(crate) fn admits(&self, role: Role, bytes: &[u8]) -> bool {
        !self.needs_checks || self.own().is_none_or(|own| self.passes(own, role, bytes))
    }

    #[inline(never)]
    fn passes(&self, own: &Types, role: Role, bytes: &[u8]) -> bool {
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
        let is_plain = !gate.is_risky() && new_variants.is_empty();
        is_plain || (gate.vet)(bytes, gate, new_variants)
    }
}
