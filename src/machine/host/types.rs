//! Holds the results of inspecting a state machine's types, which `Registry::inspect` does once for each machine.
//!
//! The encoding has no field names, so a changed type could silently misread stored data. To detect that, the
//! inspection computes the *shape*, which describes how the types are encoded and can be compared with a stored shape.
//!
//! The inspection also finds *flaws*, which are types that the encoding cannot represent correctly, for example because
//! of an unsupported serde attribute.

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

/// The results of inspecting a state machine's types: a description of their encoding (the shape), and the problems
/// that were found.
#[derive(Debug)]
pub struct Types {
    shape: Shape,
    /// The encoding of `shape`.
    pub(super) bytes: Arc<[u8]>,
    flaws: Vec<Flaw>,
    /// The uses of hash maps and sets whose unstable order is tolerated: all except those in outputs and events. They
    /// are not in `flaws`.
    unordered: Vec<Flaw>,
    /// For each command and query, its *gate*: the checks that its bytes need before they are decoded.
    pub(super) gates: Vec<Gate>,
    pub(super) version: u32,
    /// The first version of the machine that writes its state with the current type.
    state_since: u32,
}

impl Types {
    /// Inspects the types of the state machine `M`. Its code is called through `guard`, which may catch panics.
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
        // The iteration order of a hash map is a real flaw only in outputs and events, whose bytes the replicas
        // compare.
        let (unordered, flaws) = flaws.into_iter().partition(|it: &Flaw| {
            it.cause == FlawCause::Unordered
                && !matches!(it.role, Some(Role::Output(_) | Role::Event))
        });

        Self {
            bytes: shape.write().into(),
            shape,
            flaws,
            unordered,
            gates,
            version: M::VERSION,
            state_since,
        }
    }

    /// Returns the types that the encoding cannot represent correctly. A server refuses to create a keyspace (a named
    /// data set) whose machine has such a flaw.
    #[must_use]
    pub fn flaws(&self) -> &[Flaw] {
        &self.flaws
    }

    /// Returns the hash maps and sets in the state. Their iteration order can make the checkpoints of replicas differ.
    pub fn unordered_states(&self) -> impl Iterator<Item = &Flaw> {
        self.unordered
            .iter()
            .filter(|it| it.role == Some(Role::State))
    }

    /// Returns whether some command or query always needs checks, because its type is flawed or may be recursive.
    pub(super) fn has_risky_gate(&self) -> bool {
        self.gates.iter().any(Gate::always_needs_validation)
    }

    /// Returns the description of the types, for reading encoded values.
    #[cfg(feature = "std")]
    pub(crate) const fn structure(&self) -> &Shape {
        &self.shape
    }

    /// Returns the encoded shape, which describes how the types are serialised.
    #[must_use]
    pub fn shape(&self) -> &[u8] {
        &self.bytes
    }

    /// Returns whether a group can store the shape in its settings. The shape must be neither empty nor too large.
    #[must_use]
    pub fn can_be_remembered(&self) -> bool {
        (1..=SHAPE_BYTES_MAX).contains(&self.bytes.len())
    }

    /// Compares these types with a shape that was stored for the given version of the machine.
    #[must_use]
    pub fn compare(&self, version: u32, shape: &[u8]) -> Comparison {
        // Do not compare options or a state that are in an older version's format, because the machine converts those
        // itself.
        let is_compared = |role| {
            (role != Role::Options || version == self.version)
                && (role != Role::State || version >= self.state_since)
        };
        compare(Shape::read(shape).as_ref(), &self.shape, &is_compared)
    }
}
