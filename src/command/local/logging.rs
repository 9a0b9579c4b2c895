//! Sets up the diagnostic log of a server. A separate thread writes it, so that worker threads do not block on a
//! terminal.
//!
//! If standard error goes to systemd's journal, each line is a JSON object for log collectors. Otherwise it is plain
//! text.

use crate::terminal::Globals;
use margay_engine::codes::{Code, Failure};
use margay_machine::guard::catch_silently;
use margay_node::runtime::host::{diagnosis, systemd};
use std::fmt;
use std::io::{self, IsTerminal, Write};
use tracing::level_filters::LevelFilter;
use tracing::{Event, Level, Subscriber};
use tracing_appender::non_blocking::WorkerGuard;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields, format};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::util::SubscriberInitExt;

/// Starts writing the log to standard error. Dropping the returned guard flushes the remaining lines.
///
/// # Errors
/// Fails if the thread that writes the log cannot be started.
pub(crate) fn start(globals: &Globals) -> Result<WorkerGuard, Failure> {
    let started = catch_silently(|| tracing_appender::non_blocking(RecordingStderr));
    let (writer, guard) = started.map_err(|reason| {
        Failure::new(Code::KernelRefused)
            .with("call", "start the thread that writes the log")
            .with("reason", reason)
            .remedy("raise the limit of threads: TasksMax=, ulimit -u, or a container's pids limit")
    })?;
    let subscriber = tracing_subscriber::fmt()
        .with_writer(writer)
        .with_max_level(level(globals))
        .with_target(false)
        .with_ansi(io::stderr().is_terminal());
    // Suppress the warnings of glommio, the io_uring runtime. It warns at length if it cannot lock its I/O buffers in
    // memory, but Margay does not use these buffers.
    let target_filter = Targets::new()
        .with_default(level(globals))
        .with_target("glommio", LevelFilter::ERROR);
    if systemd::has_journal() {
        subscriber
            .json()
            .flatten_event(true)
            .map_event_format(WithPriority)
            .finish()
            .with(target_filter)
            .init();
    } else {
        subscriber.finish().with(target_filter).init();
    }
    Ok(guard)
}

/// A writer to standard error that also keeps the most recent lines in memory, for `margay debug bundle`.
struct RecordingStderr;

impl Write for RecordingStderr {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        diagnosis::record_log(bytes);
        io::stderr().write_all(bytes).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
}

/// A formatter that begins each line with its syslog priority. The journal strips that prefix, and `journalctl -p`
/// filters by it.
struct WithPriority<F>(F);

impl<S, N, F> FormatEvent<S, N> for WithPriority<F>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
    F: FormatEvent<S, N>,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut line: format::Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        line.write_str(match *event.metadata().level() {
            Level::ERROR => "<3>",
            Level::WARN => "<4>",
            Level::INFO => "<6>",
            _ => "<7>",
        })?;
        self.0.format_event(context, line, event)
    }
}

const fn level(globals: &Globals) -> LevelFilter {
    if globals.quiet {
        LevelFilter::WARN
    } else if globals.verbose {
        LevelFilter::DEBUG
    } else {
        LevelFilter::INFO
    }
}
