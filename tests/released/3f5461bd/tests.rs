//! The tests of this program, as its author wrote them, and the paths that it may name.

// It stays as it is, whatever later versions of Rust and Margay warn of.
#![allow(warnings)]

mod notes;

use margay::{admin, codes, config, limits, recovery, runtime, shard, storage};
use margay_client::resources::kv::{Attached, Compact, Leases, Listen, Moved, Remaining, Staged};
use margay_client::tls::Tls;
use margay_json::{ByHand, BySerde, Catalog, Description, Json, Kind, Mistake, Operation};
use margay_machine::testing::{self, Drawn, DrawnQuery, Host, Random, Workload};
use notes::{Erase, Notes, Read, Write, Written};

// A new field would fail to compile here.
const _: fn(Attached, Compact, Leases, Listen, Moved, Remaining, Staged) =
    |Attached(_, _), Compact(_), Leases(_), Listen(_), Moved(_), Remaining(_), Staged(_, _)| {};

fn write(number: u64, text: &str) -> Write {
    let text = text.to_owned();
    Write { number, text }
}

impl Workload for Notes {
    fn draw(random: &mut Random) -> Drawn<Self> {
        match random.below(3) {
            0 => Drawn::command(&Erase(random.below(4))),
            _ => Drawn::command(&write(random.below(4), "text")),
        }
    }

    fn draw_query(&self, random: &mut Random) -> Option<DrawnQuery<Self>> {
        Some(DrawnQuery::new(&Read(random.below(4))))
    }
}

#[test]
fn only_the_entries_of_present_notes_live() {
    let mut host = Host::<Notes>::new().rebuilding();
    let session = host.open();
    host.call(session, &write(1, "old"));
    host.call(session, &write(1, "new"));
    assert_eq!(host.live(), [host.index()]);
    assert!(host.call(session, &Erase(1)));
    assert!(host.live().is_empty());
    assert_eq!(host.query(session, &Written, |count| count), 2);
}

#[test]
fn notes_are_the_same_on_every_replica() {
    testing::check::<Notes>(testing::seeds(3));
}

#[test]
fn the_shell_calls_a_described_machine() {
    let server = env!("CARGO_BIN_EXE_released-server");
    let cluster = margay::testing::Cluster::of(server, 1);
    cluster.create_keyspace("notes", "notes", 1);
    cluster.margay(&["call", "notes", "Write", r#"{"number":1,"text":"hello"}"#]);
    let answer = cluster.margay(&["query", "notes", "Read", "1"]);
    assert!(answer.contains("hello"), "{answer}");
}
