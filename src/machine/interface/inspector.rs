//! Inspects all types that a state machine encodes, to find their shape and their flaws.
//!
//! The *shape* is the structure of the types. A Raft group stores it, so that a binary with incompatible types can be
//! detected. A *flaw* is something that the encoding cannot represent, such as `serde(flatten)`. The compiler detects
//! neither incompatible types nor flaws. So the inspector builds sample values of each type, encodes them, and checks
//! that they decode again.
//!
//! A *root type* is a type that the machine uses directly. Its `Role` says for what: a command, an output, the state,
//! and so on.

use crate::encoding::codec::{Decode, Encode, trace_of};
use crate::encoding::pieces::{Arena, Sink};
use crate::guard::Guard;
use crate::interface::machine::Residual;

use crate::interface::gate::{Gate, VetFn};
use crate::types::flaw::{Flaw, FlawCause};
use crate::types::retracing::Trace;
use crate::types::sampling::{Exploration, Sampler, Stop};
use crate::types::shape::{Role, STRUCT, Shape};

use alloc::vec::Vec;
use core::any::type_name;
use core::marker::PhantomData;

/// The results of an [`Inspector`].
pub(crate) struct Findings {
    pub(crate) shape: Shape,
    pub(crate) flaws: Vec<Flaw>,
    pub(crate) gates: Vec<Gate>,
    /// The first version of the machine that writes its checkpointed state in the current format.
    pub(crate) state_since: u32,
}

/// Collects the shape and the flaws of a machine's types. The code that `operations!` generates calls it for each type.
pub struct Inspector<'a> {
    guard: Guard,
    /// The unused end of the arena. The arena is a linked list of buffers, from which decoded samples borrow.
    arena: &'a Arena,
    sampler: Sampler,
    /// The role of each root type, with the index of the type's node in the shape, if it has a node.
    roots: Vec<(Role, Option<usize>)>,
    flaws: Vec<Flaw>,
    gates: Vec<Gate>,
    state_since: u32,
}

impl<'a> Inspector<'a> {
    pub(crate) fn new(guard: Guard, arena: &'a Arena) -> Self {
        Self {
            guard,
            arena,
            sampler: Sampler::default(),
            roots: Vec::new(),
            flaws: Vec::new(),
            gates: Vec::new(),
            state_since: 0,
        }
    }

    pub(crate) fn finish(self) -> Findings {
        let shape = Shape {
            roots: self.roots,
            nodes: self.sampler.into_nodes(),
        };
        Findings {
            shape,
            flaws: self.flaws,
            gates: self.gates,
            state_since: self.state_since,
        }
    }

