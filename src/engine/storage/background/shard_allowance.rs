//! Decides whether a shard may do its next piece of background I/O.
//!
//! Asking the node's scheduler for each piece would make the shards contend for its lock. So a shard keeps an account
//! for each class of work, and asks only when the account is empty.
//!
//! The size of a piece is often unknown until it has been read. So work may begin while the account is positive, and is
//! charged afterwards. The next request then covers the deficit.

use super::class::{IoClass, PerClass};
use super::controller::{AllowanceLimit, IoPrice, LogActivity};
use super::portion_queue::Ticket;
use super::scheduler::{AllowanceStatus, BackgroundScheduler, SchedulerState, ShardUsage};
use crate::limits::BACKGROUND_PORTION_NS;
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

/// The bounds of the time after which waiting work asks again. The upper bound lets work notice soon that it has become
/// urgent.
const POLL_NS_MIN: u64 = 200_000;
const POLL_NS_MAX: u64 = 10_000_000;

/// The part of the allowance that a shard holds for one class of work.
#[derive(Clone, Copy, Debug, Default)]
struct Account {
    /// The time that was granted, minus the time that was used.
    balance_ns: i64,
    /// The request that waits in the scheduler, and the size of its portion.
    request: Option<(Ticket, u64)>,
}

#[derive(Debug)]
struct ShardState {
    accounts: PerClass<Account>,
    /// The usage that has not been reported to the scheduler yet.
    usage: ShardUsage,
    /// The price and the limit as of the last call of the scheduler.
    price: IoPrice,
    limit: AllowanceLimit,
}

impl ShardState {
    /// Reports the usage to `scheduler`, and returns its locked state.
    fn synchronize<'a>(
        &mut self,
        scheduler: &'a BackgroundScheduler,
        now_ns: u64,
    ) -> MutexGuard<'a, SchedulerState> {
        let shared = scheduler.record(&std::mem::take(&mut self.usage), now_ns);
        (self.price, self.limit) = (shared.price(), shared.limit());
        shared
    }
}

/// One shard's accounts with the node's [`BackgroundScheduler`]. The shard and its tasks use them through
/// [`BackgroundIo`].
#[derive(Debug)]
pub struct ShardAllowance {
    scheduler: Arc<BackgroundScheduler>,
    state: RefCell<ShardState>,
}

impl ShardAllowance {
    /// Opens empty accounts with `scheduler`.
    #[must_use]
    pub fn new(scheduler: Arc<BackgroundScheduler>) -> Rc<Self> {
        let shared = scheduler.record(&ShardUsage::default(), 0);
        let state = RefCell::new(ShardState {
            accounts: PerClass::default(),
            usage: ShardUsage::default(),
            price: shared.price(),
            limit: shared.limit(),
        });
        drop(shared);
        Rc::new(Self { scheduler, state })
    }

    /// Returns a handle that uses the accounts at the time `now_ns`.
    #[must_use]
    pub fn at(self: &Rc<Self>, now_ns: u64) -> BackgroundIo {
        BackgroundIo {
            allowance: Some(Rc::clone(self)),
            now_ns,
        }
    }
}

/// A shard's access to the allowance for background I/O, at one moment. Do not keep it across a pause. The default
/// value has no limit, which suits a program that serves no clients.
#[derive(Debug, Default)]
pub struct BackgroundIo {
    allowance: Option<Rc<ShardAllowance>>,
    now_ns: u64,
}

impl BackgroundIo {
    /// Returns the time at which this handle was made, by the disk's clock.
    pub(crate) const fn now_ns(&self) -> u64 {
        self.now_ns
    }

    /// Returns `None` if a piece of `class` may begin now. The caller must then `charge` it. Otherwise returns the time
    /// after which the caller should ask again.
    pub fn delay(&self, class: IoClass) -> Option<Duration> {
        let allowance = self.allowance.as_ref()?;
        let mut state = allowance.state.borrow_mut();
        if state.accounts[class as usize].balance_ns > 0 {
            return None;
        }
        let mut shared = state.synchronize(&allowance.scheduler, self.now_ns);
        let account = &mut state.accounts[class as usize];
        // Pieces that began earlier may have been charged while a request waited, so one portion may not be enough.
        while account.balance_ns <= 0 {
            let (ticket, portion_ns) = *account.request.get_or_insert_with(|| {
                let portion_ns = account.balance_ns.unsigned_abs() + BACKGROUND_PORTION_NS;
                (shared.request(class, portion_ns), portion_ns)
            });
            if let Some(expected_ns) = shared.poll(class, ticket, self.now_ns) {
                let delay_ns = expected_ns.saturating_sub(self.now_ns);
                return Some(Duration::from_nanos(
                    delay_ns.clamp(POLL_NS_MIN, POLL_NS_MAX),
                ));
            }
            account.request = None;
            account.balance_ns = account.balance_ns.saturating_add_unsigned(portion_ns);
        }
        None
    }

