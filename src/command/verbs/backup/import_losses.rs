//! Finds out whether an import would lose data that etcd has acknowledged.
//!
//! etcd acknowledges a write once it is in the member's write-ahead log, and updates the member's `db` file later. An
//! import reads only that file. It therefore refuses a member whose log is ahead of the file, or cannot be checked,
//! unless the operator gives `--accept-loss`.

use crate::terminal::{Console, counted};
use margay_doors::etcd::MemberLog;
use margay_engine::codes::{Code, Failure};
use std::path::Path;

const STOP_CLEANLY: &str = "start the members of etcd, put any key, and stop them with SIGTERM;";
const TAKE_SNAPSHOT: &str = "or take a snapshot while they run: etcdctl snapshot save FILE;";

/// A reason why an import may lack data of etcd.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    /// The member's log has this many writes that the file lacks.
    MissingWrites(usize),
    /// The member's log has this many writes that the file lacks if the member was killed.
    DoubtfulWrites(usize),
    /// The file belongs to a member, but the member's log is not beside it.
    NoLog,
    /// etcd has keys of API version 2, which are never in the file.
    V2Keys,
    /// etcd had found that its members differ.
    Corrupt,
}

impl Loss {
    /// Returns the losses that a member's log reveals. `log` is `None` if the log was not found.
    pub(super) fn of_member(log: Option<&MemberLog>) -> Vec<Self> {
        let Some(log) = log else {
            return vec![Self::NoLog];
        };
        let losses = [
            (log.missing_writes > 0).then_some(Self::MissingWrites(log.missing_writes)),
            (log.doubtful_writes > 0).then_some(Self::DoubtfulWrites(log.doubtful_writes)),
            log.has_v2_keys.then_some(Self::V2Keys),
        ];
        losses.into_iter().flatten().collect()
    }

    pub(super) fn reason(self) -> String {
        let ahead = |count| {
            format!(
                "the member's log is {} ahead of this file",
                counted(count, "write")
            )
        };
        match self {
            Self::MissingWrites(count) => format!("{}, as after a kill", ahead(count)),
            Self::DoubtfulWrites(count) => {
                format!("{}, which is a loss if the member was killed", ahead(count))
            }
            Self::NoLog => {
                "member/wal is not beside the file, which lacks the last writes if the member was \
                            killed"
                    .to_owned()
            }
            Self::V2Keys => {
                "clients of this etcd have used API version 2, whose keys are not imported"
                    .to_owned()
            }
            Self::Corrupt => {
                "this etcd had the alarm CORRUPT: its members differ, and this one may be the \
                              wrong one"
                    .to_owned()
            }
        }
    }

    const fn remedies(self) -> &'static [&'static str] {
        match self {
            Self::MissingWrites(_) | Self::DoubtfulWrites(_) => &[STOP_CLEANLY, TAKE_SNAPSHOT],
            Self::NoLog => &[
                "name the member's data directory, and link member/wal there to etcd's --wal-dir if it has one;",
                "or take a snapshot while etcd runs: etcdctl snapshot save FILE;",
            ],
            Self::V2Keys => {
                &["copy the keys that are still needed to API version 3, and import a snapshot;"]
            }
            Self::Corrupt => &["repair etcd, and clear the alarm;"],
        }
    }
}

/// Which losses a command tolerates, with a warning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tolerance {
    Nothing,
    /// All but `Loss::MissingWrites`. It applies to `backup verify`, which only judges whether the file is whole. It
    /// also applies to `--accept-loss` with `--keep-revision`, where missing writes would make revisions repeat.
    AllButMissingWrites,
    All,
}

impl Tolerance {
    /// Fails with all `losses` of the file at `path` if any of them is not tolerated. Otherwise warns of each.
    pub(super) fn check(
        self,
        console: &Console,
        path: &Path,
        losses: &[Loss],
    ) -> Result<(), Failure> {
        let lacks_writes = losses.iter().any(|it| matches!(it, Loss::MissingWrites(_)));
        let is_tolerated = match self {
            Self::Nothing => losses.is_empty(),
            Self::AllButMissingWrites => !lacks_writes,
            Self::All => true,
        };
        if is_tolerated {
            for loss in losses {
                console.warn(&format!("warning: {}", loss.reason()));
            }
            return Ok(());
        }
        let failure = Failure::new(Code::BackupUnfit).with("file", path.display());
        let failure = losses
            .iter()
            .fold(failure, |all, it| all.with("reason", it.reason()));
        let remedies = losses.iter().flat_map(|it| it.remedies());
        let failure = remedies.fold(failure.with("changed", "nothing"), Failure::remedy);
        Err(failure.remedy(match lacks_writes {
            true => "or restore it as it is, with --accept-loss and without --keep-revision",
            false => "or restore it as it is, with --accept-loss",
        }))
    }
}
