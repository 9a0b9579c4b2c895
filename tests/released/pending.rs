//! A node stops with events that nobody has received and timers that have not fired. Opened again, it sends and fires
//! them all. Each keyspace has them in a checkpoint in one group, and in the log alone in the other.
//!
//! ```text
//!   alarms   once      was told something; an alarm in five seconds, and one in an hour
//!            often     was told the same; an alarm every second
//!   locks    holder    was granted the lock
//!            patient   waits for it
//!            hasty     waits for five seconds
//!   map      watcher   watches a key, which has changed
//! ```

use crate::alarms::{Alarms, Cancel, News, Set, Tell};
use crate::conversation::{Conversation, Operation};
use crate::directories::{self, PENDING, Written, formats};
use crate::harness::{Cluster, Version};
use crate::programs::{create_keyspaces_with_events, demand_short_client};
use crate::recorded::{Recorded, Session};
use crate::workload::call;
use margay_machine::DecodeOwned;
use margay_resources::lock::{Acquire, Acquired, Locks, Outcome, Release};
use margay_resources::map::{Change, Map, Put, Reach, Watch};
use margay_types::{ClientId, GroupId, Index};
use std::time::Duration;

/// Longer than it takes to make the checkpoints and to stop.
const DELAY: Duration = Duration::from_secs(5);
const PERIOD: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3_600);
const KEY: &[u8] = b"watched";
const LOCK: &str = "door";
const TOLD: &str = "good night";

