//! Log lines about connections. Each kind is logged at most once a second, so that strangers cannot fill the log. What
//! only says again what was said, such as the refusal of a node that keeps dialing, comes ever more rarely.

use crate::runtime::clock::NS_PER_SECOND;
use margay_engine::codes::Code;
use std::collections::VecDeque;
use std::fmt::Display;

/// The pause after a line that may repeat. It doubles with each repetition, up to the longest.
const PAUSE_NS_MIN: u64 = 30 * NS_PER_SECOND;
const PAUSE_NS_MAX: u64 = 900 * NS_PER_SECOND;
/// Most such lines that are remembered. The oldest is forgotten, and then counts as new.
const REMEMBERED_MAX: usize = 64;

/// A kind of log line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(usize)]
pub(crate) enum Notice {
    /// The other side does not speak Margay's protocol.
    NotOurs,
    /// A hello was refused, by this node or by the other side.
    HelloRefused,
    /// One side has refused the TLS of the other, or the lack of it.
    TlsRefused,
    /// No hello came in time.
    SlowHello,
    /// A frame is invalid or too long.
    BrokenFrames,
    /// The kernel of a client acknowledges data, but the client does not read it.
    ClientDoesNotRead,
    /// The same for a peer.
    PeerDoesNotRead,
    /// Too many answers wait for all clients, and this client reads slowest.
    TooMuchUnread,
    /// A frame is not finished in time, or unfinished frames take too much memory.
    FrameUnfinished,
    /// There is no place for another connection.
    TooManyConnections,
    /// A peer could not be reached.
    PeerUnreachable,
    /// The kernel accepts no connections for this process.
    AcceptFailed,
    /// The other side of a connection no longer acknowledges anything.
    Vanished,
    /// The host name of a peer does not resolve.
    NameUnresolved,
    /// A connection is for a shard that accepts none at the moment.
    ShardTakesNone,
}

impl Notice {
    const COUNT: usize = Self::ShardTakesNone as usize + 1;

    /// The code and the text.
    const fn text(self) -> (Code, &'static str) {
        match self {
            Self::NotOurs => (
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
            Self::ShardTakesNone => (
                Code::ShardTakesNoConnections,
                "connection closed: its shard accepts none at the moment",
            ),
        }
    }
}

/// When a kind may be logged again, and how many lines were left out.
#[derive(Clone, Copy, Default)]
struct Told {
    next_ns: u64,
    left_out: u64,
}

/// A line that may repeat.
struct Remembered {
    gist: String,
    told_ns: u64,
    pause_ns: u64,
}

/// When each kind was last logged, and the lines that may repeat.
pub(crate) struct Notices([Told; Notice::COUNT], VecDeque<Remembered>);

impl Notices {
    /// Nothing was logged yet.
    pub(crate) fn new() -> Self {
        Self([Told::default(); Notice::COUNT], VecDeque::new())
    }

    /// Logs a line regardless of earlier ones: for events that strangers cannot cause and that do not repeat quickly.
    pub(crate) fn announce(&mut self, notice: Notice, now_ns: u64, detail: &dyn Display) {
        self.0[notice as usize].next_ns = now_ns;
        let is_told = self.tell(notice, now_ns, detail);
        assert!(is_told, "what is due is told");
    }

    /// Logs why a connection from or to `remote` failed, unless that was said lately of the same host. Returns whether
    /// it did.
    pub(crate) fn tell_calmly(
        &mut self,
        notice: Notice,
        now_ns: u64,
        remote: &str,
        reason: &dyn Display,
    ) -> bool {
        // Each attempt comes from another port.
        let host = remote.rsplit_once(':').map_or(remote, |(host, _)| host);
        self.tell_unless_said(
            notice,
            now_ns,
            format!("{host}: {reason}"),
            &format!("{remote}: {reason}"),
        )
    }

    /// The same for a line that counts as a repetition if it has the same `gist`.
    pub(crate) fn tell_unless_said(
        &mut self,
        notice: Notice,
        now_ns: u64,
        gist: String,
        detail: &dyn Display,
    ) -> bool {
        let known = self.1.iter().find(|it| it.gist == gist);
        let pause_ns = match known.map(|it| (now_ns - it.told_ns, it.pause_ns)) {
            Some((age_ns, pause_ns)) if age_ns < pause_ns => {
                self.0[notice as usize].left_out += 1;
                return false;
            }
            Some((age_ns, pause_ns)) if age_ns < 2 * pause_ns => PAUSE_NS_MAX.min(2 * pause_ns),
            Some(_) | None => PAUSE_NS_MIN,
        };
        if !self.tell(notice, now_ns, detail) {
            return false;
        }
        self.1.retain(|it| it.gist != gist);
        self.1.truncate(REMEMBERED_MAX - 1);
        self.1.push_front(Remembered {
            gist,
            told_ns: now_ns,
            pause_ns,
        });
        true
    }

    /// Logs a line, unless the same kind was logged less than a second ago. Returns whether it did.
    pub(crate) fn tell(&mut self, notice: Notice, now_ns: u64, detail: &dyn Display) -> bool {
        let told = &mut self.0[notice as usize];
        if now_ns < told.next_ns {
            told.left_out += 1;
            return false;
        }
        let (code, text) = notice.text();
        tracing::warn!(%code, left_out = told.left_out, "{text}: {detail}");
        *told = Told {
            next_ns: now_ns + NS_PER_SECOND,
            left_out: 0,
        };
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_that_repeats_comes_ever_more_rarely_and_hides_no_other() {
        let mut notices = Notices::new();
        let mut tell = |second: u64, reason: &str| {
            let from = format!("10.0.0.1:{second}");
            notices.tell_calmly(Notice::HelloRefused, second * NS_PER_SECOND, &from, &reason)
        };
        let told: Vec<u64> = (0..2_000).filter(|it| tell(*it, "blank")).collect();
        assert_eq!(told, [0, 30, 90, 210, 450, 930, 1_830]);
        assert!(tell(2_000, "another cluster"));
        assert!(
            tell(9_000, "blank") && tell(9_030, "blank"),
            "after a calm time it is new"
        );
        (0..100).for_each(|it| assert!(tell(10_000 + it, &it.to_string())));
        assert_eq!(notices.1.len(), REMEMBERED_MAX);
    }

    #[test]
    fn a_notice_is_told_once_a_second_and_counts_what_it_left_out() {
        let mut notices = Notices::new();
        assert!(notices.tell(Notice::NotOurs, 0, &"first"));
        assert!(!notices.tell(Notice::NotOurs, 1, &"left out"));
        notices.announce(Notice::NotOurs, 1, &"told all the same");
        assert_eq!(notices.0[Notice::NotOurs as usize].left_out, 0);
        assert!(!notices.tell(Notice::NotOurs, 2, &"left out"));
        assert!(notices.tell(Notice::SlowHello, 1, &"another kind"));
        assert_eq!(notices.0[Notice::NotOurs as usize].left_out, 1);
        assert!(notices.tell(Notice::NotOurs, NS_PER_SECOND + 1, &"told"));
        assert_eq!(notices.0[Notice::NotOurs as usize].left_out, 0);
    }
}
