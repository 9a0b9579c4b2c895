//! Polls the shards (the per-core threads) of this node for the HTTP thread, and keeps their latest answers. Health
//! probes can then be answered without waiting for a shard that may hang.
//!
//! Each shard is polled regularly for a *sample*, a cheap copy of its counters. Metrics also need an *inventory*, which
//! has totals over all of a shard's replicas and is requested only on demand.

use super::chart::Chart;
use super::snapshot::{ShardView, Snapshot};
use crate::runtime::host::usage::Usage;
use crate::runtime::{BootClock, RingEnvironment, ShardCore, Shards};
use margay_engine::codes::Code;
use margay_engine::limits::monitor::{
    CHART_STEP, METRICS_CACHE_TIME, SHARD_POLL_PAUSE, USAGE_AGE_MAX,
};
use margay_engine::shard::{Clock, Counts, Inventory, Shard};
use margay_types::{ClusterId, ShardId};
use margay_wire::admin::Formation;
use std::cell::{Ref, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{oneshot, watch};
use tokio::task::spawn_local;
use tokio::time::{sleep, timeout};

/// The handles to the shards, which are available once their threads have started.
pub(super) struct AttachedShards {
    pub(super) shards: Shards<ShardCore>,
    /// The address at which the node can be reached from its own host.
    pub(super) address: String,
}

/// The HTTP thread's view of this node.
pub(super) struct Node {
    attached: Arc<OnceLock<AttachedShards>>,
    /// The latest measurement of disk space and process resources, with the time in nanoseconds at which it began.
    usage: watch::Receiver<(u64, Usage)>,
    shards: RefCell<Vec<ShardView>>,
    chart: RefCell<Chart>,
    started_ns: u64,
    clients_max: usize,
}

/// Returns the time that has passed since `BootClock` read `then_ns`.
pub(super) fn elapsed_since(then_ns: u64) -> Duration {
    Duration::from_nanos(BootClock.now_ns().saturating_sub(then_ns))
}

impl Node {
    pub(super) fn new(
        attached: Arc<OnceLock<AttachedShards>>,
        usage: watch::Receiver<(u64, Usage)>,
        shard_count: usize,
        clients_max: usize,
    ) -> Self {
        Self {
            attached,
            usage,
            shards: RefCell::new(vec![ShardView::default(); shard_count]),
            chart: RefCell::default(),
            started_ns: BootClock.now_ns(),
            clients_max,
        }
    }

    /// Starts the tasks that poll the shards and add points to the chart.
    pub(super) fn spawn_tasks(self: &Rc<Self>) {
        for shard in (0..).map(ShardId::new).take(self.shards.borrow().len()) {
            spawn_local(Rc::clone(self).poll_shard(shard));
        }
        let node = Rc::clone(self);
        spawn_local(async move {
            loop {
                sleep(CHART_STEP).await;
                node.chart.borrow_mut().add_point(BootClock.now_ns());
            }
        });
    }

    /// Polls a shard for samples, forever. A new poll is sent only after the previous one has ended, so polls do not
    /// pile up in the mailbox of a shard that hangs.
    async fn poll_shard(self: Rc<Self>, shard: ShardId) {
        let (index, mut pending) = (usize::from(shard.number()), None);
        loop {
            let sample = |it: &mut Shard<RingEnvironment>| (it.sample(), BootClock.now_ns());
            let answer = pending.get_or_insert_with(|| self.query_shard(shard, sample));
            let Ok(answer) = timeout(SHARD_POLL_PAUSE, answer).await else {
                self.count_missed_poll(shard);
                continue;
            };
            pending = None;
            match answer {
                Ok((sample, at_ns)) => {
                    self.chart
                        .borrow_mut()
                        .on_sample(shard, at_ns, &sample.counts);
                    self.shards.borrow_mut()[index] = ShardView {
                        sample: Some(sample),
                        missed_polls: 0,
                    };
                }
                Err(_) => self.count_missed_poll(shard),
            }
            sleep(SHARD_POLL_PAUSE).await;
        }
    }

    /// Counts a poll that the shard has not answered. Nothing is counted until the shard has recovered its log at
    /// startup.
    fn count_missed_poll(&self, shard: ShardId) {
        let attached = self.attached.get();
        if attached.is_some_and(|it| it.shards.counters_of(shard).has_recovered()) {
            self.shards.borrow_mut()[usize::from(shard.number())].missed_polls += 1;
        }
    }

    /// Runs `query` on the shard's thread. The returned receiver yields an error if the shard has no thread yet, or if
    /// its mailbox is full.
    fn query_shard<T: Send + 'static>(
        &self,
        shard: ShardId,
        query: impl FnOnce(&mut Shard<RingEnvironment>) -> T + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (sender, receiver) = oneshot::channel();
        if let Some(attached) = self.attached.get() {
            let job = move |core: &mut ShardCore| {
                if !sender.is_closed() {
                    let _ = sender.send(query(core.shard()));
                }
            };
            let _ = attached.shards.visit(shard, Box::new(job));
        }
        receiver
    }

    /// Returns a snapshot of the node from the latest samples, without querying the shards. The snapshot's inventory is
    /// empty.
    pub(super) fn snapshot(&self) -> Snapshot {
        let (shards, mut counts) = (self.shards.borrow().clone(), Counts::default());
        for sample in shards.iter().filter_map(|shard| shard.sample.as_ref()) {
            counts.add(&sample.counts);
        }
        let attached = || self.attached.get().into_iter();
        let shard_counters =
            || attached().flat_map(|it| it.shards.ids().map(|shard| it.shards.counters_of(shard)));
        let (sampled_ns, usage) = *self.usage.borrow();
        let usage = (elapsed_since(sampled_ns) < USAGE_AGE_MAX).then_some(usage);
        Snapshot {
            shards,
            counts,
            inventory: Inventory::default(),
            leaders_by_shard: Vec::new(),
            usage: usage.unwrap_or_default(),
            up_seconds: elapsed_since(self.started_ns).as_secs_f64(),
            clients_max: self.clients_max,
            broken_frames: shard_counters().map(|it| it.broken_frames()).sum(),
            tls_refusals: shard_counters().map(|it| it.tls_refusals()).sum(),
        }
    }

    /// Returns a snapshot of the node that also has the inventories of the shards that answer in time. Shards that are
    /// recovering or hanging are not asked.
    ///
    /// Shard 0 has the cluster's metadata. If it has answered, it is also asked how many replicas are missing on the
    /// shards that answered. That number is added to the health problems as `LostReplica`.
    pub(super) async fn full_snapshot(&self) -> Snapshot {
        let began_ns = BootClock.now_ns();
        let time_left = || METRICS_CACHE_TIME.saturating_sub(elapsed_since(began_ns));
        let pending: Vec<_> = (0..)
            .map(ShardId::new)
            .zip(self.shards.borrow().iter())
            .filter(|(_, view)| view.is_serving())
            .map(|(shard, _)| (shard, self.query_shard(shard, Shard::inventory)))
            .collect();
        let (mut inventory, mut answered) = (Inventory::default(), BTreeSet::new());
        let mut leaders_by_shard = Vec::new();
        for (shard, answer) in pending {
            if let Ok(Ok(shard_inventory)) = timeout(time_left(), answer).await {
                leaders_by_shard.push((shard, shard_inventory.leaders));
                inventory.add(shard_inventory);
                answered.insert(shard);
            }
        }
        if answered.contains(&ShardId::FIRST) {
            let known_groups = std::mem::take(&mut inventory.known).into_iter().collect();
            let lost = self.query_shard(ShardId::FIRST, move |it| {
                it.lost_count(&known_groups, &answered)
            });
            if let Ok(Ok(count @ 1..)) = timeout(METRICS_CACHE_TIME, lost).await {
                *inventory
                    .reasons
                    .entry(Code::LostReplica.number())
                    .or_default() += count;
            }
        }
        Snapshot {
            inventory,
            leaders_by_shard,
            ..self.snapshot()
        }
    }

    pub(super) fn chart(&self) -> Ref<'_, Chart> {
        self.chart.borrow()
    }

    /// Returns the cluster's id, and the addresses at which the status page can query the cluster. The addresses of the
    /// other nodes are included, because this node may hang. Returns `None` until shard 0 reports that the node belongs
    /// to a cluster.
    pub(super) fn endpoints(&self) -> Option<(ClusterId, Vec<String>)> {
        let shards = self.shards.borrow();
        let sample = shards.first()?.sample.as_ref()?;
        let Formation::Member { cluster, .. } = sample.formation else {
            return None;
        };
        let mut endpoints = vec![self.attached.get()?.address.clone()];
        // Also add the address by which the cluster knows this node, because the node's certificate may not be valid
        // for the loopback address.
        endpoints.extend(sample.address.clone());
        endpoints.extend(sample.peers.values().map(|(address, _)| address.clone()));
        Some((cluster, endpoints))
    }
}
