//! A history of one key, and the checker of what the levels below linearizability promise.

use margay_client::QueryLevel;
use serde::Serialize;
use std::collections::BTreeMap;

/// A write or a read that has completed. `porcupine/main.go` reads the fields that are not skipped.
#[derive(Clone, Copy, Debug, Serialize)]
pub(super) struct Operation {
    pub(super) client: usize,
    /// `write` or `read`.
    pub(super) kind: &'static str,
    /// Each write has another one. The key begins with 0.
    pub(super) value: u64,
    pub(super) call: u64,
    pub(super) end: u64,
    /// The index of the value's write, as the machine tells it.
    #[serde(skip)]
    pub(super) version: u64,
    #[serde(skip)]
    pub(super) promise: Promise,
}

/// What an operation was promised.
#[derive(Clone, Copy, Debug)]
pub(super) struct Promise {
    pub(super) level: QueryLevel,
    pub(super) is_in_session: bool,
    /// The greatest version that the givers of this client's tokens had seen.
    pub(super) token: u64,
    pub(super) staleness_ns_max: Option<u64>,
}

impl Promise {
    pub(super) const WRITE: Self = Self {
        level: QueryLevel::Linearizable,
        is_in_session: true,
        token: 0,
        staleness_ns_max: None,
    };
}

impl Operation {
    pub(super) const fn is_linearizable(&self) -> bool {
        matches!(
            self.promise.level,
            QueryLevel::Linearizable | QueryLevel::BoundedLinearizable
        )
    }
}

/// The promise that an operation has broken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Broken {
    /// Nobody had begun to write this value with this version.
    NeverWritten,
    MissesOwnWrite,
    GoesBack,
    OlderThanToken,
    TooStale,
}

/// Finds the first operation that breaks a promise. Those of one client must be in their order, and not overlap.
pub(super) fn judge(history: &[Operation]) -> Result<(), (Broken, String)> {
    let writes: Vec<&Operation> = history.iter().filter(|it| it.kind == "write").collect();
    let by_version: BTreeMap<u64, &Operation> = writes.iter().map(|it| (it.version, *it)).collect();
    // For each client, the greatest versions that its session has written and seen.
    let mut sessions = BTreeMap::<usize, (u64, u64)>::new();
    for it in history {
        let is_written = match by_version.get(&it.version) {
            Some(write) => write.value == it.value && write.call <= it.end,
            None => (it.version, it.value) == (0, 0),
        };
        let is_too_stale = it.promise.staleness_ns_max.is_some_and(|age_ns| {
            let mut newer = writes.iter().filter(|write| write.version > it.version);
            newer.any(|write| write.end + age_ns < it.call)
        });
        let mut none = (0, 0);
        let (written, seen) = match it.promise.is_in_session {
            true => sessions.entry(it.client).or_default(),
            false => &mut none,
        };
        let rules = [
            (!is_written, Broken::NeverWritten),
            (it.version < *written, Broken::MissesOwnWrite),
            (it.version < *seen, Broken::GoesBack),
            (it.version < it.promise.token, Broken::OlderThanToken),
            (is_too_stale, Broken::TooStale),
        ];
        if let Some((_, broken)) = rules.into_iter().find(|(is_broken, _)| *is_broken) {
            return Err((broken, format!("{it:?}")));
        }
        *seen = it.version;
        if it.kind == "write" {
            *written = it.version;
        }
    }
    Ok(())
}

#[test]
fn each_promise_that_a_doctored_history_breaks_is_named() {
    let promise = |is_in_session, token, staleness_ns_max| Promise {
        level: QueryLevel::Sequential,
        is_in_session,
        token,
        staleness_ns_max,
    };
    let done = |client, kind, (version, call), promise| Operation {
        client,
        kind,
        value: version * 100,
        call,
        end: call + 5,
        version,
        promise,
    };
    let history = [
        done(0, "write", (1, 10), Promise::WRITE),
        done(0, "write", (2, 20), Promise::WRITE),
        done(0, "read", (2, 30), promise(true, 0, None)),
        done(1, "read", (2, 30), promise(true, 0, None)),
        done(1, "read", (2, 40), promise(true, 0, None)),
        done(2, "read", (2, 40), promise(false, 2, None)),
        done(3, "read", (2, 40), promise(false, 0, Some(10))),
        // These may be old.
        done(1, "read", (1, 50), promise(false, 0, None)),
        done(4, "read", (1, 30), promise(true, 1, Some(10))),
        done(0, "write", (3, 60), Promise::WRITE),
    ];
    assert_eq!(judge(&history), Ok(()));
    for (at, (version, value), broken) in [
        (2, (2, 7), Broken::NeverWritten),
        (2, (3, 300), Broken::NeverWritten),
        (2, (1, 100), Broken::MissesOwnWrite),
        (4, (1, 100), Broken::GoesBack),
        (5, (1, 100), Broken::OlderThanToken),
        (6, (1, 100), Broken::TooStale),
    ] {
        let mut doctored = history;
        (doctored[at].version, doctored[at].value) = (version, value);
        assert_eq!(judge(&doctored).map_err(|it| it.0), Err(broken));
    }
}
