//! Makes the calls of jobs on the connections to one cluster.

use super::http2::{Arrival, Connection};
use super::jobs::{Answers, Call, Job, Outcome};
use super::keys::Keys;
use super::ledger::Ledger;
use super::messages::{self, Compare, Login, Number, Step, Token, Txn, Watch};
use crate::failure::{Exit, Failure};
use crate::load::worker::{DRAIN_TIME, nanoseconds};
use crate::plan::etcd::Etcd;
use crate::stop::Stop;
use margay_client::clock::now_ns;
use prost::Message;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use std::collections::VecDeque;
use std::fmt::Display;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

const CONNECT_TIME: Duration = Duration::from_secs(5);
/// Longest wait in one turn. Signals are checked after it.
const TURN_NS_MAX: u64 = 100_000_000;
const READ_BYTES: usize = 256 << 10;
/// No lease ends by itself in a round, and that of a failed call does not stay for long.
const LEASE_SECONDS: i64 = 60;
const CLOSED: &str = "it has closed the connection, as one that wants TLS would";

struct Link {
    address: String,
    socket: TcpStream,
    connection: Connection<Call>,
}

impl Link {
    fn connect(address: &str, user: Option<&(String, String)>) -> io::Result<Self> {
        let mut socket = Err(ErrorKind::AddrNotAvailable.into());
        for resolved in address.to_socket_addrs()? {
            socket =
                socket.or_else(|_: io::Error| TcpStream::connect_timeout(&resolved, CONNECT_TIME));
        }
        let socket = socket?;
        socket.set_nodelay(true)?;
        let mut link = Self {
            address: address.to_owned(),
            socket,
            connection: Connection::new(),
        };
        if let Some((name, password)) = user.cloned() {
            link.log_in(&Login { name, password })?;
        }
        link.socket.set_nonblocking(true)?;
        Ok(link)
    }

    /// As etcd's clients do, it goes on without a token where the users are off.
    fn log_in(&mut self, login: &Login) -> io::Result<()> {
        let call = Call {
            job: Job::Get(0),
            began_ns: 0,
            floors: (0, 0),
        };
        self.connection.call(messages::LOGIN, login, call, false);
        self.socket.set_read_timeout(Some(DRAIN_TIME))?;
        let (mut answer, mut buffer) = (None, [0; 1_024]);
        while answer.is_none() {
            self.socket
                .write_all(&std::mem::take(&mut self.connection.out))?;
            let count = self.socket.read(&mut buffer)?;
            if count == 0 {
                return Err(io::Error::other(CLOSED));
            }
            let deliver = |_, arrival: Arrival<'_>| {
                answer = Some(match arrival {
                    Arrival::Message(bytes) => Token::decode(bytes).map_err(|it| it.to_string()),
                    Arrival::Failure(reason) => Err(reason.unwrap_or_default()),
                });
            };
            self.connection
                .receive(&buffer[..count], deliver)
                .map_err(io::Error::other)?;
        }
        match answer.transpose() {
            Ok(answer) => self.connection.show(answer.unwrap_or_default().token),
            Err(reason) if reason.contains("authentication is not enabled") => {}
            Err(reason) => return Err(io::Error::other(format!("the login failed: {reason}"))),
        }
        Ok(())
    }

    fn flush(&mut self) -> Result<(), Failure> {
        if self.connection.out.is_empty() {
            return Ok(());
        }
        match self.socket.write(&self.connection.out) {
            Ok(sent) => drop(self.connection.out.drain(..sent)),
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            Err(error) => return Err(unreached(&self.address, error)),
        }
        Ok(())
    }
}

fn unreached(address: &str, reason: impl Display) -> Failure {
    Failure::new(Exit::NotReached, "cannot use an endpoint")
        .with("endpoint", address)
        .with("reason", reason)
}

