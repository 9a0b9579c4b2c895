//! Reads the snapshots of real etcds, those of the writer, and damaged ones.

use super::import::add_role;
use super::pages::{BRANCH, HEADER_BYTES};
use super::reader::{Reader, SnapshotError};
use super::schema::HASH_BYTES;
use super::writer::{Buckets, Layout};
use super::{ImportedSnapshot, SnapshotFile};
use crate::etcd::protocol::accounts::{Permission, StoredRole};
use margay_machine::{Host, Registry};
use margay_resources::kv::{Import, Kv, Manage};
use margay_types::Random;
use std::collections::BTreeMap;
use std::io::Cursor;

const PAGE_BYTES: usize = 4_096;

/// `tests/etcd/snapshots/make` says what they hold.
fn real(version: &str) -> Vec<u8> {
    match version {
        "3.4" => include_bytes!("../../../../tests/etcd/snapshots/3.4.db").to_vec(),
        "3.5" => include_bytes!("../../../../tests/etcd/snapshots/3.5.db").to_vec(),
        "3.6" => include_bytes!("../../../../tests/etcd/snapshots/3.6.db").to_vec(),
        _ => include_bytes!("../../../../tests/etcd/snapshots/3.7.db").to_vec(),
    }
}

/// Without the hash, changed bytes reach the reader.
fn without_hash(version: &str) -> Vec<u8> {
    let file = real(version);
    file[..file.len() - HASH_BYTES].to_vec()
}

fn import(file: &[u8], keeps_revision: bool) -> Result<ImportedSnapshot, SnapshotError> {
    SnapshotFile::open(Cursor::new(file))?.import(keeps_revision)
}

/// Returns its bytes, which a node must be able to read.
fn checkpoint(imported: &ImportedSnapshot) -> Vec<u8> {
    let mut bytes = Vec::new();
    imported.state.encode(&mut bytes);
    Host::restore(&Registry::new().machine::<Kv>("kv"), &bytes).unwrap();
    bytes
}

#[test]
fn snapshots_of_real_etcds_are_read_and_always_give_the_same_state() {
    for version in ["3.4", "3.5", "3.6", "3.7"] {
        let it = import(&real(version), true).unwrap();
        assert_eq!(
            [it.revision, it.compacted, it.keys, it.leases, it.users],
            [208, 204, 103, 1, 3]
        );
        assert!(it.is_auth_enabled && it.has_hash);
        assert_eq!(
            checkpoint(&it),
            checkpoint(&import(&real(version), true).unwrap())
        );
        let db = import(&without_hash(version), false).unwrap();
        assert!(!db.has_hash && db.keys == it.keys && db.bytes <= it.bytes);
        checkpoint(&db);
    }
}

#[test]
fn each_kind_of_bad_file_is_refused_with_its_cause() {
    let whole = real("3.7");
    let (mut flipped, mut circle) = (whole.clone(), without_hash("3.7"));
    flipped[whole.len() / 2] ^= 1;
    for (number, page) in (0_u64..).zip(circle.chunks_mut(PAGE_BYTES)) {
        if page[..8] == number.to_le_bytes() && page[8..10] == BRANCH.to_le_bytes() {
            page[HEADER_BYTES + 8..][..8].copy_from_slice(&number.to_le_bytes());
        }
    }
    for (file, words) in [
        (&whole[..whole.len() - 1], "cut short"),
        (&whole[..whole.len() - 100], "cut short"),
        (&whole[..3 * PAGE_BYTES], "cut short"),
        (&whole[..100], "cut short"),
        (&flipped, "SHA-256 differs"),
        (&circle, "form a circle"),
        (&whole[1..], "no snapshot"),
        (&[], "no snapshot"),
    ] {
        let error = import(file, true).unwrap_err().to_string();
        assert!(error.contains(words), "{error}");
    }
}

/// `MARGAY_SNAPSHOT_ROUNDS` asks for more.
#[test]
fn no_changed_bytes_make_the_import_panic_or_give_a_state_that_cannot_be_restored() {
    let rounds = std::env::var("MARGAY_SNAPSHOT_ROUNDS").map_or(2_000, |it| it.parse().unwrap());
    let (files, mut random, mut outcomes) = (
        ["3.4", "3.7"].map(without_hash),
        Random::new(rounds),
        [0, 0],
    );
    for _ in 0..rounds {
        let mut file = random.pick(&files).clone();
        for _ in 0..=random.below(8) {
            // Most of the structure is at the beginning of a page.
            let span = *random.pick(&[32, 512, PAGE_BYTES as u64]);
            let at = random.below((file.len() / PAGE_BYTES) as u64) * PAGE_BYTES as u64
                + random.below(span);
            let (byte, any) = (
                &mut file[usize::try_from(at).unwrap()],
                random.next_number().to_le_bytes()[0],
            );
            *byte = *random.pick(&[
                0,
                1,
                0x7F,
                0xFF,
                byte.wrapping_add(1),
                byte.wrapping_sub(1),
                any,
            ]);
        }
        outcomes[usize::from(
            import(&file, random.chance(1, 2))
                .map(|it| checkpoint(&it))
                .is_ok(),
        )] += 1;
    }
    assert!(outcomes.iter().all(|it| *it > rounds / 20), "{outcomes:?}");
}

#[test]
fn what_is_written_is_read_back_at_each_depth_of_the_tree() {
    let mut random = Random::new(1);
    for count in [0, 1, 2, 3, 50, 3_000] {
        let mut value = || vec![7; *random.pick(&[0, 100, 4_000, 9_000])];
        let entries = Vec::from_iter(
            (0..count).map(|it: u32| ([&it.to_be_bytes()[..], &[0; 200]].concat(), value())),
        );
        let small = Buckets::from([
            ("empty", BTreeMap::new()),
            ("same", BTreeMap::from_iter(entries.clone())),
        ]);
        let layout = Layout::plan(
            "large",
            entries.len(),
            |it| (entries[it].0.clone(), entries[it].1.len()),
            small,
        );
        let leaves = layout
            .leaves
            .iter()
            .flat_map(|it| it.encode(&entries[it.entries.clone()]));
        let file = [layout.head.clone(), leaves.collect(), layout.tail].concat();
        assert_eq!(file.len(), layout.file_bytes);
        let mut reader = Reader::open(Cursor::new(&file), file.len() as u64).unwrap();
        let buckets = reader.buckets().unwrap();
        for (name, wanted) in [("empty", &[][..]), ("large", &entries), ("same", &entries)] {
            let mut found = Vec::new();
            let take = &mut |_, key: &[u8], value: &[u8]| {
                found.push((key.to_vec(), value.to_vec()));
                Ok(())
            };
            reader.walk(&buckets[name.as_bytes()], take).unwrap();
            assert!(found == wanted, "{name} of {count}");
        }
    }
}

#[test]
fn a_permission_with_an_empty_first_key_allows_nothing_as_in_etcd() {
    for (key, allows_all) in [("", false), ("\0", true)] {
        let (mut import, name) = (Import::new(0, true), "role".into());
        let permissions = vec![Permission {
            kind: 2,
            key: key.into(),
            range_end: "\0".into(),
        }];
        add_role(&mut import, &StoredRole { name, permissions }).unwrap();
        let revoked = import.manage(&Manage::RevokePermission("role", b"\0", b"\0"));
        assert_eq!(revoked.is_ok(), allows_all);
    }
}
