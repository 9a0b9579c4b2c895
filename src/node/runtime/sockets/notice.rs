//! Logs warnings (*notices*) about connections, with rate limits so that remote hosts cannot flood the log.
//!
//! Each shard (event loop thread) has its own `NoticeLog`. It logs each kind of warning at most once a second, except
//! through `log_always`. Some warnings keep recurring, such as the refusal of a node that keeps dialing.
//! `log_unless_repeated` logs those at exponentially growing intervals.

use crate::runtime::clock::NS_PER_SECOND;
use margay_engine::codes::Code;
use std::collections::VecDeque;
use std::fmt::Display;

/// The initial *pause* of a line, which is the time for which its repetitions are suppressed. The pause doubles, up to
/// `PAUSE_NS_MAX`, while the line keeps recurring.
const PAUSE_NS_MIN: u64 = 30 * NS_PER_SECOND;
const PAUSE_NS_MAX: u64 = 900 * NS_PER_SECOND;
/// The maximum number of lines that are remembered to detect repetitions. Beyond that, the oldest line is forgotten,
/// and counts as new when it recurs.
const RECENT_LINES_MAX: usize = 64;

/// A kind of warning. Each kind has its own rate limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(usize)]
pub(crate) enum NoticeKind {
    /// The other side does not speak Margay's protocol.
    ForeignProtocol,
    /// A hello (the first message of a connection) was refused, by this node or by the other side.
    HelloRefused,
    /// One side has refused the other's TLS handshake or certificate, or has refused a connection without TLS.
    TlsRefused,
    /// No hello came in time, or the connection could not be handed over to its shard in time.
    SlowHello,
    /// A frame is damaged, invalid or too long, or a hello is damaged.
    BrokenFrames,
    /// A client's kernel still acknowledges TCP segments, but the client does not read from its socket.
    ClientDoesNotRead,
    /// Another node's kernel still acknowledges TCP segments, but the node does not read from its socket.
    PeerDoesNotRead,
    /// The unsent responses of all clients together exceed their limit, so the slowest reader was disconnected.
    TooMuchUnread,
    /// A client did not complete a frame in time, or incomplete frames take too much memory.
    FrameUnfinished,
    /// All connection slots are taken.
    TooManyConnections,
    /// Another node could not be reached.
    PeerUnreachable,
    /// Accepting a connection has failed.
    AcceptFailed,
    /// The remote host has disappeared: it no longer acknowledges TCP segments.
    Vanished,
    /// The host name of another node does not resolve.
    NameUnresolved,
    /// A connection is meant for a shard that currently accepts no connections.
    ShardNotAccepting,
}

impl NoticeKind {
    const COUNT: usize = Self::ShardNotAccepting as usize + 1;

    /// Returns the message code and the fixed text of this kind of warning.
    const fn text(self) -> (Code, &'static str) {
        match self {
            Self::ForeignProtocol => (
                Code::StrangerConnected,
                "connection closed: the other side does not speak Margay's protocol",
            ),
            Self::HelloRefused => (Code::HelloRefused, "connection refused"),
            Self::TlsRefused => (Code::TlsRefused, "connection refused"),
            Self::SlowHello => (Code::HelloLate, "connection closed: no hello in time"),
            Self::BrokenFrames => (Code::FramesBroken, "connection closed: broken frame"),
            Self::ClientDoesNotRead => (
                Code::ClientDoesNotRead,
                "connection closed: the client does not read",
            ),
            Self::PeerDoesNotRead => (
                Code::PeerDoesNotRead,
                "connection closed: the peer does not read",
            ),
            Self::TooMuchUnread => (
                Code::ClientDoesNotRead,
                "connection closed: too many answers are waiting, and this client reads slowest",
            ),
            Self::FrameUnfinished => (
                Code::FrameUnfinished,
                "connection closed: the client did not finish its request",
            ),
            Self::TooManyConnections => (
                Code::TooManyConnections,
                "connection refused: too many connections",
            ),
            Self::PeerUnreachable => (Code::PeerUnreachable, "cannot reach a peer"),
            Self::AcceptFailed => (Code::AcceptFailed, "cannot accept connections"),
            Self::Vanished => (
                Code::ConnectionVanished,
                "connection closed: the other side disappeared",
            ),
            Self::NameUnresolved => (
                Code::NameUnresolved,
                "the host name of a peer does not resolve",
            ),
            Self::ShardNotAccepting => (
                Code::ShardTakesNoConnections,
                "connection closed: its shard accepts none at the moment",
            ),
        }
    }
}

/// The rate limit of one kind of warning.
#[derive(Clone, Copy, Default)]
struct RateLimit {
    /// The earliest time at which this kind may be logged again.
    next_ns: u64,
    /// The number of lines that were suppressed since this kind was last logged.
    suppressed: u64,
}

/// A line that was logged recently, and the time for which its repetitions are suppressed.
struct RecentLine {
    /// The text by which a repetition is recognised.
    key: String,
    logged_ns: u64,
    /// How long after `logged_ns` repetitions are suppressed.
    pause_ns: u64,
}

