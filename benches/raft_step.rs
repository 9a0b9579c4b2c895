//! Measures what an entry costs the leader's core in a group of three: propose, flush, own write, two answers, commit.
//!
//! One iteration is one turn with a given number of entries. Its effects are created and dropped.

mod ground;

use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use ground::Leader;
use std::time::Duration;

fn raft_step(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("raft_step");
    for entries in [1_u64, 64] {
        let mut leader = Leader::elected();
        group.throughput(Throughput::Elements(entries));
        group.bench_function(BenchmarkId::from_parameter(entries), |bencher| {
            bencher.iter(|| leader.turn(entries));
        });
        let (commit, last) = (leader.replica.commit_index(), leader.replica.last_index());
        assert_eq!(commit, last, "everything that was measured was committed");
    }
    group.finish();
}

fn short() -> Criterion {
    Criterion::default()
        .warm_up_time(Duration::from_millis(500))
        .measurement_time(Duration::from_secs(2))
        .sample_size(20)
}

criterion_group! { name = benches; config = short(); targets = raft_step }
criterion_main!(benches);
