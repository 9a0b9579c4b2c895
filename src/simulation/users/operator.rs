//! The simulated operator. It forms the cluster, creates keyspaces, and performs the other jobs of a run, with the same
//! frames that the command line sends.
//!
//! Jobs wait in a queue, ordered by the time at which they are due. The operator has one request in flight at a time,
//! each on a new connection. Unless a job names its node, the nodes are asked round robin.
//!
//! If a request times out, loses its connection or is refused for a transient reason, its job is queued again with a
//! later due time. It therefore does not block other jobs.

use crate::network::{CloseMode, ConnectionNumber, Network, NetworkSlot, Packet, Transport};
use crate::users::job::{CreatedKeyspace, Job, Verdict};
use margay_types::{ClusterId, GroupId, Random};
use margay_wire::Refusal;
use margay_wire::client::{Answer, response};
use margay_wire::hello::HELLO_BYTES;
use margay_wire::{Hello, HelloKind, Splitter};
use std::collections::BTreeMap;

/// How long the operator waits for an answer.
const TIMEOUT_NS: u64 = 1_500_000_000;
/// The maximum random delay that is added before a failed job is retried.
const JITTER_NS: u64 = 200_000_000;
/// After this many consecutive failures, every job gets a random delay. Jobs with equal pauses would otherwise keep
/// their order, so that each asks the same node again.
const FAILURES_BEFORE_JITTER: usize = 100;
/// After this many consecutive failures, the round robin skips a node. With as many jobs as nodes, each job could
/// otherwise keep reaching the same node, which may be unable to serve it.
const FAILURES_PER_SKIP: usize = 500;

/// A connection with a request that has no answer yet.
struct Call {
    job: Job,
    connection: ConnectionNumber,
    /// The virtual time at which the request times out.
    until_ns: u64,
    /// The bytes of the node's handshake message that have arrived so far.
    hello: Vec<u8>,
    /// Splits the bytes after the handshake into frames.
    splitter: Splitter,
}

/// A simulated operator, which has at most one request in flight.
pub struct Operator {
    slot: NetworkSlot,
    node_count: usize,
    genesis: Vec<u8>,
    /// The queued jobs, by due time and then in the order in which they were added.
    jobs: BTreeMap<(u64, u64), Job>,
    /// How many times a job was queued. This is the second part of the keys of `jobs`.
    job_count: u64,
    call: Option<Call>,
    next_node: NetworkSlot,
    failures_in_a_row: usize,
    /// Whether nodes join and leave in this run. The cluster can then be operational while too few nodes can take a new
    /// group. In such a run, a keyspace that is refused for lack of nodes is retried, and does not count as a bug.
    pub(crate) do_nodes_change: bool,
    /// How many times a keyspace was refused for lack of nodes, in a run in which nodes join and leave.
    pub too_few_nodes_count: u64,
    /// How many changes of a state machine's options the operator has seen take effect.
    pub alter_count: u64,
    /// The newly created keyspaces. The world takes them from this list.
    pub created: Vec<CreatedKeyspace>,
    /// The description of an answer that shows a bug in Margay. It fails the run.
    pub complaint: Option<String>,
}

impl Operator {
    /// Creates an operator whose first jobs form a cluster of the first `node_count` nodes, by sending them `genesis`
    /// (the encoded initial configuration).
    #[must_use]
    pub fn new(slot: NetworkSlot, node_count: usize, genesis: Vec<u8>) -> Self {
        let mut operator = Self {
            slot,
            node_count,
            genesis,
            jobs: BTreeMap::new(),
            job_count: 0,
            call: None,
            next_node: 0,
            failures_in_a_row: 0,
            do_nodes_change: false,
            too_few_nodes_count: 0,
            alter_count: 0,
            created: Vec::new(),
            complaint: None,
        };
        for node in 0..node_count {
            operator.add(0, Job::Bootstrap(node));
        }
        operator
    }

    /// Returns the operator's slot in the simulated network.
    #[must_use]
    pub const fn slot(&self) -> NetworkSlot {
        self.slot
    }

    /// Makes the operator send its requests round robin to the first `node_count` nodes. Call this in a run in which
    /// nodes join the cluster after it was formed.
    pub fn set_node_count(&mut self, node_count: usize) {
        self.node_count = node_count;
    }

    /// Returns the job whose request is in flight.
    #[must_use]
    pub fn current_job(&self) -> Option<&Job> {
        self.call.as_ref().map(|call| &call.job)
    }

    /// Adds a job that is due at the virtual time `at_ns`.
    pub fn add(&mut self, at_ns: u64, job: Job) {
        self.job_count += 1;
        self.jobs.insert((at_ns, self.job_count), job);
    }

    /// Drops the queued jobs that could wait forever if this group cannot get a new replica. These are the group's
    /// `Replace` and `ChangeLimits` jobs. All `Move` and `ChangeNodes` jobs are dropped too, because they may involve
    /// any group.
    pub fn give_up_replacing(&mut self, group: GroupId) {
        let may_block = |job: &Job| {
            matches!(job, Job::Replace(it) if it.group == group)
                || matches!(job, Job::ChangeLimits(it) if it.group == group)
                || matches!(job, Job::Move(_) | Job::ChangeNodes(_))
        };
        self.jobs.retain(|_, job| !may_block(job));
    }

    /// Drops the job for which `act` has just opened a connection, and closes that connection.
    pub fn drop_current_job(&mut self, now_ns: u64, network: &mut Network) {
        self.hang_up(now_ns, network);
    }

