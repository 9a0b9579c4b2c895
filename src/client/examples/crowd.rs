//! Generates load with many sessions, events and timers, for `tuning/events.py`. The program drives the client protocol
//! directly, which makes each session cheap. `GROUP` is the id of a Raft group that runs the state machine `map`, or
//! `lock` for the load `timers`.
//!
//! ```text
//!   crowd puts GROUP SECONDS       64 sessions keep 16 puts in flight each; prints puts/s
//!   crowd events GROUP SECONDS     like `puts`, but each put also sends an event to its session; prints events/s
//!   crowd timers GROUP COUNT       COUNT requests wait for a lock, and all time out at the same moment
//!   crowd sessions GROUP COUNT     opens COUNT sessions, and exits without closing them
//! ```

use margay_client::clock::now_ns;
use margay_client::resources::lock::{Acquire, Locks};
use margay_client::resources::map::{Map, Put, Reach, Unwatch, Watch};
use margay_client::{
    Command, Completion, Driver, GroupId, Machine, Options, Outcome, Protocol, SessionKey,
};
use margay_types::ClientId;
use std::time::Duration;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const SECOND_NS: u64 = 1_000_000_000;
const RUN_NS_MAX: u64 = 120 * SECOND_NS;

/// A client with many sessions in one group.
struct Crowd {
    driver: Driver,
    /// The time at which the program gives up.
    end_ns: u64,
    sessions: Vec<SessionKey>,
    /// The number of commands that were applied. While `open` runs, this counts the opened sessions instead.
    answers: u64,
    events: u64,
}

impl Crowd {
    /// Opens `count` sessions in `group`, and waits until all are open. About 1,000 are being opened at a time.
    fn open(group: GroupId, count: u64) -> Result<Self> {
        let endpoints = std::env::var("MARGAY_ENDPOINTS")?
            .split(',')
            .map(str::to_owned)
            .collect();
        let options = Options {
            connections_per_shard: 4,
            session_timeout_ms: 10_000,
            ..Options::default()
        };
        let client = ClientId::new((u128::from(now_ns()) << 64).to_le_bytes());
        let driver = Driver::new(Protocol::new(options, endpoints, client, now_ns()))?;
        let mut crowd = Self {
            driver,
            end_ns: now_ns() + RUN_NS_MAX,
            sessions: Vec::new(),
            answers: 0,
            events: 0,
        };
        for opened in 1..=count {
            crowd
                .sessions
                .push(crowd.driver.protocol.open_session(group));
            while crowd.answers + (count - opened).min(1_000) < opened {
                crowd.turn()?;
            }
        }
        Ok(Self {
            answers: 0,
            ..crowd
        })
    }

    /// Does I/O for up to 10 ms, and counts the answers and events that have arrived.
    fn turn(&mut self) -> Result<()> {
        self.driver.turn(now_ns() + SECOND_NS / 100)?;
        while let Some(completion) = self.driver.protocol.next_completion() {
            if let Completion::Event { .. } = completion {
                self.events += 1;
            } else if let Completion::Opened { .. }
            | Completion::Command {
                outcome: Outcome::Done(_),
                ..
            } = completion
            {
                self.answers += 1;
            } else {
                return Err(format!("{completion:?}").into());
            }
        }
        if now_ns() < self.end_ns {
            Ok(())
        } else {
            Err("this takes too long".into())
        }
    }

    /// Submits a command without a deadline, in the session with the index `session_index`.
    fn submit<M: Machine, C: Command<M>>(
        &mut self,
        session_index: usize,
        command: &C,
    ) -> Result<()> {
        self.driver.protocol.submit(
            self.sessions[session_index],
            C::OPERATION,
            u64::MAX,
            |out| command.encode(out),
        )?;
        Ok(())
    }
}

/// Runs the load `puts` or `events`, and returns the number of puts or events per second.
///
/// Each session writes an even key `k`, and watches the key `k + watch_offset`:
///
/// * If `watch_offset` is 0, each put causes an event.
/// * If `watch_offset` is 1, no put causes an event, but the map still has the same number of watches to search.
fn run_puts(group: GroupId, seconds: u64, watch_offset: usize) -> Result<u64> {
    let mut crowd = Crowd::open(group, 64)?;
    for session_index in 0..64_usize {
        crowd.submit::<Map, _>(
            session_index,
            &Watch {
                key: &(2 * session_index + watch_offset).to_be_bytes(),
                reach: Reach::Key,
            },
        )?;
    }
    let end_ns = now_ns() + seconds * SECOND_NS;
    while now_ns() < end_ns {
        for session_index in 0..64 {
            while crowd
                .driver
                .protocol
                .in_flight(crowd.sessions[session_index])
                < 16
            {
                crowd.submit::<Map, _>(
                    session_index,
                    &Put {
                        key: &(2 * session_index).to_be_bytes(),
                        value: &[7; 256],
                    },
                )?;
            }
        }
        crowd.turn()?;
    }
    let per_second = if watch_offset == 0 {
        crowd.events
    } else {
        crowd.answers
    } / seconds;
    // The watches must not outlive this run.
    for session_index in 0..64_usize {
        crowd.submit::<Map, _>(
            session_index,
            &Unwatch(Watch {
                key: &(2 * session_index + watch_offset).to_be_bytes(),
                reach: Reach::Key,
            }),
        )?;
    }
    while crowd
        .sessions
        .iter()
        .any(|it| crowd.driver.protocol.in_flight(*it) > 0)
    {
        crowd.turn()?;
    }
    Ok(per_second)
}

/// Runs the load `timers`. All lock requests have the same deadline. Returns the milliseconds from that deadline until
/// the client has received the last timeout event.
///
/// This sends `count + 1` requests, because the first gets the lock and only the others wait. Each session sends at
/// most 500 requests, and about 500 are in flight at a time.
fn run_timers(group: GroupId, count: u64) -> Result<u64> {
    let mut crowd = Crowd::open(group, count / 500 + 1)?;
    let (name, deadline_ns) = (&now_ns().to_string(), now_ns() + 10 * SECOND_NS);
    for (submitted, session_index) in (0..=count).zip((0..crowd.sessions.len()).cycle()) {
        let wait = Some(Duration::from_nanos(
            deadline_ns.checked_sub(now_ns()).ok_or("too slow")?,
        ));
        crowd.submit::<Locks, _>(session_index, &Acquire { name, wait })?;
        while crowd.answers + 500 < submitted {
            crowd.turn()?;
        }
    }
    while crowd.events <= count {
        crowd.turn()?;
    }
    Ok(now_ns().saturating_sub(deadline_ns) / 1_000_000)
}

#[expect(clippy::print_stdout, reason = "a program for people")]
fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [load, group, number] = &arguments[..] else {
        return Err("usage: crowd puts|events|timers|sessions GROUP NUMBER".into());
    };
    let (group, number) = (
        GroupId::new(group.parse()?),
        number.parse::<std::num::NonZeroU64>()?.get(),
    );
    let measurement = match load.as_str() {
        "puts" => run_puts(group, number, 1)?,
        "events" => run_puts(group, number, 0)?,
        "timers" => run_timers(group, number)?,
        "sessions" => Crowd::open(group, number)?.sessions.len() as u64,
        other => return Err(format!("there is no load called {other}").into()),
    };
    println!("{measurement}");
    Ok(())
}
