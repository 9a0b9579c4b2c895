//! The log of a server. A separate thread writes it, so that no shard ever waits for a terminal.
//!
//! Under a service manager, each line is an object for log collectors. On a terminal, it is a line for people.

use crate::terminal::Globals;
use margay_node::runtime::host::service_manager;
use std::io::{self, IsTerminal};
use tracing::level_filters::LevelFilter;
use tracing_appender::non_blocking::WorkerGuard;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

/// Starts to write the log to standard error. Dropping the guard writes the remaining lines.
pub(crate) fn start(globals: &Globals) -> WorkerGuard {
    let (writer, guard) = tracing_appender::non_blocking(io::stderr());
    let lines = tracing_subscriber::fmt()
        .with_writer(writer)
        .with_max_level(level(globals))
        .with_target(false)
        .with_ansi(io::stderr().is_terminal());
    // glommio warns, over several lines, if it cannot lock buffers that are never used.
    let sources = Targets::new()
        .with_default(level(globals))
        .with_target("glommio", LevelFilter::ERROR);
    if service_manager::has_journal() {
        lines
            .json()
            .flatten_event(true)
            .finish()
            .with(sources)
            .init();
    } else {
        lines.finish().with(sources).init();
    }
    guard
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