    /// Returns whether all jobs are done.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.jobs.is_empty() && self.call.is_none()
    }

    /// Returns the jobs that are not done, beginning with the job whose request is in flight.
    pub fn unfinished_jobs(&self) -> Vec<&Job> {
        let current_job = self.call.iter().map(|call| &call.job);
        current_job.chain(self.jobs.values()).collect()
    }

    /// Returns the virtual time at which `act` must be called next, or `None` if all jobs are done.
    #[must_use]
    pub fn next_event_ns(&self) -> Option<u64> {
        match &self.call {
            Some(call) => Some(call.until_ns),
            None => self.jobs.first_key_value().map(|((at_ns, _), _)| *at_ns),
        }
    }

    /// Handles the timeout of the current request, and opens a connection for the next job if one is due. Returns that
    /// connection and the slot of the dialed node. The request is sent once the connection is established.
    pub fn act(
        &mut self,
        now_ns: u64,
        network: &mut Network,
    ) -> Option<(ConnectionNumber, NetworkSlot)> {
        if let Some(call) = &self.call {
            if now_ns < call.until_ns {
                return None;
            }
            self.requeue(now_ns, network);
        }
        let next = self.jobs.first_entry()?;
        if now_ns < next.key().0 {
            return None;
        }
        let job = next.remove();
        let node = job.target_slot().unwrap_or(self.next_node);
        let connection = network.open(Transport::Stream, self.slot, node);
        self.call = Some(Call {
            job,
            connection,
            until_ns: now_ns + TIMEOUT_NS,
            hello: Vec::new(),
            splitter: Splitter::default(),
        });
        Some((connection, node))
    }

    /// Closes the current connection, advances the round robin, and returns the job whose request was in flight.
    fn hang_up(&mut self, now_ns: u64, network: &mut Network) -> Option<Job> {
        let call = self.call.take()?;
        network.close(now_ns, call.connection, self.slot, CloseMode::AllBytes);
        self.next_node = (self.next_node + 1) % self.node_count;
        Some(call.job)
    }

    /// Closes the current connection after a failure, and queues its job again.
    fn requeue(&mut self, now_ns: u64, network: &mut Network) {
        if let Some(job) = self.hang_up(now_ns, network) {
            self.failures_in_a_row += 1;
            if self.failures_in_a_row.is_multiple_of(FAILURES_PER_SKIP) {
                self.next_node = (self.next_node + 1) % self.node_count;
            }
            // Two `Move` jobs may give opposite orders for one keyspace. With equal pauses, each would keep undoing the
            // other's order before that order is confirmed.
            let is_stuck = self.failures_in_a_row > FAILURES_BEFORE_JITTER;
            let jitter_ns = match matches!(job, Job::Move(_)) || is_stuck {
                true => Random::new(self.job_count).below(JITTER_NS),
                false => 0,
            };
            self.add(now_ns + job.pause_ns() + jitter_ns, job);
        }
    }

    /// Handles a packet that arrived on one of the operator's connections.
    pub fn on_arrival(
        &mut self,
        now_ns: u64,
        connection: ConnectionNumber,
        packet: &Packet,
        network: &mut Network,
    ) {
        let Some(call) = &mut self.call else { return };
        if call.connection != connection {
            return;
        }
        match packet {
            Packet::Connected => {
                let hello = Hello::of_client(HelloKind::Admin, ClusterId::ZERO);
                let mut bytes = hello.encode().to_vec();
                let written = call.job.write(&mut bytes, &self.genesis);
                written.expect("small requests fit in a frame");
                network.send(now_ns, connection, self.slot, &bytes);
            }
            Packet::Bytes(bytes) => {
                let hello_part_len = (HELLO_BYTES - call.hello.len()).min(bytes.len());
                let (head, rest) = bytes.split_at(hello_part_len);
                call.hello.extend_from_slice(head);
                // `output` is `None` while there is no answer, and `Some(None)` if the request must be retried.
                let (mut output, mut is_group_gone) = (None, false);
                for frame in call.splitter.split(rest).flatten() {
                    let answer = response(frame.body).map(|response| response.answer);
                    output = match answer {
                        Ok(Answer::Done(output)) => Some(Some(output.to_vec())),
                        // Another job has deleted the group, so there is nothing left to replace.
                        Ok(Answer::Refused(Refusal::NotFound))
                            if matches!(call.job, Job::Replace(_)) =>
                        {
                            is_group_gone = true;
                            None
                        }
                        Ok(Answer::Refused(_)) | Err(_) => Some(None),
                    };
                }
                match output {
                    None if is_group_gone => drop(self.hang_up(now_ns, network)),
                    None => {}
                    Some(None) => self.requeue(now_ns, network),
                    Some(Some(output)) => self.on_output(now_ns, &output, network),
                }
            }
            Packet::End => self.requeue(now_ns, network),
        }
    }

    fn on_output(&mut self, now_ns: u64, output: &[u8], network: &mut Network) {
        let Some(job) = self.hang_up(now_ns, network) else {
            return;
        };
        self.failures_in_a_row = 0;
        if self.do_nodes_change && job.lacks_nodes(output) {
            self.too_few_nodes_count += 1;
            return self.add(now_ns + job.pause_ns(), job);
        }
        self.alter_count +=
            u64::from(matches!(&job, Job::ChangeLimits(it) if it.is_met_by(output)));
        match job.evaluate(output) {
            Verdict::Done => {}
            Verdict::Retry => self.add(now_ns + job.pause_ns(), job),
            Verdict::Then(next) => self.add(now_ns + next.pause_ns(), next),
            Verdict::Created(created) => self.created.push(created),
            Verdict::Wrong(what) => self.complaint = Some(what),
        }
    }
}
