//! Measures how long it takes to check and apply a command, with the session table around the machine `bench`.
//!
//! The sessions take turns. So if there are many, their state is in the table and not in the processor's cache. The
//! measurement includes writing the 24 header bytes that differ between commands.

mod ground;

use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use ground::Sessions;
use margay_types::Index;
use std::time::Duration;

fn session_apply(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("session_apply");
    group.throughput(Throughput::Elements(1));
    for sessions in [1_u64, 1_000, 100_000] {
        let mut stand = Sessions::new(sessions);
        group.bench_function(BenchmarkId::from_parameter(sessions), |bencher| {
            bencher.iter(|| stand.command());
        });
        assert!(stand.host.applied_index() > Index::new(sessions));
    }
    group.finish();
}

fn short() -> Criterion {
    Criterion::default()
        .warm_up_time(Duration::from_millis(500))
        .measurement_time(Duration::from_secs(1))
        .sample_size(20)
}

criterion_group! { name = benches; config = short(); targets = session_apply }
criterion_main!(benches);
