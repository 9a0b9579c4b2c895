//! The files of a node: how large they are, copies of them, and what has reached them.

use super::node::{Node, margay, text};
use super::waiting::eventually;
use margay::storage::record::RECORD_HEADER_BYTES;
use margay_raft::Memory;
use margay_types::{GroupId, Index};
use serde_json::Value;
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The segments of its first log.
pub(crate) fn segments(node: &Node) -> impl Iterator<Item = PathBuf> {
    let files = fs::read_dir(node.data().join("log-0")).expect("its log");
    let files = files.map(|file| file.expect("a file").path());
    files.filter(|path| path.extension().is_some_and(|it| it == "segment"))
}

/// Bytes of all files below a directory, which must be there. A file that is being replaced counts as empty.
pub(crate) fn bytes_below(directory: &Path) -> u64 {
    let entries = fs::read_dir(directory).expect("it is ours").flatten();
    let sizes = entries.map(|entry| match entry.metadata() {
        Ok(found) if found.is_dir() => bytes_below(&entry.path()),
        Ok(found) => found.len(),
        Err(_) => 0,
    });
    sizes.sum()
}

/// Waits for the last writes of a node that was killed. They hold the lock of its directory.
pub(crate) fn settle(node: &Node) {
    let lock = File::open(node.data().join("lock")).expect("format left it");
    eventually("the lock of a killed node", || lock.try_lock());
    lock.unlock().expect("it is ours");
}

/// Copies the directory of a node that does not run.
pub(crate) fn copy_data(node: &Node) {
    settle(node);
    copy(node.data(), &node.data().with_extension("copy")).expect("nobody writes");
}

/// Replaces its directory by that copy.
pub(crate) fn put_copy_back(node: &Node) {
    copy(&node.data().with_extension("copy"), node.data()).expect("nobody writes");
}

/// Waits until the log of a running node ends with a batch that only vouches for those before it. Damage in any of
/// those cannot be taken for a torn write.
pub(crate) fn wait_for_witness(node: &Node) {
    eventually("a witness at the end of a log", || {
        let (_, batches) = batches_so_far(node)?;
        let last = batches.last().ok_or("no batch")?;
        let is_witness =
            records(last).is_empty() && last["witness"]["of_batches"].as_u64() > Some(0);
        is_witness.ok_or(last.to_string())
    });
}

/// Waits until a running node has written down that a group is committed up to `index`.
pub(crate) fn wait_for_written_commit(node: &Node, group: GroupId, index: Index) {
    eventually("a commit index in a log", || {
        let (copy, batches) = batches_so_far(node)?;
        let all = batches.iter().flat_map(|batch| {
            let records = records(batch).iter();
            records.map(move |record| (batch, record))
        });
        let (batch, record) = { all }
            .rfind(|(_, it)| it["group"] == group.number() && it["kind"] == "recollections")
            .ok_or("none")?;
        let written = memory(&copy, batch, record).map(|it| it.committed.index);
        (written >= Some(index)).ok_or(format!("{written:?} of {index} in {group}"))
    });
}

/// The payload of a record `recollections`, which `inspect` does not show.
fn memory(data: &Path, batch: &Value, record: &Value) -> Option<Memory> {
    let name = format!("log-0/{:08}.segment", batch["segment"].as_u64()?);
    let mut bytes = vec![0; usize::try_from(record["bytes"].as_u64()?).ok()?];
    let segment = File::open(data.join(name)).ok()?;
    segment
        .read_exact_at(&mut bytes, record["offset"].as_u64()?)
        .ok()?;
    // Its parts are multiples of eight bytes, so the record has no padding.
    Memory::decode(bytes.get(RECORD_HEADER_BYTES..)?)
}

fn records(batch: &Value) -> &[Value] {
    batch["records"].as_array().map_or(&[], Vec::as_slice)
}

/// A copy of the directory, since `inspect` refuses one that is in use, and the batches of its first log. The node may
/// write meanwhile, so an error is a reason to look again.
fn batches_so_far(node: &Node) -> Result<(PathBuf, Vec<Value>), String> {
    let seen = node.data().with_extension("seen");
    copy(node.data(), &seen)?;
    let output = margay(&["inspect", "log", "--data", text(&seen), "-o", "json"]).output();
    let output = output.expect("the binary was built");
    let report: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
    let batches = report["logs"][0]["batches"].as_array();
    Ok((seen, batches.ok_or(format!("{output:?}"))?.clone()))
}

fn copy(from: &Path, to: &Path) -> Result<(), String> {
    if to.exists() {
        fs::remove_dir_all(to).expect("it is ours");
    }
    let mut command = Command::new("cp");
    command.args(["-a", "--sparse=always"]).args([from, to]);
    let output = command.output().expect("cp is there");
    let is_copied = output.status.success();
    is_copied.ok_or(format!("{output:?}"))
}
