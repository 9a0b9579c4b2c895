//! A follower that was away receives entries that the leader has only on its disk.

use crate::client::{Client, GROUP, Told, formed, group, leader_of};
use crate::world::{SEGMENT_BYTES, World, log_options};
use core::assert_matches;
use margay_engine::codes::Code;
use margay_engine::limits::{BACKGROUND_BYTES_PER_SECOND_MIN, LOADS_FOR_FOLLOWERS_MAX};
use margay_types::{GroupId, Index};
use margay_wire::admin::StatusRequest;

/// Sends `count` commands of this many bytes, one after the other.
fn write(world: &mut World, client: &mut Client, count: u64, bytes: usize) {
    let session = client.open(world);
    for sequence in 1..=count {
        let request = client.count_large(world, session, sequence, bytes);
        let answer = client.wait(world, request);
        assert_matches!(answer, Told::Done(_));
    }
}

/// Three nodes, and a client at the leader. One follower was away while `count` commands of 20 KiB were written.
fn one_away(count: u64) -> (World, Client, usize) {
    // The log waits for a follower that is two segments behind, so it is not sent the state instead.
    SEGMENT_BYTES.set(32 << 20);
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let away = (leader + 1) % 3;
    let mut client = Client::connect(&mut world, leader, 1);
    world.isolate(away);
    write(&mut world, &mut client, count, 20 << 10);
    (world, client, away)
}

/// Runs until the follower has everything up to `last`, and calls `meanwhile` before each step. Returns the time that
/// it took.
fn catch_up(
    world: &mut World,
    away: usize,
    last: Index,
    mut meanwhile: impl FnMut(&mut World),
) -> u64 {
    let begun_ns = world.now_ns;
    world.cuts.clear();
    world.until("the one that was away has all", |world| {
        meanwhile(world);
        (group(world, away, GROUP)?.durable >= last).then_some(())
    });
    world.now_ns - begun_ns
}

/// Answers to the first pieces arrive while later pieces are under way. The later ones must not be sent again.
#[test]
fn what_a_follower_lacks_is_sent_to_it_once() {
    let (mut world, client, away) = one_away(300);
    let lacking_bytes = 300 * (20 << 10);
    assert!(lacking_bytes > log_options().pool_bytes);
    let leader = client.place;
    let last = group(&mut world, leader, GROUP).unwrap().last;
    world.carried_bytes.clear();
    catch_up(&mut world, away, last, |_| {});
    let sent_bytes = world.carried_bytes[&(leader, away)];
    assert!(
        sent_bytes < lacking_bytes + lacking_bytes / 4,
        "{sent_bytes} bytes were sent for {lacking_bytes}"
    );
}

/// How long `count` commands of 20 KiB take at the lowest speed of feeds.
fn pace_ns(count: u64) -> u64 {
    count * (20 << 10) * 1_000_000_000 / BACKGROUND_BYTES_PER_SECOND_MIN
}

/// Clients keep writing to the same disks.
#[test]
fn a_follower_far_behind_is_not_sent_everything_at_once() {
    let (mut world, mut client, away) = one_away(300);
    let last = group(&mut world, client.place, GROUP).unwrap().last;
    let session = client.open_many(&mut world, 1)[0];
    let mut sequences = 1..;
    let taken_ns = catch_up(&mut world, away, last, |world| {
        client.count(world, session, (sequences.next().unwrap(), 1), 0);
    });
    assert!(taken_ns > pace_ns(300) / 2, "{taken_ns} ns");
}

/// Entries that were written during the second absence are no reason to send faster.
#[test]
fn a_follower_that_goes_away_twice_is_not_sent_everything_at_once() {
    let (mut world, mut client, away) = one_away(300);
    world.cuts.clear();
    world.steps(15);
    world.isolate(away);
    let session = client.open_many(&mut world, 1)[0];
    let mut sequences = 1..;
    for sequence in sequences.by_ref().take(300) {
        let request = client.count_large(&mut world, session, sequence, 20 << 10);
        client.wait(&mut world, request);
    }
    let last = group(&mut world, client.place, GROUP).unwrap().last;
    let taken_ns = catch_up(&mut world, away, last, |world| {
        client.count(world, session, (sequences.next().unwrap(), 1), 0);
    });
    assert!(taken_ns > pace_ns(300) / 2, "{taken_ns} ns");
}

