//! Runs the work for many Raft groups on several threads, for a backup, a restore or a verification.
//!
//! The work for one group mostly waits: for a round trip, for a disk, or for the one shard (event loop) that runs the
//! group. Taking the groups one after the other would leave the other shards of the cluster idle. So several *workers*
//! each take the next group that is left. A worker streams its group, so it has only a few chunks of the state in
//! memory. The temporary folder of a streamed backup may be in memory too, and is limited by the module `target`.
//!
//! After the first error, each other worker stops when it next uses its pacer. A worker that is blocked, for example on
//! a full pipe, stops only after that wait. Only the calling thread prints, so the workers send it their progress.

use super::pacer::{AttemptError, Pacer, WorkerEvent};
use margay_engine::codes::Failure;
use margay_node::runtime::host::memory;
use margay_node::runtime::huge_pages;
use std::collections::BTreeMap;
use std::num::NonZero;
use std::panic::resume_unwind;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Mutex, PoisonError};
use std::thread;

/// The maximum number of workers.
/// Test: `the_number_of_workers_grows_with_the_shards_up_to_its_limits`.
pub(super) const WORKERS_MAX: usize = 64;

/// The memory that the process must be allowed to use for each worker. A worker of a backup needs about 8 MiB for its
/// compressor and its chunks. The rest is left for the remainder of the command.
/// Test: `the_number_of_workers_grows_with_the_shards_up_to_its_limits`.
const MEMORY_BYTES_PER_WORKER: u64 = 32 << 20;

/// The number of transfers for each shard of a node. While one waits for the command, the other keeps the shard busy.
const TRANSFERS_PER_SHARD: usize = 2;

/// The maximum number of transfers for each processor of the command's host. More would only use memory.
const TRANSFERS_PER_PROCESSOR_MAX: usize = 4;

/// Returns the number of workers for work that involves only local files.
pub(super) fn local_worker_count() -> usize {
    processor_count().min(workers_fitting(memory::limit_bytes()))
}

/// Returns the number of groups to transfer at once, to or from nodes with up to `shards` shards.
pub(super) fn transfer_worker_count(shards: u16, pacer: &Pacer<'_>) -> usize {
    transfers_for(shards, processor_count())
        .min(workers_fitting(memory::limit_bytes()))
        .min(pacer.transfers_max())
}

fn processor_count() -> usize {
    thread::available_parallelism().map_or(1, NonZero::get)
}

/// Returns the number of workers for a process that may use `limit_bytes` of memory. It is at least 1.
fn workers_fitting(limit_bytes: Option<u64>) -> usize {
    let count = limit_bytes.unwrap_or(u64::MAX) / MEMORY_BYTES_PER_WORKER;
    usize::try_from(count).map_or(WORKERS_MAX, |it| it.clamp(1, WORKERS_MAX))
}

fn transfers_for(shards: u16, processors: usize) -> usize {
    (TRANSFERS_PER_SHARD * usize::from(shards.max(1)))
        .min(TRANSFERS_PER_PROCESSOR_MAX * processors)
        .min(WORKERS_MAX)
}

/// An error of the work on one item.
pub(super) trait WorkerError: Send {
    /// Returns whether the caller may make another attempt after this error.
    fn allows_retry(&self) -> bool {
        false
    }
}

impl WorkerError for Failure {}

impl WorkerError for AttemptError {
    fn allows_retry(&self) -> bool {
        matches!(self, Self::Retry(_))
    }
}

/// Stores `error` in `slot` if the slot is empty, or if only the stored error allows a retry.
fn store_error<E: WorkerError>(slot: &Mutex<Option<E>>, error: E) {
    let mut slot = slot.lock().unwrap_or_else(PoisonError::into_inner);
    let is_less_severe = |stored: &E| stored.allows_retry() && !error.allows_retry();
    if slot.as_ref().is_none_or(is_less_severe) {
        *slot = Some(error);
    }
}

