//! Runs the timers for retries, keep-alives, silent connections and deadlines.
//!
//! Commands and queries have many deadlines, which rarely pass, so they get no individual timers. Instead,
//! `deadline_ns` holds a lower bound of all deadlines. When that time comes, the client checks them all, and computes
//! the next bound.

use super::Protocol;
use super::completion::Completion;
use super::probes::{PROBE_AFTER_NS, PROBE_PAUSE_DIVISOR};
use super::request_number::{RequestKind, RequestNumber};
use crate::protocol::keys::ConnectionId;
use crate::protocol::state::session::Binding;
use crate::protocol::state::timer::Timer;
use margay_wire::client::{Attachment, KeepAlive, KeepAliveItem};

/// How long a TLS connection to a shard may take to become ready, unless `Options::silence_ns` is longer. When many
/// clients connect at once, their handshakes wait for each other at the node. Starting over would only add to its work.
/// A node that has frozen is still left early, because the probes find the new leader.
/// Test: `a_slow_handshake_with_a_shard_is_not_started_over`.
const TLS_GREETING_NS: u64 = 10_000_000_000;

/// An open session could expire while it waits for a handshake that is never answered. So it waits for at most this
/// share of its timeout, which leaves time for another attempt.
/// Test: `an_open_session_waits_for_a_handshake_only_as_its_timeout_allows`.
const OPEN_SESSION_GREETING_PERCENT: u64 = 40;

impl Protocol {
    /// Returns the time by which [`Self::on_time`] must be called, or `u64::MAX` if nothing is scheduled.
    #[must_use]
    pub fn due_ns(&self) -> u64 {
        let timer_ns = self.timers.first().map_or(u64::MAX, |(due_ns, _)| *due_ns);
        timer_ns
            .min(self.deadline_ns)
            .min(self.queries.next_retry_ns())
    }

    /// Sets the clock, and runs the retries, keep-alives and deadline checks that are due.
    pub fn on_time(&mut self, now_ns: u64) {
        self.now_ns = self.now_ns.max(now_ns);
        while let Some((due_ns, timer)) = self.timers.first().copied() {
            if due_ns > self.now_ns {
                break;
            }
            self.timers.remove(&(due_ns, timer));
            match timer {
                Timer::Session(key) => self.on_session_timer(key, due_ns),
                Timer::Renewal(key) => self.on_renewal_timer(key),
                Timer::Suspension(key) => self
                    .renewal_changed
                    .extend(self.sessions.get(key).map(|_| key)),
                Timer::Reader(key) => self.on_reader_timer(key, due_ns),
                Timer::Hold(key) => self.end_hold(key),
                Timer::Dial(link) => self.on_dial_timer(link),
                Timer::Silence(connection) => self.on_silence_timer(connection, due_ns),
                Timer::KeepAlive(connection) => self.on_keep_alive_timer(connection),
                Timer::Map => self.on_map_timer(),
                Timer::Contacts => self.on_contacts_timer(),
                Timer::SlowDial(connection) => self.on_slow_dial_timer(connection),
                Timer::Sightings => self.sightings.close(),
                Timer::Queries => self.send_waiting_queries(),
                Timer::TopUp(group) => self.on_top_up_timer(group),
            }
        }
        self.send_due_retries();
        if self.deadline_ns <= self.now_ns {
            self.report_overdue();
        }
    }

    /// Abandons the overdue queries, and reports the overdue commands as pending. Computes the next `deadline_ns`.
    fn report_overdue(&mut self) {
        let now_ns = self.now_ns;
        let mut earliest_ns = self.expire_queries();
        let keys: Vec<_> = self.sessions.keys().collect();
        for key in keys {
            let Some(session) = self.sessions.get_mut(key) else {
                continue;
            };
            let completions = &mut self.completions;
            if session.sequencer.deadline_ns() <= now_ns {
                session.sequencer.take_overdue(now_ns, |sequence| {
                    completions.push(Completion::Pending {
                        session: key,
                        sequence,
                    });
                });
            }
            earliest_ns = earliest_ns.min(session.sequencer.deadline_ns());
        }
        self.deadline_ns = earliest_ns;
    }

    /// Dials a link whose backoff has ended, if a session waits for it, a query waits to be sent, or a map of the
    /// cluster is needed.
    fn on_dial_timer(&mut self, link: u32) {
        let is_needed = self
            .links
            .get(link as usize)
            .is_some_and(|link| !link.waiting.is_empty())
            || !self.queries.waiting.is_empty()
            || self.is_map_wanted();
        if is_needed {
            self.ensure_dialed(link);
        }
    }

