//! Helper functions for the code that `operations!` generates for *kept* commands. Do not call them directly.
//!
//! The log entry of a kept command stays on disk as part of the state, for as long as the machine owns a `Kept` handle
//! for it. The machine creates such handles with the `Keep` that it receives with the command.

use crate::encoding::codec::{Decode, Encode};
use crate::interface::context::{Commit, Context};
use crate::interface::machine::{ApplyKept, Machine, OUTPUT_BYTES_CEILING};
use crate::interface::operations::{Call, Operations, Unfit};
use crate::kept::entry::Live;
use crate::kept::handle::Keep;
use alloc::vec::Vec;
use margay_types::mutant::{self, Mutant};

/// Decodes and applies a kept command, and appends its encoded output to `out`.
#[inline]
pub fn apply<'a, M, C>(
    machine: &mut M,
    (call, keep): (Call<'a>, Keep<'_>),
    context: &mut Context<M>,
    out: &mut Vec<u8>,
) -> Result<(), Unfit>
where
    M: ApplyKept<C>,
    C: Decode<'a>,
{
    let command = C::decode(call.bytes)?;
    let keep = keep.with_part_count(M::parts(&command));
    let commit = Commit {
        index: call.place.index,
        time: call.place.time,
        session: call.place.session,
        command,
    };
    machine.apply(commit, keep, context).encode(out);
    Ok(())
}

/// Decodes the command of an entry that is still kept, and passes it to a machine that is being rebuilt.
#[inline]
pub fn reinstate<'a, M, C>(
    machine: &mut M,
    live: Live<'a, &'a [u8]>,
    keep: Keep<'_>,
) -> Result<(), Unfit>
where
    M: ApplyKept<C>,
    C: Decode<'a>,
{
    let command = C::decode(live.command)?;
    let keep = keep.with_part_count(M::parts(&command));
    machine.reinstate(live.with_command(command), keep);
    Ok(())
}

/// Checks that the command decodes, and returns the maximum size of its output in bytes.
#[inline]
pub fn check<'a, M, C>(bytes: &'a [u8]) -> Result<usize, Unfit>
where
    M: ApplyKept<C>,
    C: Decode<'a>,
{
    C::decode(bytes)?;
    Ok(output_bytes_max::<M, C>())
}

#[inline]
pub const fn output_bytes_max<M: ApplyKept<C>, C>() -> usize {
    const {
        assert!(
            M::OUTPUT_BYTES_MAX <= OUTPUT_BYTES_CEILING,
            "outputs have at most 64 KiB"
        );
    };
    M::OUTPUT_BYTES_MAX
}

/// Returns the first version of the machine that has the command `C`. Does not compile if that version is above
/// `M::VERSION`.
#[inline]
pub const fn since<M: ApplyKept<C>, C>() -> u32 {
    const {
        assert!(
            M::SINCE <= M::VERSION,
            "a command is not of a later version than its machine"
        );
    };
    M::SINCE
}

/// Upgrades a machine to a later version. `has_kept_commands` says whether the machine has kept commands.
///
/// If it has none, `recreate` builds a new machine from it. Otherwise the machine stays in place and its `on_raise` is
/// called. Recreating it would drop its handles, and so release their entries.
pub fn raise<M: Machine>(
    (mut machine, has_kept_commands): (M, bool),
    options: M::Options,
    recreate: impl FnOnce(M, M::Options) -> M,
) -> M {
    // A mutant is a deliberate bug that tests switch on. In production, `mutant::is` returns false.
    let has_kept_commands = has_kept_commands && !mutant::is(Mutant::RaiseDropsHandles);
    if !has_kept_commands {
        return recreate(machine, options);
    }
    machine.on_raise(options);
    machine
}

/// Gives a machine new options. If the machine has no kept commands, `recreate` builds a new machine from it. Otherwise
/// the machine stays in place and its `on_alter` is called.
pub fn alter<M: Operations>(
    mut machine: M,
    options: M::Options,
    recreate: impl FnOnce(M, M::Options) -> M,
) -> M {
    if !M::HAS_KEPT_COMMANDS {
        return recreate(machine, options);
    }
    machine.on_alter(options);
    machine
}
