//! A node whose disk is full: a small file system of its own, in a file beside its data, which only its own process
//! sees mounted.

use crate::harness::{
    Cluster, Load, Node, Queue, Shape, Verb, after, bytes_below, eventually, is_root, name_spaces,
    node_on, pass, replica, skip, take_turn_alone, text,
};
use margay_engine::limits::DISK_SEGMENTS_MIN;
use margay_types::GroupId;
use margay_wire::admin::SpaceMark;
use rustix::process::Signal;
use std::fs::{self, File};
use std::io::Write as _;
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// Commands that fill segments quickly, though not before a mark is seen.
const LARGE: Shape = Shape {
    sessions_per_group: 4,
    in_flight: 2,
    command_bytes: 64 << 10,
};

/// Room for a log of a few segments, and for little else.
const DISK_BYTES: u64 = 160 << 20;

/// Two segments in use, and the spare ones.
const LOG_BYTES: u64 = 5 * (8 << 20);

/// Makes the image `$0.img`, with the files of the directory `$0` in its folder `data`.
const MAKE: &str = "mkfs.ext4 -q -F -m 0 \"$0.img\" && mount -o loop \"$0.img\" \"$0.disk\" && mkdir \"$0.disk/data\" \
                    && cp -a --sparse=never \"$0/.\" \"$0.disk/data\"";
/// Puts that folder in the place of the directory.
const MOUNT: &str = "mount -o loop \"$0.img\" \"$0.disk\" && mount --bind \"$0.disk/data\" \"$0\"";

/// Where the file system of a node is mounted, for its process alone.
struct SmallDisk {
    mounted: PathBuf,
}

impl SmallDisk {
    /// Moves a node that does not run onto a small disk; nothing, and a line that says so, where the host has none.
    fn under(node: &mut Node) -> Option<Self> {
        if !is_root() {
            skip("root", "a loop device takes root");
            return None;
        }
        let spaces = name_spaces(&["--mount"])?;
        let beside = |ending: &str| PathBuf::from(format!("{}.{ending}", text(node.data())));
        let image = File::create(beside("img")).expect("the directory is ours");
        image.set_len(DISK_BYTES).expect("a file may have holes");
        fs::create_dir(beside("disk")).expect("the directory is ours");
        let through = |shell: &str| {
            let mut words = spaces.clone();
            words.extend(after(shell, text(node.data())));
            words
        };
        let making = through(MAKE);
        let made = Command::new(&making[0])
            .args(&making[1..])
            .arg("true")
            .output();
        let made = made.expect("unshare is there");
        if !made.status.success() {
            let why = String::from_utf8_lossy(&made.stderr).into_owned();
            skip("loop", &format!("no file system in a file: {why}"));
            return None;
        }
        let mounted = beside("disk");
        node.start_through(through(MOUNT));
        Some(Self { mounted })
    }

    /// Bytes of the files of the node.
    fn used_bytes(&self, node: &Node) -> u64 {
        let ballast = self.ballast(node);
        let mounted = ballast.parent().expect("it lies in a directory");
        bytes_below(&mounted.join("data"))
    }

    /// As the node sees it.
    fn ballast(&self, node: &Node) -> PathBuf {
        let root = PathBuf::from(format!("/proc/{}/root", node.process().id()));
        let inside = self.mounted.strip_prefix("/").expect("paths are absolute");
        root.join(inside).join("ballast")
    }

    /// Takes all that is left.
    fn fill(&self, node: &Node) {
        let mut ballast = File::create(self.ballast(node)).expect("the disk is mounted");
        for piece in [1 << 20, 4 << 10, 1] {
            while ballast.write_all(&vec![7; piece]).is_ok() {}
        }
        ballast.sync_all().expect("it has its blocks");
    }

    fn make_room(&self, node: &Node) {
        fs::remove_file(self.ballast(node)).expect("it was written");
    }
}

fn space(node: &Node) -> Result<SpaceMark, String> {
    let status = node.status()?;
    let shard = status.shards.first().ok_or("a node has a shard")?;
    Ok(shard.space)
}

fn applied(node: &Node, group: GroupId) -> Result<margay_types::Index, String> {
    Ok(replica(node, group)?.applied)
}

