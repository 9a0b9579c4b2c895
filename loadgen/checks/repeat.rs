//! Sends some commands a second time, to check that the cluster applies a duplicate only once.
//!
//! The *worker* thread sends the load. The *repeater* thread sends the second copy of a command, called a *repeat*, on
//! a connection of its own. A session's commands can be sent only on a connection that the session is attached to, so
//! the repeater attaches each session first.
//!
//! ```text
//!   worker ── jobs ──> repeater thread ── attach session, send command again ──> leader
//!     ▲                      │
//!     └────── outputs ───────┘     the worker compares them with the outputs of the originals
//! ```
//!
//! The repeat races with the original, and either may arrive first. The server must apply one of them and treat the
//! other as its duplicate. Only a few commands are repeated, so the repeater thread is mostly idle.

use crate::checks::check::CommandPosition;
use crate::checks::repeat_link::{Leadership, RepeatLink, RepeatResult};
use margay_client::clock::now_ns;
use margay_types::{GroupId, Index, NodeId};
use margay_wire::admin::Map;
use margay_wire::client::Attach;
use std::collections::BTreeMap;
use std::io;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, TryRecvError, channel};
use std::thread::JoinHandle;
use std::time::Duration;

/// The longest pause between two polls of the connections while a request is unanswered.
const BUSY_POLL_INTERVAL: Duration = Duration::from_millis(1);

/// The longest pause between two polls while no request is unanswered.
const IDLE_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The limit on consecutive polls that yield no `RepeatResult` while requests are unanswered. When a connection reaches
/// the limit, it is closed.
const SILENT_POLLS_MAX: u32 = 2_000;

/// The pause after a failed attempt to connect.
const RETRY_DELAY_NS: u64 = 200_000_000;

/// A job from the worker.
#[derive(Debug)]
enum Job {
    /// A session was opened, and must be attached to the repeater's connection before its commands can be repeated.
    Session(Attach),
    /// A command to repeat, with its payload. The payload includes the command's header, as in a log entry.
    Command(CommandPosition, Vec<u8>),
    /// A new version of the cluster map, which lists the members of each Raft group and their addresses.
    Map(Box<Map>),
}

/// The nodes of a Raft group. The next connection goes to `leader` if it is set.
#[derive(Clone, Debug)]
pub(crate) struct Members {
    pub(crate) leader: Option<NodeId>,
    pub(crate) addresses: Vec<(NodeId, String)>,
}

impl Members {
    /// Replaces the members with those in the cluster map. A node that is already known keeps its old address, which
    /// may be a forwarded port that the map does not list.
    fn update_from_map(&mut self, map: &Map, group: GroupId) {
        let members = map.group(group).into_iter().flat_map(|it| &it.members);
        let with_address = |node: &NodeId| {
            let known = self.addresses.iter().find(|(known, _)| known == node);
            let listed = || Some((*node, map.node(*node)?.address.clone()));
            known.cloned().or_else(listed)
        };
        self.addresses = members.filter_map(with_address).collect();
    }
}

/// The worker's handle to the repeater thread.
#[derive(Debug)]
pub(crate) struct Repeater {
    jobs: Option<Sender<Job>>,
    repeated: Receiver<RepeatResult>,
    thread: Option<JoinHandle<()>>,
    pending: usize,
    map_version: Option<Index>,
}

impl Repeater {
    /// Starts the repeater thread.
    pub(crate) fn start(groups: BTreeMap<GroupId, Members>) -> io::Result<Self> {
        let (jobs, job_receiver) = channel();
        let (results, repeated) = channel();
        let repeaters = groups
            .into_iter()
            .map(|(group, members)| (group, GroupRepeater::new(members)));
        let mut thread = RepeaterThread {
            groups: repeaters.collect(),
            jobs: job_receiver,
            results,
        };
        let thread = std::thread::Builder::new()
            .name("repeater".to_owned())
            .spawn(move || thread.run())?;
        Ok(Self {
            jobs: Some(jobs),
            repeated,
            thread: Some(thread),
            pending: 0,
            map_version: None,
        })
    }

