//! Reports to the store (the `kv` keyspace) that a door (the etcd proxy) is serving clients. The report is the command
//! `Attend`.
//!
//! While no door serves, clients cannot renew their leases. After such an outage, the store gives a lease up to one
//! more TTL, provided that the lease was granted with `GrantWithGrace` or was imported.
//!
//! When such a lease reaches its deadline, the store assumes an outage unless a door has recently sent `Attend`.
//! Without that command, leases would therefore expire late. To prevent this, each door polls the store, and sends
//! `Attend` whenever a lease is about to expire.
//!
//! Both the polls and the commands are sent by the clock, without waiting for the previous answer. Their spacing then
//! does not depend on the round trip, so the store does not mistake a distant door or a slow disk for an outage. But a
//! door whose renewals are stalled is not serving, although its polls are answered. It then stops sending `Attend`.
//!
//! *Log time* is the store's replicated clock. *Local time* is the clock of this process.

use super::limits::LEADERLESS_TIMEOUT;
use super::store::Store;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use margay_client::clock::now_ns;
use margay_client::{ClientError, Refusal};
use margay_resources::kv::{Attend, Attended};
use std::time::Duration;
use tokio::time::{MissedTickBehavior, interval, sleep};

/// The pause between two polls. The store assumes an outage if it gets no `Attend` in the 750 ms before a lease's
/// deadline, which is three such pauses.
const PAUSE: Duration = Duration::from_millis(250);

/// The pause between two polls if the cluster denies access, for example to a read-only door. The pause is long because
/// each denied attempt goes into the audit log.
const DENIED_PAUSE: Duration = Duration::from_mins(1);

/// A door starts to send `Attend` this long before the earliest lease deadline.
const LEAD_TIME_NS: u64 = 1_000_000_000;

/// If the store has not answered for this long, the door considers its service interrupted.
const OUTAGE_NS: u64 = 1_250_000_000;

/// A period in which this door, or other doors before it, have served without interruption.
#[derive(Clone, Copy, Debug)]
struct ServingPeriod {
    /// The log time at which the period began. It may be earlier than the start of this door.
    since_ns: u64,
    /// The local time at which the store confirmed the start of the period.
    confirmed_ns: u64,
    /// The log time of this door's last `Attend`, and the local time just before that command was sent.
    last_attend_ns: (u64, u64),
    /// The local time of the store's last answer to a poll.
    answered_ns: u64,
    /// That answer. `None` until the first poll of this period is answered.
    stored: Option<Attended>,
}

impl ServingPeriod {
    /// Returns whether the door must send `Attend` at the local time `now_ns`. There are two cases:
    ///
    /// * A lease is about to expire.
    /// * The store has recorded an outage although this door was serving, as happens when another door starts.
    fn must_attend(&self, now_ns: u64) -> bool {
        // Estimate an upper bound for the log time. The leader's clock may run faster than this door's: each of the two
        // may be slewed by a twelfth. An early `Attend` is harmless, and renews the estimate.
        let (attend_log_ns, sent_ns) = self.last_attend_ns;
        let elapsed_ns = now_ns - sent_ns;
        let soon_ns = attend_log_ns + elapsed_ns + elapsed_ns / 4 + LEAD_TIME_NS;
        self.stored.is_some_and(|stored| {
            stored.since_ns > self.since_ns || stored.due_ns.is_some_and(|it| it <= soon_ns)
        })
    }
}

/// Decides when a door sends `Attend`. All times that it is given are local times.
#[derive(Debug, Default)]
struct Attendant {
    period: Option<ServingPeriod>,
    /// Whether the `Attend` that begins a period is in flight.
    is_beginning: bool,
    /// A batch of renewals counts as stalled once it has been unanswered for this long. That is several round trips.
    stall_ns: u64,
    /// Whether renewals were stalled at the last tick.
    is_stalled: bool,
}

impl Attendant {
    fn new(stall_ns: u64) -> Self {
        Self {
            stall_ns,
            ..Self::default()
        }
    }