/// Calls `work` for each of `items` on up to `worker_count` threads, and returns the results in the order of the items.
/// The items are begun in that order. Each thread has its own clone of `work`.
///
/// After an error, no further item is begun, and the pacers of the other workers fail as after a signal. Returns the
/// first error that allows no retry, or else the first error. The errors of workers that were stopped by their pacers
/// are ignored. All workers have ended when this function returns.
pub(super) fn map_on_workers<I: Sync, T: Send, E: WorkerError>(
    items: &[I],
    worker_count: usize,
    pacer: &mut Pacer<'_>,
    work: impl FnMut(&I, &mut Pacer<'_>) -> Result<T, E> + Clone + Send,
) -> Result<Vec<T>, E> {
    // Each thread has its own heap. With huge pages, the partly used heaps would double the command's memory.
    huge_pages::disable();
    let (next_index, first_error) = (&AtomicUsize::new(0), Mutex::new(None));
    let (sender, events) = channel();
    let link = pacer.link_for_workers(sender);
    let mut results = Vec::new();
    thread::scope(|scope| {
        let mut workers = Vec::new();
        for (mut work, link) in std::iter::repeat_n((work, link), worker_count.min(items.len())) {
            let first_error = &first_error;
            workers.push(scope.spawn(move || {
                let mut results = Vec::new();
                while !link.is_cancelled()
                    && let index = next_index.fetch_add(1, Ordering::Relaxed)
                    && let Some(item) = items.get(index)
                {
                    let mut pacer = link.pacer_for(index);
                    match work(item, &mut pacer) {
                        Ok(result) => results.push((index, result)),
                        Err(_) if pacer.has_reported_cancellation() => {}
                        Err(error) => {
                            store_error(first_error, error);
                            link.cancel();
                        }
                    }
                    link.send(WorkerEvent::Finished(index));
                }
                results
            }));
        }
        show_progress(&events, items.len(), pacer);
        for worker in workers {
            results.extend(worker.join().unwrap_or_else(|panic| resume_unwind(panic)));
        }
    });
    let first_error = first_error.into_inner();
    if let Some(error) = first_error.unwrap_or_else(PoisonError::into_inner) {
        return Err(error);
    }
    results.sort_by_key(|(index, _)| *index);
    Ok(results.into_iter().map(|(_, result)| result).collect())
}

/// Prints the workers' notes and draws the progress bar, until all workers have ended. Each item has an equal share of
/// the bar. The bar's label describes the oldest unfinished item.
fn show_progress(events: &Receiver<WorkerEvent>, item_count: usize, pacer: &mut Pacer<'_>) {
    let (mut finished_count, mut running) = (0, BTreeMap::new());
    pacer.restart_estimate();
    for event in events {
        match event {
            WorkerEvent::Note(text) => pacer.note(&text),
            WorkerEvent::Progress(index, permille, text) => {
                running.insert(index, (permille, text));
            }
            WorkerEvent::Finished(index) => {
                running.remove(&index);
                finished_count += 1;
            }
        }
        let running_permille: u64 = running.values().map(|(permille, _)| permille).sum();
        let permille = (finished_count * 1_000 + running_permille) / item_count as u64;
        pacer.draw_if_due(|_| {
            let oldest = running.values().next().map(|(_, text)| text.clone());
            let count_text = || format!("{finished_count} of {item_count} groups");
            (permille, oldest.unwrap_or_else(count_text))
        });
    }
}

#[cfg(test)]
mod tests {
    use super::super::pacer::SHORT_PAUSE;
    use super::*;
    use margay_engine::codes::Code;
    use std::sync::Barrier;

    impl WorkerError for () {}
    impl WorkerError for i32 {}

    fn pacer(rate: Option<u64>) -> Pacer<'static> {
        Pacer::without_output(rate)
    }

    #[test]
    fn the_number_of_workers_grows_with_the_shards_up_to_its_limits() {
        let counts = [0, 1, 4, 16, 128].map(|shards| transfers_for(shards, 64));
        assert_eq!(counts, [2, 2, 8, 32, WORKERS_MAX]);
        assert_eq!(transfers_for(128, 2), 8);
        let limits = [Some(1 << 20), Some(256 << 20), None];
        assert_eq!(limits.map(workers_fitting), [1, 8, WORKERS_MAX]);
        let count_at = |rate| transfer_worker_count(128, &pacer(Some(rate)));
        assert_eq!([64 << 10, 4 << 20, 12 << 20].map(count_at), [1, 1, 3]);
    }

    #[test]
    fn items_run_concurrently_and_their_results_keep_their_order() {
        let (items, barrier) = (Vec::from_iter(0..12), Barrier::new(3));
        let (running, peak) = (AtomicUsize::new(0), AtomicUsize::new(0));
        let results = map_on_workers(&items, 3, &mut pacer(None), |item, _| {
            peak.fetch_max(running.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
            barrier.wait();
            running.fetch_sub(1, Ordering::SeqCst);
            Ok::<_, ()>(*item)
        });
        assert_eq!((results, peak.into_inner()), (Ok(items), 3));
    }

    #[test]
    fn the_first_error_stops_the_other_workers_and_is_returned() {
        let (items, barrier) = (Vec::from_iter(0..12), Barrier::new(3));
        let (begun_count, mut pacer) = (AtomicUsize::new(0), pacer(None));
        let results = map_on_workers(&items, 3, &mut pacer, |item, pacer| {
            begun_count.fetch_add(1, Ordering::SeqCst);
            barrier.wait();
            while *item != 1 && pacer.wait(SHORT_PAUSE).is_ok() {}
            Err::<(), _>(*item)
        });
        assert_eq!((results, begun_count.into_inner()), (Err(1), 3));
        assert!(pacer.add_progress(0).is_ok(), "another attempt may follow");
    }

    #[test]
    fn a_fatal_error_replaces_an_earlier_retry_unless_the_cancellation_has_caused_it() {
        let (barrier, fatal) = (Barrier::new(2), Failure::new(Code::BackupNotWritten));
        for is_independent in [false, true] {
            let result = map_on_workers(&[0, 1], 2, &mut pacer(None), |item, pacer| {
                barrier.wait();
                if *item == 0 {
                    return Err::<(), _>(AttemptError::Retry(String::new()));
                }
                if is_independent {
                    // Stands for a long write, during which the other worker fails.
                    thread::sleep(10 * SHORT_PAUSE);
                    return Err(fatal.clone().into());
                }
                loop {
                    pacer.wait(SHORT_PAUSE)?;
                }
            });
            assert_eq!(result.is_err_and(|it| it.allows_retry()), !is_independent);
        }
    }
}