/// The rate-limited log. Field 0 holds the rate limit of each `NoticeKind`. Field 1 holds the recently logged lines,
/// newest first.
pub(crate) struct NoticeLog([RateLimit; NoticeKind::COUNT], VecDeque<RecentLine>);

impl NoticeLog {
    pub(crate) fn new() -> Self {
        Self([RateLimit::default(); NoticeKind::COUNT], VecDeque::new())
    }

    /// Logs a line regardless of the rate limit. Use it only for events that are rare, and that an unknown host cannot
    /// trigger.
    pub(crate) fn log_always(&mut self, kind: NoticeKind, now_ns: u64, detail: &dyn Display) {
        self.0[kind as usize].next_ns = now_ns;
        let is_logged = self.log(kind, now_ns, detail);
        assert!(is_logged, "what is due is told");
    }

    /// Logs why a connection from or to `remote` failed, unless the same reason was logged recently for the same host,
    /// or the rate limit applies. Returns whether the line was logged.
    pub(crate) fn log_per_host(
        &mut self,
        kind: NoticeKind,
        now_ns: u64,
        remote: &str,
        reason: &dyn Display,
    ) -> bool {
        // Ignore the port, because each attempt comes from a different one.
        let host = remote.rsplit_once(':').map_or(remote, |(host, _)| host);
        self.log_unless_repeated(
            kind,
            now_ns,
            format!("{host}: {reason}"),
            &format!("{remote}: {reason}"),
        )
    }

    /// Logs a line, unless a line with the same `key` is still in its pause, or the rate limit applies. Returns whether
    /// the line was logged.
    ///
    /// If less than twice the pause has passed since the line was last logged, the pause doubles. Otherwise it starts
    /// again at `PAUSE_NS_MIN`.
    pub(crate) fn log_unless_repeated(
        &mut self,
        kind: NoticeKind,
        now_ns: u64,
        key: String,
        detail: &dyn Display,
    ) -> bool {
        let recent = self.1.iter().find(|it| it.key == key);
        let pause_ns = match recent.map(|it| (now_ns - it.logged_ns, it.pause_ns)) {
            Some((age_ns, pause_ns)) if age_ns < pause_ns => {
                self.0[kind as usize].suppressed += 1;
                return false;
            }
            Some((age_ns, pause_ns)) if age_ns < 2 * pause_ns => PAUSE_NS_MAX.min(2 * pause_ns),
            Some(_) | None => PAUSE_NS_MIN,
        };
        if !self.log(kind, now_ns, detail) {
            return false;
        }
        self.1.retain(|it| it.key != key);
        self.1.truncate(RECENT_LINES_MAX - 1);
        self.1.push_front(RecentLine {
            key,
            logged_ns: now_ns,
            pause_ns,
        });
        true
    }

    /// Logs a line, unless the same kind was logged less than a second ago. Returns whether the line was logged.
    pub(crate) fn log(&mut self, kind: NoticeKind, now_ns: u64, detail: &dyn Display) -> bool {
        let limit = &mut self.0[kind as usize];
        if now_ns < limit.next_ns {
            limit.suppressed += 1;
            return false;
        }
        let (code, text) = kind.text();
        tracing::warn!(%code, left_out = limit.suppressed, "{text}: {detail}");
        *limit = RateLimit {
            next_ns: now_ns + NS_PER_SECOND,
            suppressed: 0,
        };
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_line_backs_off_and_does_not_suppress_other_lines() {
        let mut notices = NoticeLog::new();
        let mut log = |second: u64, reason: &str| {
            let from = format!("10.0.0.1:{second}");
            notices.log_per_host(
                NoticeKind::HelloRefused,
                second * NS_PER_SECOND,
                &from,
                &reason,
            )
        };
        let limit: Vec<u64> = (0..2_000).filter(|it| log(*it, "blank")).collect();
        assert_eq!(limit, [0, 30, 90, 210, 450, 930, 1_830]);
        assert!(log(2_000, "another cluster"));
        assert!(
            log(9_000, "blank") && log(9_030, "blank"),
            "after a calm time it is new"
        );
        (0..100).for_each(|it| assert!(log(10_000 + it, &it.to_string())));
        assert_eq!(notices.1.len(), RECENT_LINES_MAX);
    }

    #[test]
    fn each_kind_is_logged_once_a_second_and_counts_suppressed_lines() {
        let mut notices = NoticeLog::new();
        assert!(notices.log(NoticeKind::ForeignProtocol, 0, &"first"));
        assert!(!notices.log(NoticeKind::ForeignProtocol, 1, &"left out"));
        notices.log_always(NoticeKind::ForeignProtocol, 1, &"told all the same");
        assert_eq!(
            notices.0[NoticeKind::ForeignProtocol as usize].suppressed,
            0
        );
        assert!(!notices.log(NoticeKind::ForeignProtocol, 2, &"left out"));
        assert!(notices.log(NoticeKind::SlowHello, 1, &"another kind"));
        assert_eq!(
            notices.0[NoticeKind::ForeignProtocol as usize].suppressed,
            1
        );
        assert!(notices.log(NoticeKind::ForeignProtocol, NS_PER_SECOND + 1, &"told"));
        assert_eq!(
            notices.0[NoticeKind::ForeignProtocol as usize].suppressed,
            0
        );
    }
}