    /// Returns the command to send at this tick of the clock, if any. The current batch of renewals has been unanswered
    /// for `renewal_delay_ns`.
    fn on_tick(&mut self, renewal_delay_ns: u64, now_ns: u64) -> Option<Attend> {
        self.is_stalled = renewal_delay_ns > self.stall_ns;
        if self.is_stalled {
            self.period.take_if(|_| renewal_delay_ns >= OUTAGE_NS);
            return None;
        }
        let period = self.current_period(now_ns)?;
        (period.must_attend(now_ns)).then_some(Attend(Some(period.since_ns)))
    }

    /// Handles the answer to a poll that was sent at `sent_ns`. Returns the command that begins a period, if there is
    /// no period.
    fn on_polled(&mut self, stored: Attended, sent_ns: u64, now_ns: u64) -> Option<Attend> {
        let Some(period) = self.current_period(now_ns) else {
            let begins = !self.is_beginning && !self.is_stalled;
            self.is_beginning |= begins;
            return begins.then_some(Attend(None));
        };
        period.answered_ns = now_ns;
        // An earlier poll may still show the period before the outage. Adopting its start would hide that outage.
        if sent_ns >= period.confirmed_ns {
            period.since_ns = period.since_ns.min(stored.since_ns);
            period.stored = Some(stored);
        }
        None
    }

    /// Handles the result of `command`, which was sent at `sent_ns`. `log_ns` is `None` if the command has failed.
    fn on_attended(&mut self, command: Attend, log_ns: Option<u64>, sent_ns: u64, now_ns: u64) {
        let begins_period = command.0.is_none();
        self.is_beginning &= !begins_period;
        match (log_ns, &mut self.period) {
            (None, _) => self.period = None,
            (Some(log_ns), _) if begins_period => {
                self.period = Some(ServingPeriod {
                    since_ns: log_ns,
                    confirmed_ns: now_ns,
                    last_attend_ns: (log_ns, sent_ns),
                    answered_ns: now_ns,
                    stored: None,
                });
            }
            (Some(log_ns), Some(period)) => period.last_attend_ns = (log_ns, sent_ns),
            (Some(_), None) => {}
        }
    }

    /// Returns the period, after ending it if the store has been silent for too long. That is also the case if this
    /// process was paused.
    fn current_period(&mut self, now_ns: u64) -> Option<&mut ServingPeriod> {
        self.period
            .take_if(|it| now_ns - it.answered_ns >= OUTAGE_NS);
        self.period.as_mut()
    }
}

/// The local time at which a poll was sent, and its result.
type PollResult = (u64, Result<Option<Attended>, ClientError>);

/// A command, the local time at which it was sent, and its log time.
type AttendResult = (Attend, u64, Result<u64, ClientError>);

