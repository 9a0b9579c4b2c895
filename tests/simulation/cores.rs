//! The work of a command on nodes with many shards.

use margay_simulation::run::cores::{COLUMNS, WorkCounts, measure};
use margay_simulation::trace::{Trace, Verbosity};

fn counted(shard_count: u16, names_shards: bool) -> WorkCounts {
    measure(
        1,
        [shard_count; 3],
        names_shards,
        &Trace::new(Verbosity::Quiet),
    )
    .expect("a calm run ends")
}

/// A fifth more is allowed, because the leaders of a shard are not spread over the nodes alike. Hops must stay zero.
#[test]
fn a_command_takes_no_more_work_with_32_shards_than_with_one_nor_on_shard_0() {
    let (one, many) = (counted(1, true), counted(32, true));
    for (at, name) in COLUMNS.iter().enumerate() {
        let most = many.all[at].max(many.first[at]);
        let is_flat = match *name {
            // One shard has no siblings. They get a copy of the map at most twice a second, whatever the load.
            "sibling messages" => many.all[at] <= 25,
            _ => 5 * most <= 6 * one.all[at],
        };
        assert!(is_flat, "{name}: {one:?}, {many:?}");
    }
}

/// Otherwise the zeros of the other test would prove nothing.
#[test]
fn a_client_that_names_no_shard_causes_work_of_every_kind() {
    let row = counted(2, false).all;
    assert!(row.iter().all(|count| *count > 0), "{row:?}");
}