    /// Inspects the type of a command or a query. Also records a `Gate`, which says how the bytes of its requests must
    /// be validated. `vet` is the function that validates them.
    pub fn operation<T: Encode + Decode<'a>>(&mut self, role: Role, vet: VetFn) {
        let flaws_before = self.flaws.len();
        let may_recurse = self.value::<T>(role);
        // A collection with an unspecified order does not make a request need validation.
        let is_flawed = self.flaws[flaws_before..]
            .iter()
            .any(|it| it.cause != FlawCause::Unordered);
        self.gates.push(Gate {
            role,
            vet,
            may_recurse,
            is_flawed,
        });
    }

    /// Inspects a type that is both encoded and decoded. Returns whether the type may be recursive.
    pub fn value<T: Encode + Decode<'a>>(&mut self, role: Role) -> bool {
        self.explore(role, type_name::<T>(), &|inspector| {
            if let Some(value) = T::sample(&mut inspector.sampler)? {
                inspector.check_round_trip(&value);
            }
            Ok(())
        })
    }

    /// Inspects the type of the residual (the state that goes into a checkpoint). For each supported version with an
    /// older format, also checks that `restore_old` can read what `write_old` writes for a new machine.
    pub fn residual<M: Residual>(&mut self) {
        self.value::<M::Frozen>(Role::State);
        self.state_since = M::FROZEN_SINCE;
        for version in (M::VERSION_OLDEST..M::FROZEN_SINCE).rev() {
            let (mut old, mut decodes) = (OldStateSink::default(), true);
            // The guard catches panics. A panic is not a flaw, because the machine may simply be unable to start with
            // its default options.
            let _ = (self.guard)(&mut || {
                M::write_old(version, &M::new(M::Options::default()).freeze(), &mut old);
                decodes = M::restore_old(version, M::Options::default(), &old.bytes).is_ok();
            });
            if old.has_current_format {
                self.state_since = version;
            }
            if !decodes {
                let flaw = Flaw::new(type_name::<M::Frozen>(), FlawCause::OldState { version });
                self.flaws.push(Flaw {
                    role: Some(Role::State),
                    ..flaw
                });
            }
        }
    }

    /// Samples each variant of each type that occurs within one root type. `sample` builds and checks one value of the
    /// root type.
    ///
    /// Returns whether the root type may be recursive. If a variant could not be sampled completely, the result is
    /// `true` to be safe.
    fn explore(
        &mut self,
        role: Role,
        name: &'static str,
        sample: &dyn Fn(&mut Self) -> Result<(), Stop>,
    ) -> bool {
        self.sampler.exploration = Exploration::default();
        self.sample_variant(&[], name, sample);
        let (mut explored, mut is_complete) = (0, true);
        while let Some((node, route)) = self.sampler.exploration.routes.get(explored).cloned() {
            for variant in 0..self.sampler.node(node).variants.len() {
                self.sample_variant(&[&route[..], &[variant]].concat(), name, sample);
            }
            is_complete &= self
                .sampler
                .node(node)
                .variants
                .iter()
                .all(|it| it.is_whole);
            explored += 1;
        }
        let exploration = core::mem::take(&mut self.sampler.exploration);
        self.roots
            .push((role, exploration.routes.first().map(|it| it.0)));
        self.flaws
            .extend(exploration.flaws.into_iter().map(|it| Flaw {
                role: Some(role),
                ..it
            }));
        exploration.is_recursive || !is_complete
    }

    /// Samples one variant of a type within the root type. `route` is the path to that variant, as alternating indexes
    /// of variants and fields.
    ///
    /// The variant is sampled first with empty values and then with non-empty ones. Some serde attributes take effect
    /// only for empty values, and some types reject empty values. If no value can be built, the attempt is repeated as
    /// long as the sampler has other input to try.
    fn sample_variant(
        &mut self,
        route: &[usize],
        name: &'static str,
        sample: &dyn Fn(&mut Self) -> Result<(), Stop>,
    ) {
        for is_non_empty in [false, true] {
            loop {
                self.sampler.begin_run(route, is_non_empty, name);
                let (guard, mut is_built) = (self.guard, false);
                let _ = guard(&mut || is_built = sample(self).is_ok());
                if is_built || !self.sampler.has_new_choice() {
                    break;
                }
            }
        }
    }

    /// Encodes a sample, decodes it and encodes it again. Records a flaw if this round trip fails or changes the bytes.
    fn check_round_trip<T: Encode + Decode<'a>>(&mut self, value: &T) {
        let trace = match trace_of(value) {
            Ok(trace) => trace,
            // This is not a flaw. A variant may be meant only for decoding, for example if only older clients send it.
            Err(Flaw {
                cause: FlawCause::Unwritable(_),
                ..
            }) => return,
            Err(flaw) => return self.sampler.record_flaw(flaw),
        };
        let (mut encoded, mut reencoded) = (Vec::new(), Vec::new());
        value.encode(&mut encoded);
        let (encoded, next) = self.arena.keep(encoded);
        self.arena = next;
        let decodes = T::decode(encoded)
            .map(|it| it.encode(&mut reencoded))
            .is_ok();
        self.diagnose_round_trip(&trace, decodes && encoded == reencoded, type_name::<T>());
    }

    /// Records the names of the enum variants that the last sample wrote as expected. `trace` lists the enums and
    /// structs that it wrote.
    ///
    /// If the sample failed its round trip, also records the likely cause as a flaw, unless a known flaw explains the
    /// failure. The cause is found by comparing `trace` with the variants and fields that the sample was built from.
    fn diagnose_round_trip(&mut self, trace: &Trace, is_round_trip_ok: bool, root: &'static str) {
        let sampler = &mut self.sampler;
        let matching_count = sampler
            .enums()
            .zip(&trace.enums)
            .take_while(|(built, written)| *built == (written.0, written.1))
            .count();
        for (position, (_, _, variant)) in trace.enums[..matching_count].iter().enumerate() {
            sampler.name_variant(position, variant);
        }
        let is_explained = sampler
            .exploration
            .flaws
            .iter()
            .any(|it| it.cause != FlawCause::Unordered);
        if is_round_trip_ok || is_explained {
            return;
        }
        // If a variant was written under another index than it was built from, serde skips a variant of its enum.
        let skipped_variant = sampler
            .enums()
            .zip(&trace.enums)
            .nth(matching_count)
            .filter(|(built, written)| built.0 == written.0);
        let skipped_variant = skipped_variant
            .map(|(_, (name, _, before))| Flaw::new(name, FlawCause::SkippedVariant { before }));
        // If a struct was written with another number of fields than it was built from, serde skips a field.
        let has_all_fields = |(name, count): &&(&str, usize)| {
            let nodes = sampler
                .exploration
                .routes
                .iter()
                .map(|it| sampler.node(it.0));
            let mut named = nodes
                .filter(|it| it.form == STRUCT && it.name == *name)
                .peekable();
            named.peek().is_none() || named.any(|it| it.variants[0].fields.len() == *count)
        };
        let skipped_field = trace
            .structs
            .iter()
            .find(|it| !has_all_fields(it))
            .map(|it| Flaw::new(it.0, FlawCause::SkippedField));
        sampler.record_flaw(
            skipped_variant
                .or(skipped_field)
                .unwrap_or(Flaw::new(root, FlawCause::RoundTripMismatch)),
        );
    }
}

