//! A backup that claims one moment has the cause of each of its effects, whatever happened to the leaders meanwhile.
//!
//! Each writer counts, and puts each number only when the one before it was acknowledged. The numbers go round three
//! keyspaces and some keys. So at any moment, each key has the last number that was meant for it, up to the greatest.
//!
//! | variable | what | default |
//! | --- | --- | --- |
//! | `MARGAY_BACKUPS` | backups that are taken, restored and compared | 5 |
//! | `MARGAY_KILL_MS` | time between two kills of a leader; 0 for none | 2500 |
//! | `MARGAY_BACKUP_GROUPS` | groups in all three keyspaces | 6 |

use crate::harness::{Cluster, eventually, margay, now, pass, text};
use core::assert_matches;
use margay_client::QueryLevel;
use margay_client::resources::map::{Get, Map, Put};
use margay_client::sync::{Client, Keyspace};
use margay_types::GroupId;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

const KEYSPACES: [&str; 3] = ["jobs", "results", "receipts"];
const WRITERS: usize = 3;
/// The keys of one writer, in all keyspaces together.
const KEYS: u64 = 12;
/// Far longer than an election takes, on a machine that is busy.
const PATIENCE: Duration = Duration::from_secs(60);

/// A backup, and the last number that each writer knew to be acknowledged when it began.
struct Taken {
    directory: PathBuf,
    acknowledged: [u64; WRITERS],
    is_of_one_moment: bool,
}

/// Ends the writers and the killer, also when the test fails.
struct Ending<'a>(&'a AtomicBool);

impl Drop for Ending<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

fn setting(name: &str, default: u32) -> u32 {
    std::env::var(name).map_or(default, |it| it.parse().expect("a number"))
}

fn formed(nodes: usize) -> Cluster {
    let cluster = Cluster::blank(nodes);
    cluster.succeeds(&[
        "bootstrap",
        "--name",
        "prod",
        "--nodes",
        &cluster.endpoints().join(","),
    ]);
    cluster
}

fn program(cluster: &Cluster) -> (Client, [Keyspace<Map>; 3]) {
    let client = Client::connect(&cluster.endpoints().join(","));
    let client = client.expect("somebody answers").within(PATIENCE);
    let keyspaces =
        KEYSPACES.map(|name| eventually("the keyspace", || client.keyspace::<Map>(name)));
    (client, keyspaces)
}

/// The keyspace and the key that a number of a writer goes to.
fn place(keyspaces: &[Keyspace<Map>; 3], writer: usize, number: u64) -> (&Keyspace<Map>, String) {
    let keyspace = usize::try_from(number % 3).expect("it is small");
    (&keyspaces[keyspace], format!("{writer}-{}", number % KEYS))
}

fn write(
    keyspaces: &[Keyspace<Map>; 3],
    writer: usize,
    acknowledged: &AtomicU64,
    is_over: &AtomicBool,
) {
    for number in (1u64..).take_while(|_| !is_over.load(Ordering::Relaxed)) {
        let (keyspace, key) = place(keyspaces, writer, number);
        let put = Put {
            key: key.as_bytes(),
            value: &number.to_le_bytes(),
        };
        let told = keyspace.of(&key).call(&put);
        told.expect("a leader is found in time").expect("room");
        acknowledged.store(number, Ordering::Relaxed);
    }
}

/// Kills the leader of one group after the other, and starts its node again.
fn kill_leaders(cluster: &mut Cluster, groups: u32, period: Duration, is_over: &AtomicBool) {
    for group in (1..=groups)
        .cycle()
        .take_while(|_| !is_over.load(Ordering::Relaxed))
    {
        let (next, leader) = (now() + period, cluster.leader(GroupId::new(group)));
        cluster.nodes[leader].kill();
        cluster.nodes[leader].start();
        while now() < next && !is_over.load(Ordering::Relaxed) {
            pass(Duration::from_millis(20));
        }
    }
}

fn back_up(endpoints: &str, directory: PathBuf, acknowledged: &[AtomicU64; WRITERS]) -> Taken {
    let acknowledged = acknowledged.each_ref().map(|it| it.load(Ordering::Relaxed));
    let mut command = margay(&["backup", "create", "--to", text(&directory), "-o", "json"]);
    let output = command.args(["-e", endpoints, "--timeout", "30s"]).output();
    let output = output.expect("it was built");
    assert_matches!(output.status.code(), Some(0 | 10), "{output:?}");
    eprint!("{}", String::from_utf8_lossy(&output.stderr));
    let report: Value = serde_json::from_slice(&output.stdout).expect("it is JSON");
    let is_of_one_moment = report["one_moment"].as_bool().expect("it says so");
    assert_eq!(output.status.success(), is_of_one_moment, "{output:?}");
    Taken {
        directory,
        acknowledged,
        is_of_one_moment,
    }
}

