//! Lets libFuzzer look for inputs of one family of decoders, guided by coverage. The script `run` starts it.
//!
//! `MARGAY_FUZZ_FAMILY` names the family, and the first byte of an input chooses one of its decoders. If
//! `MARGAY_FUZZ_CORPUS` names a folder, valid inputs of each decoder are written there first.

#![no_main]

mod decoders;
mod etcd;

use decoders::mutation::explore;
use decoders::{Decoder, frames, machines, operators};
use std::path::Path;
use std::sync::LazyLock;

/// Changed inputs for each decoder before libFuzzer starts.
const FIRST_ROUNDS: usize = 2_000;

/// Of the valid ones among them, about so many are written.
const WRITTEN_COUNT: usize = 8;

static DECODERS: LazyLock<Vec<Decoder>> =
    LazyLock::new(|| match std::env::var("MARGAY_FUZZ_FAMILY").as_deref() {
        Ok("connections") => frames::connections(),
        Ok("clients") => frames::clients(),
        Ok("peers") => frames::peers(),
        Ok("operators") => operators::operators(),
        Ok("machines") => machines::machines(),
        Ok("etcd") => etcd::requests(),
        other => panic!("MARGAY_FUZZ_FAMILY names no family: {other:?}"),
    });

fn write_corpus() {
    let Some(folder) = std::env::var_os("MARGAY_FUZZ_CORPUS") else {
        return;
    };
    for (choice, decoder) in DECODERS.iter().enumerate() {
        let choice = u8::try_from(choice).expect("a family has at most 256 decoders");
        let valid = explore(decoder, 1, FIRST_ROUNDS);
        for bytes in valid.iter().step_by(1 + valid.len() / WRITTEN_COUNT) {
            let path = Path::new(&folder).join(format!("valid-{choice}-{}", bytes.len()));
            std::fs::write(path, [&[choice], &bytes[..]].concat()).expect("the folder is there");
        }
    }
}

libfuzzer_sys::fuzz_target!(init: write_corpus(), |input: &[u8]| {
    if let [choice, bytes @ ..] = input {
        DECODERS[usize::from(*choice) % DECODERS.len()].drive(bytes);
    }
});