/// Polls the store, and sends `Attend` when necessary. Never returns.
///
/// Each request ends within `LEADERLESS_TIMEOUT`, which bounds the number of requests in flight.
pub(super) async fn attend(store: &Store) {
    let poll = |sent_ns: u64| Box::pin(async move { (sent_ns, store.attendance().await) });
    let send = |command: Attend, sent_ns: u64| {
        let session = store.renewals().within(LEADERLESS_TIMEOUT);
        Box::pin(async move { (command, sent_ns, session.call(&command).await) })
    };
    let mut polls: FuturesUnordered<BoxFuture<'_, PollResult>> = FuturesUnordered::new();
    let mut commands: FuturesUnordered<BoxFuture<'_, AttendResult>> = FuturesUnordered::new();
    let stall = store.settings.latency.renewal_silence();
    let stall_ns = u64::try_from(stall.as_nanos()).unwrap_or(u64::MAX);
    let (mut attendant, mut clock) = (Attendant::new(stall_ns), interval(PAUSE));
    clock.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let (next, error) = tokio::select! {
            _ = clock.tick() => {
                polls.push(poll(now_ns()));
                (attendant.on_tick(store.renewal_delay_ns(), now_ns()), None)
            }
            Some((sent_ns, answer)) = polls.next() => match answer {
                Ok(Some(stored)) => (attendant.on_polled(stored, sent_ns, now_ns()), None),
                Ok(None) | Err(_) => {
                    attendant.period = None;
                    (None, answer.err())
                }
            },
            Some((command, sent_ns, answer)) = commands.next() => {
                attendant.on_attended(command, answer.as_ref().ok().copied(), sent_ns, now_ns());
                (None, answer.err())
            }
        };
        if let Some(command) = next {
            commands.push(send(command, now_ns()));
        }
        if matches!(error, Some(ClientError::Refused(Refusal::DENIED))) {
            polls.clear();
            commands.clear();
            attendant = Attendant::new(stall_ns);
            sleep(DENIED_PAUSE).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use margay_machine::{Decode, Encode};

    const MS: u64 = 1_000_000;

    fn stored(since_ns: u64, due_ns: Option<u64>) -> Attended {
        let mut bytes = Vec::new();
        (since_ns, due_ns).encode_to(&mut bytes);
        Attended::decode(&bytes).unwrap()
    }

    /// Returns a door whose period began at the local time 10 and the log time 90.
    fn serving() -> Attendant {
        let mut attendant = Attendant::new(500 * MS);
        let begun = [1, 2].map(|now_ns| attendant.on_polled(stored(3, None), 0, now_ns));
        assert_eq!(begun, [Some(Attend(None)), None]);
        attendant.on_attended(Attend(None), Some(90), 1, 10);
        attendant
    }

    #[test]
    fn a_period_keeps_its_earliest_start_until_an_outage() {
        let mut attendant = serving();
        attendant.on_polled(stored(7, None), 10, 11);
        assert_eq!(attendant.on_tick(0, 12), None);
        attendant.on_polled(stored(99, None), 12, OUTAGE_NS);
        assert_eq!(attendant.on_tick(0, OUTAGE_NS), Some(Attend(Some(7))));
        assert_eq!(attendant.on_tick(0, 2 * OUTAGE_NS), None);
        let next = attendant.on_polled(stored(7, None), 12, 2 * OUTAGE_NS);
        assert_eq!(next, Some(Attend(None)));
    }

    #[test]
    fn a_door_whose_renewals_are_stalled_does_not_attend_and_then_reports_an_outage() {
        let mut attendant = serving();
        let mut step = |delay_ms: u64, now_ns| {
            let at_tick = attendant.on_tick(delay_ms * MS, now_ns);
            at_tick.or(attendant.on_polled(stored(90, Some(0)), now_ns, now_ns))
        };
        let sent = [(0, 11), (400, 12), (600, 13), (0, 14), (1_300, 15), (0, 16)];
        let sent = sent.map(|(delay_ms, now_ns)| step(delay_ms, now_ns).map(|it| it.0));
        let serves = Some(Some(90));
        assert_eq!(sent, [None, serves, None, serves, None, Some(None)]);
    }

    #[test]
    fn a_poll_from_before_the_outage_does_not_hide_it() {
        let mut attendant = serving();
        attendant.on_polled(stored(3, Some(0)), 9, 11);
        attendant.on_polled(stored(90, Some(0)), 10, 12);
        assert_eq!(attendant.on_tick(0, 12), Some(Attend(Some(90))));
    }

    /// Returns the log times, in milliseconds, at which the door sends `Attend` before a deadline at the log time
    /// `due_ms`. Log time runs at `percent` of the door's clock. No command is answered unless `is_answered`.
    fn attends(due_ms: u64, percent: u64, is_answered: bool) -> Vec<u64> {
        let (mut attendant, mut sent) = (serving(), Vec::new());
        let times = (1..).map(|tick| (tick * 250 * MS, tick * 250 * MS / 100 * percent));
        for (now_ns, log_ns) in times.take_while(|(_, log_ns)| *log_ns <= due_ms * MS) {
            attendant.on_polled(stored(90, Some(due_ms * MS)), now_ns, now_ns);
            if let Some(command) = attendant.on_tick(0, now_ns) {
                sent.push(log_ns / MS);
                if is_answered {
                    attendant.on_attended(command, Some(log_ns), now_ns, now_ns);
                }
            }
        }
        sent
    }

    #[test]
    fn a_door_attends_at_each_tick_near_a_deadline_without_waiting_for_answers() {
        assert_eq!(
            attends(2_400, 100, false),
            [1_250, 1_500, 1_750, 2_000, 2_250]
        );
    }

    #[test]
    fn a_door_whose_clock_drifts_attends_in_time_and_rarely() {
        let due_ms = 36_000_000;
        for percent in [84, 100, 119] {
            let sent = attends(due_ms, percent, true);
            let in_time = sent.iter().filter(|it| **it >= due_ms - 750).count();
            assert!(in_time >= 2 && sent.len() < 20, "{sent:?}");
        }
    }
}
