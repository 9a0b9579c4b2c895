//! No input makes a decoder of what comes from a network panic, or take more memory than its bound.
//!
//! The inputs come from a fixed seed, so a failure repeats. The script `run` beside this file looks for more.

mod decoders;

use decoders::mutation::explore;
use decoders::{Decoder, POSTCARD, frames, machines, operators};

const SEED: u64 = 1;

/// Changed inputs for each decoder.
const ROUNDS: usize = 1_000;

fn try_all(decoders: &[Decoder]) {
    let accepts_nothing = |decoder: &&Decoder| explore(decoder, SEED, ROUNDS).is_empty();
    let untried = decoders.iter().filter(accepts_nothing);
    let untried: Vec<&String> = untried.map(|decoder| &decoder.name).collect();
    assert!(
        untried.is_empty(),
        "no valid input was found for {untried:?}; give each a sample"
    );
}

#[test]
fn hellos_and_frames_are_read_within_their_bounds() {
    try_all(&frames::connections());
}

#[test]
fn what_clients_send_and_get_is_read_within_its_bounds() {
    try_all(&frames::clients());
}

#[test]
fn what_peers_send_is_read_within_its_bounds() {
    try_all(&frames::peers());
}

#[test]
fn what_operators_send_and_get_is_read_within_its_bounds() {
    try_all(&operators::operators());
}

#[test]
fn entries_and_operations_are_read_within_their_bounds() {
    try_all(&machines::machines());
}

#[test]
#[should_panic(expected = "which is beyond")]
fn a_decoder_that_believes_a_length_is_found() {
    try_all(&[Decoder::new("credulous", POSTCARD, |bytes| {
        let length = bytes.first_chunk().map_or(0, |it| u16::from_le_bytes(*it));
        let reserved = Vec::<u8>::with_capacity(length.into());
        std::hint::black_box(reserved).is_empty().into()
    })]);
}
