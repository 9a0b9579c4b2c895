//! Keeps the journal from filling the log, and says what that has cost.

use crate::codes::Code;
use crate::limits::{JOURNAL_LINES_MAX, JOURNAL_WINDOW_NS};
use crate::shard::parts::Notice;
use crate::shard::parts::notice::Notices;
use crate::shard::replica::journal::FlushMode;
use margay_types::GroupId;
use std::collections::BTreeMap;

/// A longer text is cut: it may contain names from the network.
const LINE_CHARACTERS_MAX: usize = 600;

/// The lines of one code in this window.
#[derive(Debug, Default)]
struct LineCounts {
    written: u32,
    left_out: u64,
}

/// The lines of the present window.
#[derive(Debug, Default)]
pub(super) struct LineLimiter {
    since_ns: u64,
    counts: BTreeMap<Code, LineCounts>,
}

impl LineLimiter {
    pub(super) fn write(
        &mut self,
        code: Code,
        group: Option<GroupId>,
        text: &str,
        notices: &mut Notices,
    ) {
        let counts = self.counts.entry(code).or_default();
        if counts.written >= JOURNAL_LINES_MAX {
            counts.left_out += 1;
            return;
        }
        counts.written += 1;
        // A line end in a name would forge a line.
        let printable = |it: char| {
            if it.is_control() {
                char::REPLACEMENT_CHARACTER
            } else {
                it
            }
        };
        let text = text
            .chars()
            .take(LINE_CHARACTERS_MAX)
            .map(printable)
            .collect();
        notices.push(Notice { code, group, text });
    }

    pub(super) fn written(&self, code: Code) -> usize {
        self.counts.get(&code).map_or(0, |it| it.written as usize)
    }

    pub(super) fn leave_out(&mut self, code: Code) {
        self.counts.entry(code).or_default().left_out += 1;
    }

    /// Begins another window if it is time, and says what was left out.
    pub(super) fn end_window(&mut self, now_ns: u64, mode: FlushMode, notices: &mut Notices) {
        if now_ns < self.since_ns + JOURNAL_WINDOW_NS && mode == FlushMode::Periodic {
            return;
        }
        self.since_ns = now_ns;
        for (of, LineCounts { left_out, .. }) in std::mem::take(&mut self.counts) {
            if left_out > 0 {
                let noun = if left_out == 1 { "line" } else { "lines" };
                let text = format!("left out {left_out} {noun} with code {of}");
                let (code, group) = (Code::LinesLeftOut, None);
                notices.push(Notice { code, group, text });
            }
        }
    }
}