/// The other follower is away, so that nothing can be let go of: the full node takes no more entries and says why, is
/// killed, and starts again on the full disk. When the other one is back the cluster goes on, and the full node makes
/// room by itself, although nothing else on its disk goes: its log goes round in what it has, and grows when there is
/// room.
#[test]
fn a_node_on_a_full_disk_restarts_and_makes_room_by_itself() {
    take_turn_alone();
    let mut cluster = Cluster::with_groups(1);
    let group = cluster.groups()[0];
    let leader = cluster.leader(group);
    let (full, away) = ((leader + 1) % 3, (leader + 2) % 3);
    assert!(cluster.nodes[full].stop().success());
    let Some(disk) = SmallDisk::under(&mut cluster.nodes[full]) else {
        return;
    };
    cluster.nodes[full].start();
    let mut load = Load::start(&cluster, LARGE);
    load.advance(100);
    // A log that never had more than two segments has nothing to make room of.
    eventually("some segments", || {
        match disk.used_bytes(&cluster.nodes[full]) {
            LOG_BYTES.. => Ok(()),
            too_few => {
                load.advance(10);
                Err(too_few)
            }
        }
    });
    disk.fill(&cluster.nodes[full]);
    cluster.nodes[away].kill();
    // Which mark it stands at depends on whose entries came last: the leader takes no more once a quorum lacks room.
    eventually("a mark, and what it means", || {
        let health = cluster.operator(&["health"]);
        let said = String::from_utf8_lossy(&health.stdout).into_owned();
        let is_told = said.contains("M212") && said.contains("are refused");
        is_told.ok_or(said)
    });
    cluster.nodes[full].kill();
    cluster.nodes[full].start();
    cluster.nodes[away].start();
    load.advance(500);
    let wanted = applied(&cluster.nodes[cluster.leader(group)], group).expect("it answers");
    eventually("it goes on", || {
        let there = replica(&cluster.nodes[full], group)?;
        let led = replica(&cluster.nodes[cluster.leader(group)], group)?;
        (there.applied >= wanted).ok_or(format!("{there:?} {led:?}"))
    });
    let small = disk.used_bytes(&cluster.nodes[full]);
    disk.make_room(&cluster.nodes[full]);
    cluster.nodes[away].kill();
    eventually("a log that grows", || {
        load.advance(10);
        let bytes = disk.used_bytes(&cluster.nodes[full]);
        (bytes > small).ok_or(bytes)
    });
    cluster.nodes[away].start();
    load.finish();
    eventually("room", || match space(&cluster.nodes[full])? {
        SpaceMark::Free => Ok(()),
        SpaceMark::Soft | SpaceMark::Hard => Err("not yet".to_owned()),
    });
    cluster.finish();
}

#[test]
fn a_command_keeps_its_lock_while_the_disk_is_full() {
    let mut cluster = Cluster::one_with_locks();
    cluster.succeeds(&["keyspace", "create", "kv", "--machine", "map"]);
    assert!(cluster.nodes[0].stop().success());
    let Some(disk) = SmallDisk::under(&mut cluster.nodes[0]) else {
        return;
    };
    cluster.nodes[0].start();
    let job = "trap 'exit 42' USR1; echo held; sleep 300 & wait";
    let mut holder = Verb::start(
        &cluster,
        &["lock", "a", "--ttl", "5s", "--", "sh", "-c", job],
    );
    holder.says("held");
    disk.fill(&cluster.nodes[0]);
    let value = cluster.directory().join("value");
    fs::write(&value, vec![7; 900_000]).expect("the directory is ours");
    let is_refused = |key: u32| {
        let put = ["kv", "put", "kv", &key.to_string(), "--file", text(&value)];
        !cluster.operator_within(&put, "1s").status.success()
            && space(&cluster.nodes[0]) != Ok(SpaceMark::Free)
    };
    assert!((0..200).any(is_refused), "the disk has room");
    pass(Duration::from_secs(5));
    holder.signal(Signal::USR1);
    holder.demand_exit(42);
}