/// The connections to one cluster.
pub(super) struct Calls<'a> {
    pub(super) options: &'a Etcd,
    stop: &'a Stop,
    links: Vec<Link>,
    /// A link for each operation that may begin.
    free: VecDeque<usize>,
    keys: Keys,
    answers: Answers<'a>,
    buffer: Vec<u8>,
    /// When the last outcome came, or nothing was under way.
    heard_ns: u64,
}

impl<'a> Calls<'a> {
    pub(super) fn connect(
        options: &'a Etcd,
        endpoints: &[String],
        ledger: &'a mut Ledger,
        stop: &'a Stop,
    ) -> Result<Self, Failure> {
        let count = usize::from(options.connections);
        let addresses = endpoints.iter().cycle().take(count);
        let links = addresses.map(|it| {
            Link::connect(it, options.user.as_ref()).map_err(|error| unreached(it, error))
        });
        Ok(Self {
            options,
            stop,
            links: links.collect::<Result<_, _>>()?,
            free: (0..count)
                .cycle()
                .take(count * usize::from(options.in_flight))
                .collect(),
            keys: Keys::new(options),
            answers: Answers {
                ledger,
                watchers: Vec::new(),
                outcomes: Vec::new(),
                following: Vec::new(),
                wrong: None,
                ended: None,
            },
            buffer: vec![0; READ_BYTES],
            heard_ns: now_ns(),
        })
    }

    pub(super) fn has_room(&self) -> bool {
        !self.free.is_empty()
    }

    pub(super) fn is_idle(&self) -> bool {
        self.free.len() == self.links.len() * usize::from(self.options.in_flight)
    }

    /// Begins an operation, if there is room.
    pub(super) fn begin(&mut self, job: Job, began_ns: u64) {
        if self.is_idle() {
            self.heard_ns = now_ns();
        }
        if let Some(link) = self.free.pop_front() {
            self.send(link, job, began_ns);
        }
    }

    fn send(&mut self, link: usize, job: Job, began_ns: u64) {
        let (connection, keys, ledger) = (
            &mut self.links[link].connection,
            &mut self.keys,
            &self.answers.ledger,
        );
        let call = |of_key| Call {
            job,
            began_ns,
            floors: (ledger.newest(), of_key),
        };
        match job {
            Job::Put(key) => {
                connection.call(messages::PUT, &keys.put(key, began_ns, 0), call(0), false)
            }
            Job::Get(key) | Job::ReadBack(key) => connection.call(
                messages::RANGE,
                &keys.get(key),
                call(ledger.revision_of(key)),
                false,
            ),
            Job::Txn(key) => {
                let (get, known) = (keys.get(key), ledger.revision_of(key));
                let txn = Txn {
                    compare: Some(Compare {
                        target: messages::MOD_REVISION,
                        key: get.key.clone(),
                        mod_revision: Some(known),
                    }),
                    success: Some(Step {
                        range: None,
                        put: Some(keys.put(key, began_ns, 0)),
                    }),
                    failure: Some(Step {
                        range: Some(get),
                        put: None,
                    }),
                };
                connection.call(messages::TXN, &txn, call(known), false);
            }
            Job::Grant(_) => connection.call(
                messages::GRANT,
                &Number {
                    number: LEASE_SECONDS,
                },
                call(0),
                false,
            ),
            Job::PutLeased(key, lease) => connection.call(
                messages::PUT,
                &keys.put(key, began_ns, lease),
                call(0),
                false,
            ),
            Job::Renew(_, number) => {
                connection.call(messages::RENEW, &Number { number }, call(0), false)
            }
            Job::Revoke(_, number) => {
                connection.call(messages::REVOKE, &Number { number }, call(0), false)
            }
            Job::Watch(_) => connection.call(
                messages::WATCH,
                &Watch {
                    create: Some(Keys::all()),
                },
                call(0),
                true,
            ),
        }
    }

    /// Creates the watchers that the options ask for.
    pub(super) fn watch(&mut self) -> Result<(), Failure> {
        for watcher in 0..self.options.watchers() {
            self.answers.watchers.push(None);
            self.send(
                usize::from(watcher) % self.links.len(),
                Job::Watch(watcher),
                0,
            );
        }
        while self.answers.watchers.contains(&None) {
            self.turn(u64::MAX)?;
            self.demand_life()?;
        }
        Ok(())
    }

