//! What a process knows of the types of a machine. It inspects them once.

use crate::encoding::pieces::Arena;
use crate::guard::Guard;
use crate::interface::gate::Gate;
use crate::interface::inspector::{Findings, Inspector};
use crate::interface::operations::Operations;
use crate::types::comparison::{Comparison, compare};
use crate::types::flaw::{Flaw, FlawCause};
use crate::types::shape::{Role, SHAPE_BYTES_MAX, Shape};
use alloc::sync::Arc;
use alloc::vec::Vec;

/// What an inspection has found out about the types of a machine.
#[derive(Debug)]
pub struct Types {
    shape: Shape,
    pub(super) bytes: Arc<[u8]>,
    flaws: Vec<Flaw>,
    /// Flaws that only make `testing::check` fail.
    hints: Vec<Flaw>,
    pub(super) gates: Vec<Gate>,
    pub(super) version: u32,
    /// From this version on, the state is written with the present type.
    state_since: u32,
}

impl Types {
    /// Inspects a machine. Its code runs through `guard`.
    #[must_use]
    pub fn of<M: Operations>(guard: Guard) -> Self {
        let arena = Arena::default();
        let mut inspector = Inspector::new(guard, &arena);
        M::inspect(&mut inspector);
        let Findings {
            shape,
            flaws,
            gates,
            state_since,
        } = inspector.finish();
        // The order of a map matters where replicas compare bytes.
        let (hints, flaws) = flaws.into_iter().partition(|it: &Flaw| {
            it.cause == FlawCause::Unordered
                && !matches!(it.role, Some(Role::Output(_) | Role::Event))
        });

        Self {
            bytes: shape.write().into(),
            shape,
            flaws,
            hints,
            gates,
            version: M::VERSION,
            state_since,
        }
    }

    /// What the encoding cannot carry. A server creates no keyspace of a machine with a flaw.
    #[must_use]
    pub fn flaws(&self) -> &[Flaw] {
        &self.flaws
    }

    /// The hash maps in the state. They make the checkpoints of replicas differ.
    pub fn unordered_states(&self) -> impl Iterator<Item = &Flaw> {
        self.hints.iter().filter(|it| it.role == Some(Role::State))
    }

    pub(super) fn has_risky_gate(&self) -> bool {
        self.gates.iter().any(Gate::is_risky)
    }

    /// The encoded shape of the types.
    #[must_use]
    pub fn shape(&self) -> &[u8] {
        &self.bytes
    }

    /// Whether the shape is small enough for a group to remember it.
    #[must_use]
    pub fn can_be_remembered(&self) -> bool {
        (1..=SHAPE_BYTES_MAX).contains(&self.bytes.len())
    }

    /// How these types differ from a shape that this version of the machine had.
    #[must_use]
    pub fn compare(&self, version: u32, shape: &[u8]) -> Comparison {
        // The machine itself converts the options and the states of older versions.
        let is_compared = |role| {
            (role != Role::Options || version == self.version)
                && (role != Role::State || version >= self.state_since)
        };
        compare(Shape::read(shape).as_ref(), &self.shape, &is_compared)
    }
}