/// Starts a new node with segments of 4 MiB on a disk in memory, and gives it the keyspace `kv`.
fn new_node_on_disk(mebibytes: usize, machine: &str) -> Option<Cluster> {
    let mut cluster = Cluster::blank(0);
    let mut node = node_on(&cluster.directory().join("n1"));
    fs::create_dir(node.data()).expect("the directory is ours");
    let mount =
        format!(r#"mount -t tmpfs -o size={mebibytes}m none "$0" && "$1" format --data "$0""#);
    node.start_through([name_spaces(&["--mount"])?, after(&mount, text(node.data()))].concat());
    node.add_setting("log.segment_bytes=4MiB");
    node.start();
    let address = node.address();
    cluster.nodes.push(node);
    cluster.succeeds(&["bootstrap", "--name", "new", "--nodes", &address]);
    cluster.succeeds(&["keyspace", "create", "kv", "--machine", machine]);
    Some(cluster)
}

/// Puts large values until the log stays full, and deletes `1 / divisor` of them. Then a put must succeed again.
fn demand_recovery_by_deleting(cluster: &Cluster, divisor: usize) {
    let value = cluster.directory().join("value");
    fs::write(&value, vec![7; 900_000]).expect("the directory is ours");
    let is_put = |key: usize| {
        let put = ["kv", "put", "kv", &key.to_string(), "--file", text(&value)];
        cluster.operator_within(&put, "2s").status.success()
    };
    // Several writers at once make the state as large as it can get before the log notices that it is full.
    let next_key = AtomicUsize::new(0);
    let fill = || {
        while is_put(next_key.fetch_add(1, Ordering::Relaxed))
            || space(&cluster.nodes[0]) == Ok(SpaceMark::Free)
        {
            assert!(next_key.load(Ordering::Relaxed) < 500, "the disk has room");
        }
    };
    std::thread::scope(|scope| (0..8).for_each(|_| drop(scope.spawn(fill))));
    let count = next_key.into_inner();
    for key in 0..count / divisor {
        cluster.operator(&["kv", "delete", "kv", &key.to_string()]);
    }
    eventually("a put", || is_put(0).ok_or(count));
}

#[test]
fn a_new_node_recovers_from_a_full_disk_by_deleting_half_of_its_data() {
    if let Some(cluster) = new_node_on_disk(96, "map") {
        demand_recovery_by_deleting(&cluster, 2);
    }
}

/// A queue keeps its entries, so the log needs one more spare segment.
#[test]
fn the_smallest_disk_that_a_first_start_accepts_recovers_by_deleting() {
    // The disk has one more MiB for the small files.
    if let Some(cluster) = new_node_on_disk(4 * DISK_SEGMENTS_MIN + 1, "kv") {
        Queue::create_keyspace(&cluster);
        cluster.succeeds(&["queue", "push", "jobs", "first"]);
        demand_recovery_by_deleting(&cluster, 1);
    }
}

/// Nothing else on the disk goes: the room comes from the items.
#[test]
fn a_full_disk_is_emptied_by_acknowledging() {
    take_turn_alone();
    let mut cluster = Cluster::one_with_locks();
    Queue::create_keyspace(&cluster);
    assert!(cluster.nodes[0].stop().success());
    let Some(disk) = SmallDisk::under(&mut cluster.nodes[0]) else {
        return;
    };
    cluster.nodes[0].start();
    let mut pusher = Queue::open(&cluster, "jobs");
    let mut pushed = 512;
    pusher.push(0..pushed);
    disk.fill(&cluster.nodes[0]);
    while space(&cluster.nodes[0]) == Ok(SpaceMark::Free) {
        let is_answered = pusher.try_push(pushed..pushed + 8, Duration::from_secs(1));
        // One that is not answered waits for room, and later ones wait behind it.
        pushed += 8;
        assert!(is_answered || pushed < 4_000, "no mark is reached");
    }
    cluster.nodes[0].kill();
    cluster.nodes[0].start();
    let (mut taker, mut drained) = (Queue::open(&cluster, "jobs"), 0);
    eventually("all items, and room", || {
        drained = taker.drain(drained).end;
        let mark = space(&cluster.nodes[0]);
        let is_done = drained == pushed && mark == Ok(SpaceMark::Free);
        is_done.ok_or((drained, pushed, mark))
    });
    pusher.push(pushed..pushed + 128);
    assert_eq!(taker.drain(pushed), pushed..pushed + 128);
}

/// Returns one node with the keyspaces `large`, which has 90 MB, and `small`.
fn one_node_with_two_keyspaces() -> Cluster {
    let cluster = Cluster::blank(1);
    cluster.succeeds(&[
        "bootstrap",
        "--name",
        "prod",
        "--nodes",
        &cluster.endpoints()[0],
    ]);
    let (mut random, file) = (
        margay_types::Random::new(1),
        cluster.directory().join("value"),
    );
    let value = Vec::from_iter((0..125_000).flat_map(|_| random.next_number().to_le_bytes()));
    fs::write(&file, value).expect("it is ours");
    for name in ["large", "small"] {
        cluster.succeeds(&["keyspace", "create", name, "--machine", "map"]);
    }
    for key in 0..90 {
        cluster.succeeds(&[
            "kv",
            "put",
            "large",
            &key.to_string(),
            "--file",
            text(&file),
        ]);
    }
    cluster
}

#[test]
fn growth_skips_a_node_on_which_the_group_does_not_fit_until_it_has_room() {
    take_turn_alone();
    let mut cluster = one_node_with_two_keyspaces();
    for name in ["second", "third"] {
        let mut new = cluster.stranger(name);
        if SmallDisk::under(&mut new).is_none() {
            return;
        }
        new.start();
        cluster.nodes.push(new);
        cluster.operator(&["node", "join", cluster.endpoints().last().unwrap()]);
    }
    let replica_count = |cluster: &Cluster, name| {
        let shown = cluster.succeeds(&["keyspace", "show", name, "-o", "json"]);
        let shown: serde_json::Value = serde_json::from_str(&shown).unwrap();
        shown["groups"][0]["replicas"].as_array().unwrap().len()
    };
    eventually(
        "health names the lack of room, and the small keyspace has grown",
        || {
            let said = String::from_utf8_lossy(&cluster.operator(&["health"]).stdout).into_owned();
            let counts = ["large", "small"].map(|it| replica_count(&cluster, it));
            (said.contains("has no room for a replica") && counts == [1, 3]).ok_or((said, counts))
        },
    );
    assert!(
        cluster
            .nodes
            .iter()
            .all(|it| space(it) == Ok(SpaceMark::Free))
    );
    cluster.succeeds(&["kv", "put", "small", "a", "b"]);
    for key in 5..90 {
        cluster.succeeds(&["kv", "delete", "large", &key.to_string()]);
    }
    cluster.succeeds(&[
        "backup",
        "create",
        "--to",
        text(&cluster.directory().join("backup")),
    ]);
    eventually("the keyspace grows once it fits", || {
        let count = replica_count(&cluster, "large");
        (count == 3).ok_or(count)
    });
}
