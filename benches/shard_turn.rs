//! Measures what a command costs the shards of three nodes together, from its frame to its answer. Many clients share
//! few groups, or each client has its own group.
//!
//! The disks and the network cost nothing. In one iteration, every client sends one command of 256 bytes.

mod ground;

use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use ground::Cluster;
use std::time::Duration;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn shard_turn(criterion: &mut Criterion) {
    let mut benches = criterion.benchmark_group("shard_turn");
    for (groups, clients) in [(1, 1_000), (8, 1_000), (300, 300), (1_000, 1_000)] {
        benches.throughput(Throughput::Elements(u64::from(clients)));
        // Only the selected benchmark needs its cluster, and under a profiler it takes minutes to create one.
        let mut cluster = None;
        benches.bench_function(BenchmarkId::from_parameter(groups), |bencher| {
            let cluster = cluster.get_or_insert_with(|| Cluster::new(groups, clients));
            bencher.iter(|| cluster.round(1));
        });
    }
    benches.finish();
}

fn short() -> Criterion {
    Criterion::default()
        .warm_up_time(Duration::from_millis(500))
        .measurement_time(Duration::from_secs(2))
        .sample_size(20)
}

criterion_group! { name = benches; config = short(); targets = shard_turn }
criterion_main!(benches);