    /// Does jobs that must not fail.
    pub(super) fn run_all(mut self, jobs: impl Iterator<Item = Job>) -> Result<(), Failure> {
        let mut jobs = jobs.peekable();
        while jobs.peek().is_some() || !self.is_idle() {
            while let Some(job) = jobs.next_if(|_| self.has_room()) {
                self.begin(job, now_ns());
            }
            for outcome in self.turn(u64::MAX)? {
                if let Outcome::Failed(reason) = outcome {
                    let failure = Failure::new(Exit::Refused, "a call has failed")
                        .with("endpoint", &self.links[0].address);
                    return Err(failure.with("reason", reason.unwrap_or_default()));
                }
            }
        }
        Ok(())
    }

    /// Has nothing come of any operation for a long time?
    pub(super) fn is_silent(&self) -> bool {
        now_ns().saturating_sub(self.heard_ns) > nanoseconds(DRAIN_TIME)
    }

    fn demand_life(&self) -> Result<(), Failure> {
        match self.is_silent() {
            true => Err(unreached(
                &self.links[0].address,
                format!("no answer for {} s", DRAIN_TIME.as_secs()),
            )),
            false => Ok(()),
        }
    }

    /// Sends what waits, and takes what comes until this time at most.
    pub(super) fn turn(&mut self, until_ns: u64) -> Result<Vec<Outcome>, Failure> {
        self.stop.check()?;
        self.links.iter_mut().try_for_each(Link::flush)?;
        let wanted = |link: &Link| match link.connection.out.is_empty() {
            true => PollFlags::IN,
            false => PollFlags::IN | PollFlags::OUT,
        };
        let mut polled: Vec<PollFd<'_>> = self
            .links
            .iter()
            .map(|it| PollFd::new(&it.socket, wanted(it)))
            .collect();
        let wait_ns = until_ns.saturating_sub(now_ns()).min(TURN_NS_MAX);
        // A signal ends the wait early, and nothing is ready then.
        let _ = poll(
            &mut polled,
            Some(&Timespec {
                tv_sec: 0,
                tv_nsec: wait_ns.cast_signed(),
            }),
        );
        let ready: Vec<usize> = (0..polled.len())
            .filter(|at| !polled[*at].revents().is_empty())
            .collect();
        ready.into_iter().try_for_each(|link| self.receive(link))?;
        if let Some(wrong) = self.answers.wrong.take().filter(|_| self.options.check) {
            return Err(self.failed_check(wrong));
        }
        if let Some(reason) = self.answers.ended.take() {
            return Err(Failure::new(Exit::Refused, "a watcher has ended").with("reason", reason));
        }
        if !self.answers.outcomes.is_empty() {
            self.heard_ns = now_ns();
        } else if !self.is_idle() {
            self.demand_life()?;
        }
        Ok(std::mem::take(&mut self.answers.outcomes))
    }

    pub(super) fn failed_check(&self, found: String) -> Failure {
        let failure = Failure::new(Exit::ConditionFalse, "the check failed");
        failure
            .with("endpoint", &self.links[0].address)
            .with("found", found)
    }

    fn receive(&mut self, at: usize) -> Result<(), Failure> {
        let link = &mut self.links[at];
        let bytes = match link.socket.read(&mut self.buffer) {
            Ok(0) => {
                return Err(unreached(&link.address, CLOSED));
            }
            Ok(count) => &self.buffer[..count],
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
            Err(error) => return Err(unreached(&link.address, error)),
        };
        let deliver = |call, arrival: Arrival<'_>| {
            self.free
                .extend(self.answers.take(call, arrival).then_some(at))
        };
        link.connection
            .receive(bytes, deliver)
            .map_err(|it| unreached(&link.address, it))?;
        for call in std::mem::take(&mut self.answers.following) {
            self.send(at, call.job, call.began_ns);
        }
        Ok(())
    }
}