/// This is the situation after a restart, when the load is over.
#[test]
fn a_follower_is_sent_everything_at_once_when_nobody_writes() {
    let (mut world, client, away) = one_away(700);
    let last = group(&mut world, client.place, GROUP).unwrap().last;
    let taken_ns = catch_up(&mut world, away, last, |_| {});
    assert!(taken_ns < pace_ns(700) / 3 * 2, "{taken_ns} ns");
}

/// Clients write much faster than feeds send when nobody writes. The follower can only catch up because its share
/// grows with the load.
#[test]
fn a_follower_catches_up_however_much_is_written() {
    let (mut world, mut client, away) = one_away(250);
    let session = client.open_many(&mut world, 1)[0];
    world.cuts.clear();
    let mut sequences = 1..;
    let mut lags = Vec::new();
    while lags.last().is_none_or(|lag| *lag > 0) {
        for sequence in sequences.by_ref().take(60) {
            client.count_large(&mut world, session, sequence, 20 << 10);
        }
        world.steps(3);
        let last = group(&mut world, client.place, GROUP).unwrap().last;
        let durable = group(&mut world, away, GROUP).unwrap().durable;
        lags.push(last.number() - durable.number());
        assert!(lags.len() < 25, "{lags:?}");
    }
}

/// The other follower is gone. New commands cannot be committed until this one has everything.
#[test]
fn a_follower_that_the_cluster_waits_for_is_sent_everything_at_once() {
    let (mut world, mut client, away) = one_away(700);
    let last = group(&mut world, client.place, GROUP).unwrap().last;
    let session = client.open_many(&mut world, 1)[0];
    world.crash(3 - away - client.place);
    let mut sequences = 1..;
    let taken_ns = catch_up(&mut world, away, last, |world| {
        client.count(world, session, (sequences.next().unwrap(), 1), 0);
    });
    assert!(taken_ns < pace_ns(700) / 3 * 2, "{taken_ns} ns");
    let answer = client.wait(&mut world, client.last());
    assert_matches!(answer, Told::Done(_));
}

/// On each leader, more groups must read from the disk for a follower than may do so at the same time.
#[test]
fn the_followers_of_many_groups_all_have_their_turn() {
    let groups = u32::try_from(2 * LOADS_FOR_FOLLOWERS_MAX + 8).unwrap();
    let mut world = formed(3, groups);
    let away = (leader_of(&mut world, GROUP).unwrap() + 1) % 3;
    world.isolate(away);
    let mut lasts = Vec::new();
    // The large commands of the last group push the others' entries out of memory.
    for number in 1..=groups {
        let id = GroupId::new(number);
        let leader = world.until("a leader", |world| {
            leader_of(world, id).filter(|leader| *leader != away)
        });
        let mut client = Client::connect(&mut world, leader, 10 + u64::from(number));
        client.group = id;
        let (count, bytes) = if number == groups {
            (25, 200 << 10)
        } else {
            (1, 20 << 10)
        };
        write(&mut world, &mut client, count, bytes);
        lasts.push((id, group(&mut world, leader, id).unwrap().last));
    }
    world.cuts.clear();
    for (id, last) in lasts {
        world.until("the one that was away has all", |world| {
            (group(world, away, id)?.durable >= last).then_some(())
        });
    }
}

/// Checks the leader's health. One follower answers but writes nothing, so its group cannot afford to lose another
/// member. After the follower has everything, no reason may remain.
#[test]
fn a_member_that_lacks_old_entries_is_a_reason_until_it_has_them() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let mut client = Client::connect(&mut world, leader, 1);
    let mut operator = Client::operate(&mut world, leader, 2);
    let session = client.open(&mut world);
    let follower = (leader + 1) % 3;
    world.node(follower).holds_writes = true;
    for sequence in 1..=20 {
        let request = client.count(&mut world, session, (sequence, sequence), 0);
        assert_matches!(client.wait(&mut world, request), Told::Done(_));
    }
    let asked = StatusRequest {
        from_group: GROUP,
        groups_max: 1,
    };
    let mut behind = |world: &mut _| {
        let health = operator.admin(world, &asked).health;
        let code = Code::MemberBehind.number();
        let behind = health.into_iter().find(|reason| reason.code == code);
        behind.map(|reason| reason.text)
    };
    world.steps(250);
    let text = behind(&mut world).expect("it is named after two looks");
    let node = follower + 1;
    assert!(text.starts_with(&format!("node {node} is 2")), "{text}");
    world.node(follower).holds_writes = false;
    world.until("it has them", |world| match behind(world) {
        Some(_) => None,
        None => Some(()),
    });
}
