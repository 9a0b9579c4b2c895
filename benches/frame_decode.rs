//! Measures how long it takes to split received bytes into frames and to decode them.
//!
//! * `commands`: 200 commands of 256 bytes, received together: frames, attachments, command headers.
//! * `append`: one append with 64 records of 256 bytes: the frame, its head, and each record with its checksum.

mod ground;

use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use ground::frames::{self, COMMANDS, RECORDS, appended, commands};
use margay_wire::Splitter;
use std::time::Duration;

fn frame_decode(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("frame_decode");
    let (piece, mut splitter) = (commands(), Splitter::default());
    group.throughput(Throughput::Elements(COMMANDS));
    group.bench_function("commands", |bencher| {
        bencher.iter(|| frames::decode_commands(&mut splitter, &piece));
    });
    let (piece, mut splitter) = (appended(), Splitter::default());
    group.throughput(Throughput::Elements(RECORDS));
    group.bench_function("append", |bencher| {
        bencher.iter(|| frames::decode_append(&mut splitter, &piece));
    });
    group.finish();
}

fn short() -> Criterion {
    Criterion::default()
        .warm_up_time(Duration::from_millis(500))
        .measurement_time(Duration::from_secs(2))
        .sample_size(20)
}

criterion_group! { name = benches; config = short(); targets = frame_decode }
criterion_main!(benches);