    /// Tells the repeater thread to attach a new session, so that the session's commands can be repeated.
    pub(crate) fn on_session(&self, attach: Attach) {
        self.send(Job::Session(attach));
    }

    /// Passes the cluster map to the repeater thread if its version has changed, so that repeats go to the current
    /// members.
    pub(crate) fn on_map(&mut self, map: &Map) {
        if self.map_version.replace(map.version) != Some(map.version) {
            self.send(Job::Map(Box::new(map.clone())));
        }
    }

    /// Asks the repeater thread to send a command a second time. `take_result` later returns the result.
    pub(crate) fn repeat(&mut self, position: CommandPosition, payload: Vec<u8>) {
        self.pending += 1;
        self.send(Job::Command(position, payload));
    }

    /// Returns the number of repeats whose results have not been taken yet.
    pub(crate) const fn pending(&self) -> usize {
        self.pending
    }

    /// Takes the result of a repeat, if one has arrived.
    pub(crate) fn take_result(&mut self) -> Option<RepeatResult> {
        if self.pending == 0 {
            return None;
        }
        let repeated = self.repeated.try_recv().ok()?;
        self.pending -= 1;
        Some(repeated)
    }

    fn send(&self, job: Job) {
        if let Some(jobs) = &self.jobs {
            // Sending fails only if the thread has panicked, because the thread runs until this sender is dropped.
            let _ = jobs.send(job);
        }
    }
}

impl Drop for Repeater {
    fn drop(&mut self) {
        self.jobs = None;
        if let Some(thread) = self.thread.take() {
            // If the thread panicked, the message was already printed, and the run is over in any case.
            let _ = thread.join();
        }
    }
}

/// The repeater's state for one group: the connection, and the sessions to attach again after a reconnect.
struct GroupRepeater {
    members: Members,
    next_member: usize,
    sessions: Vec<Attach>,
    link: Option<RepeatLink>,
    silent_polls: u32,
    /// No new attempt to connect is made before this time.
    retry_at_ns: u64,
}

/// The state of the repeater thread.
struct RepeaterThread {
    groups: BTreeMap<GroupId, GroupRepeater>,
    jobs: Receiver<Job>,
    results: Sender<RepeatResult>,
}

impl RepeaterThread {
    fn run(&mut self) {
        let mut repeated = Vec::new();
        while self.handle_jobs(&mut repeated) {
            for repeater in self.groups.values_mut() {
                repeater.poll(&mut repeated);
            }
            for result in repeated.drain(..) {
                // Fails only if the worker has dropped the receiver, because the run is over.
                let _ = self.results.send(result);
            }
        }
    }

    /// Waits briefly for a job, and then handles all queued jobs. Appends the repeats that are given up to `repeated`.
    /// Returns `false` if the worker has closed the channel.
    fn handle_jobs(&mut self, repeated: &mut Vec<RepeatResult>) -> bool {
        let is_waiting = self.groups.values().any(GroupRepeater::is_waiting);
        match self.jobs.recv_timeout(if is_waiting {
            BUSY_POLL_INTERVAL
        } else {
            IDLE_POLL_INTERVAL
        }) {
            Ok(job) => self.handle_job(job, repeated),
            Err(RecvTimeoutError::Timeout) => return true,
            Err(RecvTimeoutError::Disconnected) => return false,
        }
        loop {
            match self.jobs.try_recv() {
                Ok(job) => self.handle_job(job, repeated),
                Err(TryRecvError::Empty) => return true,
                Err(TryRecvError::Disconnected) => return false,
            }
        }
    }

    fn handle_job(&mut self, job: Job, repeated: &mut Vec<RepeatResult>) {
        match job {
            Job::Session(attach) => {
                if let Some(repeater) = self.groups.get_mut(&attach.group) {
                    repeater.on_session(attach, repeated);
                }
            }
            Job::Command(position, payload) => match self.groups.get_mut(&position.group) {
                Some(repeater) => repeater.on_command(position, &payload, repeated),
                None => repeated.push(RepeatResult::GivenUp(position)),
            },
            Job::Map(map) => {
                for (group, repeater) in &mut self.groups {
                    repeater.members.update_from_map(&map, *group);
                }
            }
        }
    }
}