/// The numbers of each writer in a backup, in ascending order.
fn restored_numbers(scratch: &Cluster, backup: &Path) -> [Vec<u64>; WRITERS] {
    scratch.succeeds(&["restore", "--from", text(backup), "--above", "0"]);
    let (client, keyspaces) = program(scratch);
    let number_at = |writer, number| {
        let (keyspace, key) = place(&keyspaces, writer, number);
        let get = Get {
            key: key.as_bytes(),
        };
        let answer = keyspace.of(&key).ask(&get, QueryLevel::Linearizable);
        let answer = answer.expect("somebody leads");
        let found = answer.value().expect("an answer of the map");
        u64::from_le_bytes(
            found
                .expect("each key was written")
                .value
                .try_into()
                .expect("a number"),
        )
    };
    let all = std::array::from_fn(|writer| {
        let mut numbers: Vec<u64> = (0..KEYS).map(|it| number_at(writer, it)).collect();
        numbers.sort_unstable();
        numbers
    });
    client.close().expect("its sessions end");
    for name in KEYSPACES {
        scratch.succeeds(&["keyspace", "delete", name, "--yes"]);
    }
    all
}

/// Is each of these numbers the successor of the one before it?
fn is_chain(numbers: &[u64]) -> bool {
    numbers.windows(2).all(|pair| pair[0] + 1 == pair[1])
}

/// Takes backups while the writers write. The kills begin after the first one.
fn take_backups(cluster: &mut Cluster, groups: u32, kill_period: Duration) -> Vec<Taken> {
    let (endpoints, directory) = (
        cluster.endpoints().join(","),
        cluster.directory().to_owned(),
    );
    let (client, keyspaces) = program(cluster);
    let (acknowledged, is_over) = (
        [const { AtomicU64::new(0) }; WRITERS],
        AtomicBool::new(false),
    );
    let taken = thread::scope(|scope| {
        let (keyspaces, is_over) = (&keyspaces, &is_over);
        let _ending = Ending(is_over);
        for (writer, acknowledged) in acknowledged.iter().enumerate() {
            scope.spawn(move || write(keyspaces, writer, acknowledged, is_over));
        }
        eventually("each key is written", || {
            let has_all = |it: &AtomicU64| it.load(Ordering::Relaxed) >= KEYS;
            acknowledged.iter().all(has_all).ok_or(&acknowledged)
        });
        let take = |number| {
            back_up(
                &endpoints,
                directory.join(format!("backup-{number}")),
                &acknowledged,
            )
        };
        let mut taken = vec![take(0)];
        if !kill_period.is_zero() {
            scope.spawn(move || kill_leaders(cluster, groups, kill_period, is_over));
        }
        taken.extend((1..setting("MARGAY_BACKUPS", 5)).map(take));
        taken
    });
    client.close().expect("its sessions end");
    taken
}

#[test]
fn each_backup_that_claims_one_moment_has_the_causes_of_its_effects() {
    let groups = setting("MARGAY_BACKUP_GROUPS", 6);
    let kill_period = Duration::from_millis(setting("MARGAY_KILL_MS", 2_500).into());
    let mut cluster = formed(3);
    for (name, rest) in KEYSPACES.into_iter().zip(0..) {
        let count = ((groups + rest) / 3).to_string();
        cluster.succeeds(&[
            "keyspace",
            "create",
            name,
            "--machine",
            "map",
            "--spread",
            "--groups",
            &count,
        ]);
    }
    let taken = take_backups(&mut cluster, groups, kill_period);
    let scratch = formed(1);
    let claiming: Vec<&Taken> = taken.iter().filter(|it| it.is_of_one_moment).collect();
    for backup in &claiming {
        let all = restored_numbers(&scratch, &backup.directory);
        for (numbers, acknowledged) in all.iter().zip(backup.acknowledged) {
            let name = backup.directory.display();
            assert!(is_chain(numbers), "{name} lacks a cause: {numbers:?}");
            assert!(
                numbers.last() >= Some(&acknowledged),
                "{name} lacks {acknowledged}: {numbers:?}"
            );
        }
    }
    let (claims, count) = (claiming.len(), taken.len());
    eprintln!("{claims} of {count} backups claim one moment");
    let claims_min = match kill_period.as_secs() {
        _ if kill_period.is_zero() => count,
        10.. => count * 4 / 5,
        _ => 1,
    };
    assert!(
        claims >= claims_min,
        "{claims} of {count} backups claim one moment"
    );
}
