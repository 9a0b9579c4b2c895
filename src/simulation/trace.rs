//! The trace of a run: its last events with their virtual time, and a fingerprint of all events.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// How many lines are kept.
const LINES_MAX: usize = 400;

/// Whether lines are printed during the run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verbosity {
    /// Nothing is printed. The last lines can be shown after a failure.
    Quiet,
    /// Every line is printed at once.
    Verbose,
}

/// The last lines, and the hash of all lines.
#[derive(Debug)]
struct TraceState {
    verbosity: Verbosity,
    lines: VecDeque<String>,
    fingerprint: u64,
}

/// A handle of the trace. All parts of a world share one trace.
#[derive(Clone, Debug)]
pub struct Trace(Rc<RefCell<TraceState>>);

impl Trace {
    /// A trace without lines.
    #[must_use]
    pub fn new(verbosity: Verbosity) -> Self {
        Self(Rc::new(RefCell::new(TraceState {
            verbosity,
            lines: VecDeque::new(),
            fingerprint: 0,
        })))
    }

    /// Adds a line for an event, with its virtual time.
    pub fn note(&self, now_ns: u64, what: &str) {
        let line = format!("{:>12.3} ms  {what}", milliseconds(now_ns));
        let mut state = self.0.borrow_mut();
        state.fingerprint = xxh3_64_with_seed(line.as_bytes(), state.fingerprint);
        if state.verbosity == Verbosity::Verbose {
            eprintln!("{line}");
        }
        state.lines.push_back(line);
        if state.lines.len() > LINES_MAX {
            state.lines.pop_front();
        }
    }

    /// The last lines, up to `count`, oldest first.
    #[must_use]
    pub fn last_lines(&self, count: usize) -> Vec<String> {
        let state = self.0.borrow();
        let skipped = state.lines.len().saturating_sub(count);
        state.lines.iter().skip(skipped).cloned().collect()
    }

    /// The hash of all lines. Equal traces have equal fingerprints.
    #[must_use]
    pub fn fingerprint(&self) -> u64 {
        self.0.borrow().fingerprint
    }
}

#[expect(
    clippy::cast_precision_loss,
    reason = "virtual time is shown, not compared"
)]
fn milliseconds(now_ns: u64) -> f64 {
    now_ns as f64 / 1e6
}