    /// Works like `delay`, but lets the piece begin in any case if `is_urgent`. Returns the class that the caller must
    /// charge, which is `Urgent` if the account of `class` is empty.
    ///
    /// # Errors
    /// Returns the time after which the caller should ask again.
    pub fn try_begin(&self, class: IoClass, is_urgent: bool) -> Result<IoClass, Duration> {
        match self.delay(class) {
            None => Ok(class),
            Some(_) if is_urgent => Ok(IoClass::Urgent),
            Some(delay) => Err(delay),
        }
    }

    /// Charges a piece of `bytes` that `delay` or `try_begin` has allowed.
    pub fn charge(&self, class: IoClass, bytes: usize) {
        if class == IoClass::Urgent {
            self.charge_unpaced(class, bytes);
        } else {
            self.settle(class, 0, bytes);
        }
    }

    /// Charges an estimate for a piece that has yet to be read. Without this, many reads could begin while the account
    /// is still positive. Call `settle` when the size is known.
    pub(crate) fn prepay(&self, class: IoClass, bytes: usize) {
        if let Some(allowance) = &self.allowance {
            let state = &mut *allowance.state.borrow_mut();
            let balance_ns = &mut state.accounts[class as usize].balance_ns;
            *balance_ns = balance_ns.saturating_sub_unsigned(state.price.cost_ns(bytes as u64));
        }
    }

    /// Charges a piece of `bytes`, for which `prepaid_bytes` were charged in advance.
    pub(crate) fn settle(&self, class: IoClass, prepaid_bytes: usize, bytes: usize) {
        self.prepay(class, bytes);
        if let Some(allowance) = &self.allowance {
            let state = &mut *allowance.state.borrow_mut();
            let refund_ns = state.price.cost_ns(prepaid_bytes as u64);
            let balance_ns = &mut state.accounts[class as usize].balance_ns;
            *balance_ns = balance_ns.saturating_add_unsigned(refund_ns);
            state.usage.background_bytes[class as usize] += bytes as u64;
        }
    }

    /// Counts a piece of `bytes` that did not wait for the allowance. Work that does wait then gets less.
    pub fn charge_unpaced(&self, class: IoClass, bytes: usize) {
        if let Some(allowance) = &self.allowance {
            let usage = &mut allowance.state.borrow_mut().usage;
            usage.background_bytes[class as usize] += bytes as u64;
            usage.unpaced_bytes += bytes as u64;
        }
    }

    /// Passes the log's recent writes, and the pieces that were charged, to the scheduler. Called on each tick.
    pub fn report_activity(&self, logs: LogActivity) {
        if let Some(allowance) = &self.allowance {
            let mut state = allowance.state.borrow_mut();
            state.usage.logs.add(logs);
            if state.usage != ShardUsage::default() {
                drop(state.synchronize(&allowance.scheduler, self.now_ns));
            }
        }
    }

    /// Returns whether the disk budget is what limits background I/O.
    pub(crate) fn is_limited_by_budget(&self) -> bool {
        let allowance = self.allowance.as_ref();
        allowance.is_some_and(|it| it.state.borrow().limit == AllowanceLimit::Budget)
    }

    /// Books a pause between two steps of a file's removal, behind the pauses that other shards have booked. Returns
    /// the time until this pause begins.
    pub(in crate::storage) fn book_removal(&self, pause: Duration) -> Duration {
        let pause_ns = u64::try_from(pause.as_nanos()).expect("a pause takes milliseconds");
        let allowance = self.allowance.as_ref();
        Duration::from_nanos(
            allowance.map_or(0, |it| it.scheduler.removals.book(pause_ns, self.now_ns)),
        )
    }

    /// Describes the node's allowance and its users for operators.
    pub(crate) fn status(&self) -> AllowanceStatus {
        let allowance = self.allowance.as_ref();
        allowance.map_or_else(AllowanceStatus::default, |it| {
            it.scheduler.status(self.now_ns)
        })
    }
}