impl GroupRepeater {
    fn new(members: Members) -> Self {
        Self {
            members,
            next_member: 0,
            sessions: Vec::new(),
            link: None,
            silent_polls: 0,
            retry_at_ns: 0,
        }
    }

    fn is_waiting(&self) -> bool {
        self.link.as_ref().is_some_and(RepeatLink::is_waiting)
    }

    fn on_session(&mut self, attach: Attach, repeated: &mut Vec<RepeatResult>) {
        self.sessions.push(attach);
        match &mut self.link {
            Some(link) => {
                if link.attach(&attach).is_err() {
                    self.disconnect(None, repeated);
                }
            }
            None => self.connect(repeated),
        }
    }

    fn on_command(
        &mut self,
        position: CommandPosition,
        payload: &[u8],
        repeated: &mut Vec<RepeatResult>,
    ) {
        if self.link.is_none() {
            self.connect(repeated);
        }
        let sent = self
            .link
            .as_mut()
            .map(|link| link.send_command(position, payload));
        match sent {
            Some(Ok(true)) => {}
            Some(Ok(false)) | None => repeated.push(RepeatResult::GivenUp(position)),
            // `disconnect` reports all unanswered repeats as given up, including this one.
            Some(Err(_)) => self.disconnect(None, repeated),
        }
    }

    /// Connects to the leader if it is known, and otherwise to the next member in turn. Attaches all sessions to the
    /// new connection. Does nothing before `retry_at_ns`.
    fn connect(&mut self, repeated: &mut Vec<RepeatResult>) {
        if now_ns() < self.retry_at_ns {
            return;
        }
        let leader = self.members.leader.take();
        let addresses = &self.members.addresses;
        let known = addresses.iter().find(|(node, _)| Some(*node) == leader);
        let fallback = self
            .next_member
            .checked_rem(addresses.len())
            .and_then(|at| addresses.get(at));
        let Some((_, address)) = known.or(fallback) else {
            return;
        };
        self.next_member += 1;
        let Ok(mut link) = RepeatLink::connect(address) else {
            self.retry_at_ns = now_ns() + RETRY_DELAY_NS;
            return;
        };
        let attached = self
            .sessions
            .iter()
            .try_for_each(|session| link.attach(session));
        self.link = Some(link);
        self.silent_polls = 0;
        if attached.is_err() {
            self.disconnect(None, repeated);
        }
    }

    /// Reads answers, if any are expected. Disconnects after an error, after too many polls without a result, or if the
    /// node is not the leader.
    fn poll(&mut self, repeated: &mut Vec<RepeatResult>) {
        let Some(link) = self.link.as_mut().filter(|link| link.is_waiting()) else {
            self.silent_polls = 0;
            return;
        };
        let before = repeated.len();
        let leadership = link.receive(repeated);
        self.silent_polls = if repeated.len() > before {
            0
        } else {
            self.silent_polls + 1
        };
        match leadership {
            Ok(Leadership::Here) if self.silent_polls < SILENT_POLLS_MAX => {}
            Ok(Leadership::Here) | Err(_) => self.disconnect(None, repeated),
            Ok(Leadership::Elsewhere(leader)) => self.disconnect(leader, repeated),
        }
    }

    /// Closes the connection, and reports its unanswered repeats as given up. The next connection goes to `leader`, if
    /// one is given.
    fn disconnect(&mut self, leader: Option<NodeId>, repeated: &mut Vec<RepeatResult>) {
        self.members.leader = leader;
        if let Some(link) = self.link.take() {
            repeated.extend(link.unanswered_commands().map(RepeatResult::GivenUp));
        }
    }
}

#[cfg(test)]
#[path = "repeat_tests.rs"]
mod tests;
