//! Asks the shards of this node, and remembers what they said last.

use super::chart::Chart;
use super::snapshot::{ShardView, Snapshot};
use crate::runtime::host::usage::Usage;
use crate::runtime::{BootClock, RingSeams, ShardCore, Shards};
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

/// The shards, once their threads run.
pub(super) struct Attached {
    pub(super) shards: Shards<ShardCore>,
    /// Where this machine reaches the node.
    pub(super) address: String,
}

/// This node, as the HTTP thread sees it.
pub(super) struct Node {
    attached: Arc<OnceLock<Attached>>,
    /// The last look at the host, and when it began.
    usage: watch::Receiver<(u64, Usage)>,
    shards: RefCell<Vec<ShardView>>,
    chart: RefCell<Chart>,
    started_ns: u64,
    clients_max: usize,
}

/// The time since the clock read `then_ns`.
pub(super) fn since(then_ns: u64) -> Duration {
    Duration::from_nanos(BootClock.now_ns().saturating_sub(then_ns))
}

impl Node {
    pub(super) fn new(
        attached: Arc<OnceLock<Attached>>,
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

    /// Starts the tasks that keep it up to date.
    pub(super) fn begin(self: &Rc<Self>) {
        for shard in (0..).map(ShardId::new).take(self.shards.borrow().len()) {
            spawn_local(Rc::clone(self).follow(shard));
        }
        let node = Rc::clone(self);
        spawn_local(async move {
            loop {
                sleep(CHART_STEP).await;
                node.chart.borrow_mut().extend(BootClock.now_ns());
            }
        });
    }

    /// Takes the pulses of a shard. Only one question is under way, so a shard that hangs has one letter more.
    async fn follow(self: Rc<Self>, shard: ShardId) {
        let (at, mut asked) = (usize::from(shard.number()), None);
        loop {
            let pulse = |it: &mut Shard<RingSeams>| (it.sample(), BootClock.now_ns());
            let answer = asked.get_or_insert_with(|| self.ask(shard, pulse));
            let Ok(answer) = timeout(SHARD_POLL_PAUSE, answer).await else {
                self.count_missed(shard);
                continue;
            };
            asked = None;
            match answer {
                Ok((pulse, at_ns)) => {
                    self.chart
                        .borrow_mut()
                        .on_pulse(shard, at_ns, &pulse.counts);
                    self.shards.borrow_mut()[at] = ShardView {
                        pulse: Some(pulse),
                        missed: 0,
                    };
                }
                Err(_) => self.count_missed(shard),
            }
            sleep(SHARD_POLL_PAUSE).await;
        }
    }

    fn count_missed(&self, shard: ShardId) {
        let attached = self.attached.get();
        if attached.is_some_and(|it| it.shards.facts_of(shard).has_recovered()) {
            self.shards.borrow_mut()[usize::from(shard.number())].missed += 1;
        }
    }

    /// The answer is an error if the shard has no thread yet, or its mailbox is full.
    fn ask<T: Send + 'static>(
        &self,
        shard: ShardId,
        question: impl FnOnce(&mut Shard<RingSeams>) -> T + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (sender, receiver) = oneshot::channel();
        if let Some(attached) = self.attached.get() {
            let visit = move |core: &mut ShardCore| {
                if !sender.is_closed() {
                    let _ = sender.send(question(core.shard()));
                }
            };
            let _ = attached.shards.visit(shard, Box::new(visit));
        }
        receiver
    }

    /// What is known without asking.
    pub(super) fn snapshot(&self) -> Snapshot {
        let (shards, mut counts) = (self.shards.borrow().clone(), Counts::default());
        for pulse in shards.iter().filter_map(|shard| shard.pulse.as_ref()) {
            counts.add(&pulse.counts);
        }
        let attached = || self.attached.get().into_iter();
        let facts =
            || attached().flat_map(|it| it.shards.numbers().map(|shard| it.shards.facts_of(shard)));
        let (looked_ns, usage) = *self.usage.borrow();
        let usage = (since(looked_ns) < USAGE_AGE_MAX).then_some(usage);
        Snapshot {
            shards,
            counts,
            inventory: Inventory::default(),
            leaders_by_shard: Vec::new(),
            usage: usage.unwrap_or_default(),
            up_seconds: since(self.started_ns).as_secs_f64(),
            clients_max: self.clients_max,
            broken_frames: facts().map(|it| it.broken_frames()).sum(),
            tls_refusals: facts().map(|it| it.tls_refusals()).sum(),
        }
    }

    /// The same with the inventory of all shards that answer in time.
    pub(super) async fn full_snapshot(&self) -> Snapshot {
        let began_ns = BootClock.now_ns();
        let left = || METRICS_CACHE_TIME.saturating_sub(since(began_ns));
        let asked: Vec<_> = (0..)
            .map(ShardId::new)
            .zip(self.shards.borrow().iter())
            .filter(|(_, view)| view.is_serving())
            .map(|(shard, _)| (shard, self.ask(shard, Shard::inventory)))
            .collect();
        let (mut inventory, mut answered) = (Inventory::default(), BTreeSet::new());
        let mut leaders_by_shard = Vec::new();
        for (shard, answer) in asked {
            if let Ok(Ok(part)) = timeout(left(), answer).await {
                leaders_by_shard.push((shard, part.leaders));
                inventory.add(part);
                answered.insert(shard);
            }
        }
        if answered.contains(&ShardId::FIRST) {
            let known = std::mem::take(&mut inventory.known).into_iter().collect();
            let lost = self.ask(ShardId::FIRST, move |it| it.lost_count(&known, &answered));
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

    /// The cluster, and where to ask for it. The others come too, because this node may hang.
    pub(super) fn endpoints(&self) -> Option<(ClusterId, Vec<String>)> {
        let shards = self.shards.borrow();
        let pulse = shards.first()?.pulse.as_ref()?;
        let Formation::Member { cluster, .. } = pulse.formation else {
            return None;
        };
        let mut endpoints = vec![self.attached.get()?.address.clone()];
        // A certificate need not name the loopback address.
        endpoints.extend(pulse.address.clone());
        endpoints.extend(pulse.peers.values().map(|(address, _)| address.clone()));
        Some((cluster, endpoints))
    }
}