    /// Checks how long a connection has been silent. After `PROBE_AFTER_NS`, asks other nodes whether there is a new
    /// leader. After `silence_timeout_ns`, closes the connection. `scheduled_ns` is the time for which the timer was
    /// set.
    fn on_silence_timer(&mut self, connection: ConnectionId, scheduled_ns: u64) {
        let (now_ns, silence_ns) = (self.now_ns, self.options.silence_ns);
        let timeout_ns = self.silence_timeout_ns(connection);
        let Some(link) = self.link_mut(connection) else {
            return;
        };
        if now_ns - scheduled_ns > silence_ns / 2 && link.silent_since_ns.is_some() {
            // This timer is late, for example because the process was stopped. Bytes that arrived meanwhile may not
            // have been read yet, so the silence is measured from now on.
            link.silent_since_ns = Some(now_ns);
        }
        let Some(silent_since_ns) = link.silent_since_ns else {
            // Bytes have arrived since the timer was set, but other answers may still be outstanding.
            let is_awaited = self.awaits_answer(connection);
            if let Some(link) = self.link_mut(connection) {
                link.silent_since_ns = is_awaited.then_some(now_ns);
                link.is_silence_armed = is_awaited;
            }
            if is_awaited {
                let due_ns = now_ns + silence_ns.min(PROBE_AFTER_NS);
                self.timers.insert((due_ns, Timer::Silence(connection)));
            }
            return;
        };
        let silent_ns = now_ns - silent_since_ns;
        if silent_ns >= timeout_ns {
            return self.hang_up(connection, "no answer for too long");
        }
        let mut next_offset_ns = PROBE_AFTER_NS;
        if silent_ns >= PROBE_AFTER_NS {
            self.probe(connection);
            next_offset_ns = silent_ns + silent_ns / PROBE_PAUSE_DIVISOR;
        }
        self.timers.insert((
            silent_since_ns + next_offset_ns.min(timeout_ns),
            Timer::Silence(connection),
        ));
    }

    /// Returns the time of silence after which the client closes this connection.
    fn silence_timeout_ns(&self, connection: ConnectionId) -> u64 {
        let link = self.link(connection);
        let Some(link) = link.filter(|it| it.is_greeting_shard_with_tls()) else {
            return self.options.silence_ns;
        };
        let waiting = link
            .waiting
            .iter()
            .filter_map(|key| self.sessions.get(*key));
        let greeting_ns = waiting
            .filter(|session| session.identity.is_some())
            .map(|session| {
                u64::from(session.timeout_ms) * 1_000_000 * OPEN_SESSION_GREETING_PERCENT / 100
            })
            .fold(TLS_GREETING_NS, u64::min);
        greeting_ns.max(self.options.silence_ns)
    }

    /// Returns whether a map request, a query or a bind request (to open or attach a session at a leader) waits for an
    /// answer on this connection.
    ///
    /// On a ready connection, any received bytes stop the measurement of silence, and normally the next send restarts
    /// it. While the client waits for one of these answers, it may have nothing more to send. So `on_silence_timer`
    /// restarts the measurement itself. Commands need no such check, because the keep-alives of their session restart
    /// it.
    fn awaits_answer(&self, connection: ConnectionId) -> bool {
        let awaits_binding = |key| {
            let session = self.sessions.get(key);
            session.is_some_and(|session| session.binding == Binding::Requested(connection))
        };
        self.maps.request_on == Some(connection)
            || self.queries.has_any_sent_on(connection)
            || self.sessions.keys().any(awaits_binding)
    }

    /// Starts the keep-alives of a connection, unless they are already running. They continue as long as a session uses
    /// the connection, for commands or only for reading.
    pub(super) fn begin_keep_alives(&mut self, connection: ConnectionId) {
        let due_ns = self.now_ns + self.keep_alive_interval_ns();
        if let Some(link) = self.link_mut(connection)
            && link.keep_alive_at_ns == u64::MAX
        {
            link.keep_alive_at_ns = due_ns;
            self.timers.insert((due_ns, Timer::KeepAlive(connection)));
        }
    }

    fn on_keep_alive_timer(&mut self, connection: ConnectionId) {
        let due_ns = self.now_ns + self.keep_alive_interval_ns();
        let Some(link) = self.link_mut(connection) else {
            return;
        };
        if link.attachments.is_empty() && link.readers.is_empty() {
            link.keep_alive_at_ns = u64::MAX;
            return;
        }
        link.keep_alive_at_ns = due_ns;
        let attachments = core::mem::take(&mut link.attachments);
        let items: Vec<_> = attachments
            .iter()
            .filter_map(|(number, key)| {
                self.sessions.get(*key).map(|session| KeepAliveItem {
                    attachment: Attachment(*number),
                    acknowledged_below: session.discardable_below(),
                    events_received: session.events_received,
                })
            })
            .collect();
        if let Some(link) = self.link_mut(connection) {
            link.attachments = attachments;
        }
        self.timers.insert((due_ns, Timer::KeepAlive(connection)));
        let number = RequestNumber::plain(RequestKind::KeepAlive).pack();
        self.write(connection, |out| {
            // If sessions use this connection only for reading (`link.readers`), `items` is empty. Send a keep-alive
            // anyway, to check that the node responds.
            if items.is_empty() {
                KeepAlive::write(out, number, core::iter::empty());
            }
            for chunk in items.chunks(KeepAlive::ITEMS_MAX) {
                KeepAlive::write(out, number, chunk.iter().copied());
            }
        });
    }
}
