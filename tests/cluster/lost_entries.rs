//! An entry that a machine keeps is damaged on all nodes, and an operator gives it up.

use crate::harness::{Cluster, Queue, eventually, settle, take_turn_alone};
use crate::inspect::{batches, flip, json, number, records};
use crate::kept::{GROUP, age, with_queues};
use serde_json::Value;

/// Runs a command that must end with this code, and returns all that it has printed.
fn says(cluster: &Cluster, words: &str, code: i32) -> Result<String, String> {
    let output = cluster.operator(&words.split(' ').collect::<Vec<_>>());
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    match output.status.code() == Some(code) {
        true => Ok(said),
        false => Err(said),
    }
}

fn await_words(cluster: &Cluster, (command, code): (&str, i32), words: &str) {
    eventually(words, || {
        let said = says(cluster, command, code)?;
        said.contains(words).ok_or(said)
    });
}

/// Stops a node, and flips a bit in every record of the entry.
fn damage(cluster: &mut Cluster, place: usize, entry: u64) {
    let node = &mut cluster.nodes[place];
    node.kill();
    settle(node);
    let batches = batches(node.data());
    let originals = records(&batches, GROUP, "command_keeping");
    for (batch, record) in originals.chain(records(&batches, GROUP, "copy")) {
        // In a record of copies it is the first one, behind the header of that record.
        if record["index"] == entry {
            flip(
                node.data(),
                &batch["segment"],
                number(&record["offset"]) + 100,
            );
        }
    }
    let report = json("verify", node.data(), 10);
    let group = &report["logs"][0]["groups"][1];
    assert_eq!(
        group["lacking_entries"],
        Value::from(vec![entry]),
        "{group}"
    );
}

#[test]
fn a_lost_entry_is_named_by_every_verb_and_then_given_up() {
    take_turn_alone();
    let mut cluster = with_queues();
    for items in [0..1, 1..2] {
        Queue::open(&cluster, "jobs").push(items);
    }
    let shown = cluster.succeeds(&["group", "show", "1", "-o", "json"]);
    let shown: Value = serde_json::from_str(&shown).expect("JSON");
    assert_eq!(shown["live"]["entries"], 2, "{shown}");
    let entry = number(&shown["live"]["commands"][0]["oldest_index"]);
    await_words(&cluster, ("upgrade status", 0), "2 (group 1)");
    // The second checkpoint says that the log has released the entry.
    (0..2).for_each(|_| age(&cluster));

    (0..3).for_each(|place| damage(&mut cluster, place, entry));
    cluster.nodes[..2].iter_mut().for_each(|node| node.start());
    let named = format!("kept entry {entry}");
    await_words(&cluster, ("recover plan 1", 0), &named);
    await_words(
        &cluster,
        ("recover apply 1 --lose-committed --yes", 5),
        "may come back",
    );
    cluster.nodes[2].start();
    await_words(&cluster, ("health", 10), "M242");
    await_words(&cluster, ("recover plan", 0), "--lose-committed");
    await_words(
        &cluster,
        ("recover apply 1 --yes", 5),
        "add --lose-committed",
    );
    await_words(&cluster, ("recover apply 1 --lose-committed", 2), &named);
    await_words(
        &cluster,
        ("recover apply 1 --lose-committed --yes", 0),
        &named,
    );
    cluster.succeeds(&["health", "--wait"]);
    assert_eq!(Queue::open(&cluster, "jobs").drain(1), 1..2);
    cluster.demand_agreement(GROUP);
}
