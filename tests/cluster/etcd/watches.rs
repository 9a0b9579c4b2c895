//! Watchers that begin in the past, get no events, or do not read.

use super::door::{Door, base64, changed_at, cluster, number, revision};
use super::grpc::{Grpc, Message};
use crate::harness::eventually;
use serde_json::{Value, json};

/// Each comes alone, so its history is read while it is created.
#[test]
fn watchers_that_resume_one_by_one_get_their_own_history_once() {
    let cluster = cluster(1);
    let door = Door::start(&cluster);
    let grpc = Grpc::connect(&door);
    let large = "v".repeat(40_000);
    let revisions =
        [("a", "1"), ("b", "2"), ("a", "3"), ("c", &large)].map(|(key, it)| grpc.put(key, it));
    let mut stream = grpc.watch(&Message::of("quiet"));
    let later = grpc.put("a", "5");
    for (key, from, wanted) in [
        ("a", 0, &[revisions[0], revisions[2], later][..]),
        ("a", 1, &[revisions[2], later]),
        ("b", 0, &[revisions[1]]),
        ("c", 0, &[revisions[3]]),
    ] {
        stream.send(&Message::of(
            Message::of(key).with_number(3, revisions[from]),
        ));
        assert_eq!(stream.receive().unwrap().number(3), 1);
        let events = stream.events(wanted.len());
        let found = Vec::from_iter(events.iter().map(|it| it.field(2).number(3)));
        assert_eq!(found, wanted, "{key}");
    }
    door.call("kv/compaction", &json!({"revision": later}));
    stream.send(&Message::of(Message::of("a").with_number(3, revisions[0])));
    assert_eq!(stream.receive().unwrap().number(3), 1);
    assert_eq!(stream.receive().unwrap().number(5), later);
}

#[test]
fn a_watch_replays_the_history_that_is_left_and_goes_on_in_the_present() {
    let cluster = cluster(1);
    let door = Door::start(&cluster);
    for value in ["one", "two", "three"] {
        door.put("a", value);
    }
    door.call("kv/compaction", &json!({"revision": 3}));
    let from = |start: u64| json!({"key": base64("a"), "start_revision": start, "prev_kv": true});
    let too_old = door.watch(&from(2)).result();
    assert_eq!(too_old["canceled"], true);
    assert_eq!(number(&too_old["compact_revision"]), 3);

    let mut watch = door.watch(&from(3));
    door.put("other", "");
    door.call("kv/deleterange", &json!({"key": base64("a")}));
    door.put("a", "again");
    let events = watch.events_through(7);
    let revisions: Vec<u64> = events.iter().map(changed_at).collect();
    assert_eq!(revisions, [3, 4, 6, 7]);
    assert_eq!(events[1]["prev_kv"]["value"], base64("two"));
    assert_eq!(events[2]["type"], "DELETE");
    assert_eq!(events[2]["prev_kv"]["value"], base64("three"));
    assert_eq!(events[3]["kv"]["value"], base64("again"));
    assert_eq!(events[3]["prev_kv"], Value::Null);

    // An open stream does not hold up the end.
    door.stop();
    assert_eq!(watch.message()["error"]["code"], 14);
    assert_eq!(watch.line(), None);
}

#[test]
fn progress_reaches_the_revision_of_the_store_and_never_overtakes_an_event() {
    let cluster = cluster(1);
    let door = Door::start(&cluster);
    let grpc = Grpc::connect(&door);
    let mut asking = grpc.watch(&Message::of("a"));
    let mut idle = door.watch(&json!({"key": base64("idle"), "progress_notify": true}));
    let mut last = 0;
    for _ in 0..20 {
        let changed = grpc.put("a", "");
        last = grpc.put("other", "");
        asking.send(&Message::default().with(3, ""));
        assert_eq!(asking.events(1)[0].field(2).number(3), changed);
        let progress = asking.receive().unwrap();
        let watcher = progress.number(2).cast_signed();
        assert_eq!((watcher, progress.revision()), (-1, last));
        assert_eq!(progress.all(11), []);
    }
    eventually("periodic progress", || {
        let progress = idle.result();
        assert_eq!(progress["events"], Value::Null);
        (revision(&progress) == last).ok_or(progress)
    });
}

/// All calls share one connection, as those of etcd's clients do.
#[test]
fn a_watcher_that_does_not_read_holds_up_nobody_and_later_gets_everything() {
    let cluster = cluster(1);
    let door = Door::start(&cluster);
    let grpc = Grpc::connect(&door);
    let lease = grpc.call("Lease/LeaseGrant", &Message::default().with_number(1, 600));
    let lease = Message::default().with_number(1, lease.unwrap().number(2));
    let mut renewals = grpc.open("Lease/LeaseKeepAlive");
    let [mut stalled, mut reading] = [(); 2].map(|()| grpc.watch(&Message::of("a")));
    let (mut seen, large) = (Vec::new(), vec![7; 1_200_000]);
    for round in 0..100_u8 {
        // The small values fill the buffers of the stream. Then the large ones, each with its predecessor, push what
        // the watcher lacks out of the 64 MiB that the door keeps.
        if round >= 68 {
            grpc.put("large", &large);
        }
        let changed = grpc.put("a", [round; 8_000]);
        seen.extend(reading.events(1));
        assert_eq!(seen[usize::from(round)].field(2).number(3), changed);
        renewals.send(&lease);
        assert_eq!(renewals.receive().unwrap().number(3), 600);
    }
    assert!(stalled.events(seen.len()) == seen);
    let changed = grpc.put("a", "last");
    assert_eq!(stalled.events(1)[0].field(2).number(3), changed);
}

/// The door does not read long values that nobody watches, so it must read them for a watcher that comes later.
#[test]
fn a_late_watcher_gets_the_long_values_that_nobody_had_wanted() {
    let cluster = cluster(1);
    let door = Door::start(&cluster);
    let mut early = door.watch(&json!({"key": base64("early")}));
    let values = ["a".repeat(600), "b".repeat(200_000), "c".to_owned()];
    let mut last = 0;
    for value in &values {
        door.put("late", value);
        last = door.put("early", value);
    }
    let early = early.events_through(last);
    let late = json!({"key": base64("late"), "start_revision": 2, "prev_kv": true});
    let late = door.watch(&late).events_through(last - 1);
    for events in [&early, &late] {
        let found: Vec<_> = events.iter().map(|it| &it["kv"]["value"]).collect();
        assert!(found.into_iter().eq(&values.each_ref().map(base64)));
    }
    assert!(late[2]["prev_kv"]["value"] == base64(&values[1]));
}
