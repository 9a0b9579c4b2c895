//! States that are large for their disk.

use crate::client::{Client, GROUP, Session, Told, formed};
use crate::histories::ask;
use crate::options::create_map;
use crate::world::World;
use core::assert_matches;
use margay_engine::codes::Code;
use margay_engine::storage::SpaceLevel;
use margay_resources::map::{Delete, Put};
use margay_wire::admin::StatusRequest;

const LARGE_BYTES: usize = 200 << 10;

/// A `map` on one node, with its session and the number of its last command.
struct Store(World, Client, Session, u64);

impl Store {
    fn on_disk(capacity_mib: u64, reserves_checkpoints: bool) -> Self {
        let mut world = formed(1, 0);
        world.crash(0);
        world.nodes[0].reserves_checkpoints = reserves_checkpoints;
        world.start(0);
        world.steps(100);
        create_map(&mut world);
        world.nodes[0].disk.set_capacity_bytes(capacity_mib << 20);
        let mut client = Client::connect(&mut world, 0, 1);
        let session = client.open(&mut world);
        Self(world, client, session, 0)
    }

    /// Waits a little after each attempt, and for up to `steps` in all.
    fn patiently(&mut self, steps: usize, attempt: impl Fn(&mut Self) -> bool) -> bool {
        (0..steps).any(|_| {
            self.0.steps(1);
            attempt(self)
        })
    }

    fn reason(&mut self, code: Code) -> Option<String> {
        let asked = StatusRequest {
            from_group: GROUP,
            groups_max: 1,
        };
        let health = ask(&mut self.0, 0, &asked).health;
        health
            .into_iter()
            .find(|it| it.code == code.number())
            .map(|it| it.text)
    }

    /// Puts new keys until the disk is full. Returns their number, and the least room that the log has had.
    fn filled(capacity_mib: u64, reserves_checkpoints: bool) -> (Self, u8, SpaceLevel) {
        let (mut store, mut count, mut worst) = (
            Self::on_disk(capacity_mib, reserves_checkpoints),
            0,
            SpaceLevel::Free,
        );
        let mut refusals = 0;
        while refusals < 100 {
            let is_done = store.put(count);
            (count, refusals) = if is_done {
                (count + 1, 0)
            } else {
                (count, refusals + 1)
            };
            store.0.steps(1);
            worst = worst.max(store.0.shard(0).space_level());
        }
        (store, count, worst)
    }

    fn put(&mut self, key: u8) -> bool {
        self.send(
            1,
            &Put {
                key: &[key],
                value: &[7; LARGE_BYTES],
            },
        )
    }

    fn send(&mut self, operation: u16, command: &impl serde::Serialize) -> bool {
        let Self(world, client, session, last) = self;
        let payload = postcard::to_allocvec(command).unwrap();
        let request = client.command(
            world,
            *session,
            (*last + 1, *last + 1),
            (operation, &payload),
        );
        let is_done = matches!(client.wait(world, request), Told::Done(_));
        *last += u64::from(is_done);
        is_done
    }
}

/// The last checkpoint is larger than all the room that is left, and the next one cannot be finished.
#[test]
fn a_large_state_that_fills_the_disk_leaves_the_reserve_and_can_be_deleted() {
    for capacity_mib in (30..=60).step_by(6) {
        let (mut store, count, worst) = Store::filled(capacity_mib, false);
        assert_eq!(worst, SpaceLevel::Soft, "{capacity_mib} MiB");
        for key in 0..count {
            // The checkpoint that frees the disk may need the reserve for a moment.
            let is_done = store.patiently(50, |it| it.send(2, &Delete { key: &[key] }));
            assert!(is_done, "{capacity_mib} MiB, key {key} of {count}");
        }
        store.0.steps(300);
        assert!((0..20).all(|key| store.put(key)), "{capacity_mib} MiB");
    }
}

/// Small values count three times their bytes in the size that a `map` tells.
#[test]
fn a_checkpoint_of_small_values_may_use_the_reserve_that_it_fits_into() {
    let mut world = formed(1, 0);
    create_map(&mut world);
    let mut client = Client::connect(&mut world, 0, 1);
    let session = client.open(&mut world);
    let mut store = Store(world, client, session, 0);
    for batch in 0..160_u32 {
        let Store(world, client, session, last) = &mut store;
        let (acknowledged, mut request) = (*last + 1, 0);
        for key in batch * 100..(batch + 1) * 100 {
            *last += 1;
            let payload = postcard::to_allocvec(&Put {
                key: &key.to_be_bytes(),
                value: &[7; 80],
            })
            .unwrap();
            request = client.command(world, *session, (*last, acknowledged), (1, &payload));
        }
        assert_matches!(client.wait(world, request), Told::Done(_));
    }
    store.0.nodes[0].disk.set_capacity_bytes(0);
    for round in 0..30 {
        let is_done = store.patiently(300, |it| it.put(0));
        assert!(is_done, "round {round}");
    }
}

/// Sessions go on writing for a long time before somebody deletes.
#[test]
fn with_a_reserve_deleting_a_part_lets_writes_go_on() {
    for capacity_mib in [21, 24, 30] {
        let (mut store, count, worst) = Store::filled(capacity_mib, true);
        assert_eq!(worst, SpaceLevel::Soft, "{capacity_mib} MiB");
        // With such small segments, the marks take much of the disk.
        assert!(
            u64::from(count) >= capacity_mib,
            "{capacity_mib} MiB took {count} values"
        );
        let told = store.reason(Code::LittleSpace).unwrap();
        assert!(told.contains("MiB for the next checkpoints"), "{told}");
        for round in 0..150 {
            let absent = Delete { key: &[9; 60_000] };
            assert!(
                store.patiently(100, |it| it.send(2, &absent)),
                "{capacity_mib} MiB, round {round}"
            );
            store.0.steps(3);
        }
        for key in 0..count / 3 {
            assert!(store.patiently(100, |it| it.send(2, &Delete { key: &[key] })));
        }
        assert!(store.patiently(300, |it| it.put(0)), "{capacity_mib} MiB");
    }
}

/// The usual checkpoint would come when the entries have taken its room.
#[test]
fn a_state_of_a_third_of_the_disk_is_overwritten_for_ever() {
    let mut store = Store::on_disk(30, false);
    for round in 0..400_u32 {
        let key = u8::try_from(round % 36).unwrap();
        assert!(store.patiently(100, |it| it.put(key)), "round {round}");
        store.0.steps(5);
    }
}

#[test]
fn health_warns_while_a_checkpoint_still_fits() {
    let mut store = Store::on_disk(30, false);
    let count = (0..100).position(|key| {
        assert!(store.patiently(100, |it| it.put(key)));
        store.0.steps(20);
        store.reason(Code::LittleHeadroom).is_some()
    });
    let count = u8::try_from(count.unwrap()).unwrap();
    assert!(count > 30, "warned at {count} values");
    for key in 0..count / 2 {
        assert!(store.send(2, &Delete { key: &[key] }));
    }
    store.0.steps(200);
    assert_eq!(store.reason(Code::LittleHeadroom), None);
    assert!((0..200).all(|_| store.patiently(100, |it| it.put(0))));
}