/// The sessions of the table above, in its order, each with its keyspace and its commands.
fn sessions() -> [(&'static str, Vec<Operation>); 6] {
    let set = |alarm, after, every| {
        call::<Alarms, _>(&Set {
            alarm,
            after,
            every,
        })
    };
    let tell = call::<Alarms, _>(&Tell(TOLD));
    let acquire = |wait| call::<Locks, _>(&Acquire { name: LOCK, wait });
    let (key, reach) = (KEY, Reach::Key);
    let watch = call::<Map, _>(&Watch { key, reach });
    [
        (
            "alarms",
            vec![tell, set(1, DELAY, None), set(2, HOUR, None)],
        ),
        ("alarms", vec![set(1, PERIOD, Some(PERIOD))]),
        ("locks", vec![acquire(None)]),
        ("locks", vec![acquire(None)]),
        ("locks", vec![acquire(Some(DELAY))]),
        ("map", vec![watch, put(b"before")]),
    ]
}

fn put(value: &[u8]) -> Operation {
    call::<Map, _>(&Put { key: KEY, value })
}

/// Makes the files: one version forms the cluster, and one writes.
pub(crate) fn make(founder: Version, writer: Version) -> Written {
    let cluster = PENDING.form(founder, writer);
    create_keyspaces_with_events(writer, &cluster);
    let mut opened = Vec::new();
    for at in 0..2 {
        for (keyspace, commands) in sessions() {
            let client = ClientId::new([u8::try_from(opened.len() + 1).expect("few"); 16]);
            let group = cluster.groups_of(keyspace)[at];
            opened.push((Conversation::open(&cluster, client, group), commands));
        }
    }
    let mut recorded = Recorded::default();
    for (mut conversation, commands) in opened {
        commands.into_iter().for_each(|it| conversation.run(it));
        recorded.sessions.push(conversation.session);
    }
    directories::write_until_there_are_checkpoints(&cluster);
    let replicas = cluster.nodes[0].replicas().expect("it runs");
    recorded.applied = replicas.iter().map(|it| (it.group, it.applied)).collect();
    Written::left_by(cluster, &recorded)
}

/// Opens the files with a server of this version, and demands all events. Returns where the timers of five seconds
/// fired: on a busy host, that can be before the files were made.
pub(crate) fn demand(version: Version, written: &Written) -> Vec<(GroupId, Index)> {
    let (recorded, mut cluster) = (written.recorded(), PENDING.open(version, written));
    // Commands that are sent again publish nothing again.
    directories::demand_sessions(&cluster, &recorded);
    let (of_groups, []) = recorded.sessions.as_chunks() else {
        panic!("sessions are missing: {recorded:?}");
    };
    let mut fired = Vec::new();
    for [once, often, holder, patient, hasty, watcher] in of_groups {
        fired.push((once.group, demand_alarm(&cluster, once)));
        demand_rounds(&cluster, often, stopped_at(&recorded, often.group));
        fired.push((hasty.group, demand_lock(&cluster, [holder, patient, hasty])));
        demand_watch(&cluster, watcher);
    }
    demand_short_client(version, &cluster);
    cluster.nodes[0].stop();
    directories::verify(&cluster, version);
    fired
}

fn stopped_at(recorded: &Recorded, group: GroupId) -> Index {
    let applied = recorded.applied.iter().find(|(it, _)| *it == group);
    applied.expect("the node has every group").1
}

/// The output of a session's last command.
fn output<T: DecodeOwned>(session: &Session) -> T {
    let last = session.commands.last().expect("each has a command");
    T::decode(&last.answer).expect("it decodes")
}

fn next<E>(events: &mut impl Iterator<Item = (Index, E)>) -> (Index, E) {
    events.next().expect("they have no end")
}

fn demand_alarm(cluster: &Cluster, session: &Session) -> Index {
    let mut once = Conversation::resume(cluster, session);
    once.run(call::<Alarms, _>(&Cancel(2)));
    assert!(output::<bool>(&once.session), "the far timer is still set");
    let mut events = once.events::<News>();
    assert_eq!(next(&mut events).1, News::Told(TOLD.to_owned()));
    let (index, news) = next(&mut events);
    assert_eq!(news, News::Rang { alarm: 1, round: 1 });
    index
}

/// The timer repeats after the stop, and no round is missing.
fn demand_rounds(cluster: &Cluster, session: &Session, stopped_at: Index) {
    let mut events = Conversation::resume(cluster, session).events::<News>();
    assert_eq!(next(&mut events).1, News::Told(TOLD.to_owned()));
    for (round, (index, news)) in (1..).zip(events) {
        assert_eq!(news, News::Rang { alarm: 1, round });
        if index > stopped_at {
            break;
        }
    }
    let mut often = Conversation::resume(cluster, session);
    often.run(call::<Alarms, _>(&Cancel(1)));
    assert!(output::<bool>(&often.session), "it goes on");
}

fn demand_lock(cluster: &Cluster, [holder, patient, hasty]: [&Session; 3]) -> Index {
    let fence_of = |session| match output(session) {
        Acquired::Granted { fence } | Acquired::Queued { fence } => fence,
        Acquired::Refused(refused) => panic!("{refused:?}"),
    };
    let demand_outcome = |session, is_granted| {
        let (index, outcome) = next(&mut Conversation::resume(cluster, session).events());
        let expected = Outcome {
            name: LOCK.to_owned(),
            fence: fence_of(session),
            is_granted,
        };
        assert_eq!(expected, outcome);
        index
    };
    demand_outcome(holder, true);
    let gave_up = demand_outcome(hasty, false);
    let fence = fence_of(holder);
    Conversation::resume(cluster, holder).run(call::<Locks, _>(&Release { fence }));
    assert!(demand_outcome(patient, true) > gave_up);
    gave_up
}

fn demand_watch(cluster: &Cluster, session: &Session) {
    let mut watcher = Conversation::resume(cluster, session);
    watcher.run(put(b"after"));
    let values = ["before", "after"].into_iter();
    for (value, (index, change)) in values.zip(watcher.events::<Change>()) {
        let expected = Change::Put {
            key: KEY.to_vec(),
            version: index.number(),
            value: Some(value.into()),
        };
        assert_eq!(change, expected);
    }
}

#[test]
fn events_and_timers_that_a_release_left_pending_arrive_and_fire() {
    for format in &formats()[2..] {
        let written = Written::read(format, PENDING.name);
        let fired = demand(Version::Today, &written);
        assert_eq!(fired.len(), 4);
        for (group, index) in fired {
            let stopped_at = stopped_at(&written.recorded(), group);
            assert!(index > stopped_at, "{group} fired at {index} already");
        }
    }
}
