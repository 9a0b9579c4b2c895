//! Feeds random bytes to the decoders of a machine. A server does the same with whatever a client sends.

use crate::guard;
use crate::host::reading::QueryError;
use crate::interface::operations::Operations;
use crate::testing::host::Host;
use alloc::vec::Vec;
use margay_types::{OperationId, Random};
use zerocopy::IntoBytes;

/// Checks that a machine does not panic on malformed requests. For each seed, picks an operation id below 16, decodes
/// random bytes as that command, and runs them as that query.
///
/// # Panics
/// If a decoder or a query panics. The message names the seed.
pub fn check_decoding<M: Operations>(seeds: impl IntoIterator<Item = u64>) {
    let host = Host::<M>::new();
    for seed in seeds {
        let mut random = Random::new(seed);
        let length = random.below(64);
        let bytes: Vec<u8> = (0..length)
            .map(|_| random.next_number().as_bytes()[0])
            .collect();
        let operation = u16::try_from(random.below(16)).expect("it is below 16");
        let operation = OperationId::new(operation);
        let outcome = guard::catch(&mut || _ = M::check_operation(operation, &bytes));
        outcome.unwrap_or_else(|message| panic!("seed {seed}: {message}"));
        let answered = host.host.answer(operation, &bytes, None, &mut Vec::new());
        if let Err(QueryError::Panicked { message }) = answered {
            panic!("seed {seed}: {message}");
        }
    }
}