/// A sink that collects the output of `write_old`.
#[derive(Default)]
struct OldStateSink {
    bytes: Vec<u8>,
    /// Whether the state was written in the current format, because `write_old` has its default implementation.
    has_current_format: bool,
}

impl Sink for OldStateSink {
    fn put(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    fn on_unconverted_state(&mut self) {
        self.has_current_format = true;
    }
}

/// A marker for a decodable type `T`, which selects how `T` is inspected.
///
/// This uses autoref specialization. The call `(&Read::<T>(..)).inspect(..)` resolves to `AndWritten` if `T` also
/// implements `Encode`, and to `OnlyRead` otherwise.
pub struct Read<T>(pub PhantomData<T>);

/// The inspection of a type that can be both decoded and encoded.
pub trait AndWritten<'a> {
    /// Records the shape and the flaws of the type, and checks that its samples survive a round trip.
    fn inspect(&self, inspector: &mut Inspector<'a>, role: Role);
}

impl<'a, T: Encode + Decode<'a>> AndWritten<'a> for Read<T> {
    fn inspect(&self, inspector: &mut Inspector<'a>, role: Role) {
        inspector.value::<T>(role);
    }
}

/// The inspection of a type that can only be decoded.
pub trait OnlyRead<'a> {
    /// Records the shape of the type, and the flaws that decoding alone reveals.
    fn inspect(&self, inspector: &mut Inspector<'a>, role: Role);
}

impl<'a, T: Decode<'a>> OnlyRead<'a> for &Read<T> {
    fn inspect(&self, inspector: &mut Inspector<'a>, role: Role) {
        inspector.explore(role, type_name::<T>(), &|it| {
            T::sample(&mut it.sampler).map(drop)
        });
    }
}
