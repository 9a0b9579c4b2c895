//! A builder for `Options` that rejects values which are out of range, instead of clamping them.

use crate::options::{COMMAND_BYTES_MAX, DELAY_NS_MAX, DELAY_NS_MIN, Options, ReadFrom};
use core::fmt::Debug;
use core::ops::RangeInclusive;
use margay_machine::{SESSION_TIMEOUT_MS_MAX, SESSION_TIMEOUT_MS_MIN};
use std::time::Duration;
use thiserror::Error;

/// The error for an option whose value is out of range.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{option} cannot be {given}: it must be {allowed}")]
pub struct OptionError {
    /// The name of the builder method that sets the option. For `retry`, the name is followed by the argument, as in
    /// `retry (first)`.
    pub option: &'static str,
    /// The value that was given.
    pub given: String,
    /// The values that are allowed.
    pub allowed: String,
}

/// Builds [`Options`]. Options that are not set keep their defaults. The default of `silence` is capped at half of the
/// session timeout.
///
/// ```
/// use margay_client::Options;
/// use std::time::Duration;
///
/// let options = Options::builder().session_timeout(Duration::from_secs(30)).build()?;
/// let refused = Options::builder().session_timeout(Duration::from_millis(100)).build();
/// assert_eq!(
///     refused.unwrap_err().to_string(),
///     "session_timeout cannot be 100ms: it must be 1s to 600s",
/// );
/// # Ok::<(), margay_client::OptionError>(())
/// ```
#[derive(Clone, Copy, Debug, Default)]
#[must_use = "`build` makes the options"]
pub struct OptionsBuilder {
    session_timeout: Option<Duration>,
    silence: Option<Duration>,
    retry: Option<(Duration, Duration)>,
    connections_per_shard: Option<u16>,
    session_bytes_max: Option<usize>,
    command_bytes_max: Option<usize>,
    read_from: ReadFrom,
}

impl Options {
    /// Returns a builder that starts with the default options. [`OptionsBuilder::build`] validates the options.
    pub fn builder() -> OptionsBuilder {
        OptionsBuilder::default()
    }
}

impl OptionsBuilder {
    /// Sets the session timeout, from one second to ten minutes. A Raft group expires the client's session when it has
    /// not heard from the client for this long.
    pub const fn session_timeout(mut self, timeout: Duration) -> Self {
        self.session_timeout = Some(timeout);
        self
    }

    /// Sets how long a connection may stay silent after a request. If no bytes arrive for this long, the client
    /// abandons the connection.
    ///
    /// The value may be at most half of the session timeout, because the client must find another node before its
    /// sessions expire.
    pub const fn silence(mut self, silence: Duration) -> Self {
        self.silence = Some(silence);
        self
    }

    /// Sets the backoff between retries. The backoff starts at `first`, and doubles up to `longest`. The actual delay
    /// is chosen at random, normally between half of the backoff and all of it.
    pub const fn retry(mut self, first: Duration, longest: Duration) -> Self {
        self.retry = Some((first, longest));
        self
    }

    /// Sets the number of connections to each shard. A shard is the part of a node that runs on one core. Sessions are
    /// spread over these connections.
    pub const fn connections_per_shard(mut self, count: u16) -> Self {
        self.connections_per_shard = Some(count);
        self
    }

    /// Limits the total size of the commands that one session has in flight. The session sends no new command while the
    /// total is at or above `bytes`.
    pub const fn session_bytes_max(mut self, bytes: usize) -> Self {
        self.session_bytes_max = Some(bytes);
        self
    }

    /// Sets the maximum size of a command or a query. The client rejects larger ones without sending them.
    pub const fn command_bytes_max(mut self, bytes: usize) -> Self {
        self.command_bytes_max = Some(bytes);
        self
    }

    /// Sets which members of a group answer the queries that are sent without a session.
    pub const fn read_from(mut self, read_from: ReadFrom) -> Self {
        self.read_from = read_from;
        self
    }

    /// Validates the options and returns them.
    ///
    /// # Errors
    /// Returns an error for the first option that is out of range.
    pub fn build(self) -> Result<Options, OptionError> {
        let defaults = Options::default();
        let ms = |ms: u32| Duration::from_millis(ms.into());
        let timeout_range = ms(SESSION_TIMEOUT_MS_MIN)..=ms(SESSION_TIMEOUT_MS_MAX);
        let (minimum, longest) = (
            Duration::from_nanos(DELAY_NS_MIN),
            Duration::from_nanos(DELAY_NS_MAX),
        );

        let timeout = self
            .session_timeout
            .unwrap_or(ms(defaults.session_timeout_ms));
        require_in_range("session_timeout", timeout, &timeout_range)?;
        let half_timeout = timeout / 2;
        let silence = Duration::from_nanos(defaults.silence_ns).min(half_timeout);
        let silence = self.silence.unwrap_or(silence);
        require_in_range("silence", silence, &(minimum..=half_timeout))?;
        let retry = [defaults.retry_ns_min, defaults.retry_ns_max].map(Duration::from_nanos);
        let (first, longest_delay) = self.retry.unwrap_or(retry.into());
        require_in_range("retry (first)", first, &(minimum..=longest))?;
        require_in_range("retry (longest)", longest_delay, &(first..=longest))?;
        let connections = self.connections_per_shard;
        let connections_per_shard = connections.unwrap_or(defaults.connections_per_shard);
        require_in_range(
            "connections_per_shard",
            connections_per_shard,
            &(1..=u16::MAX),
        )?;
        let session_bytes_max = self.session_bytes_max.unwrap_or(defaults.session_bytes_max);
        require_in_range("session_bytes_max", session_bytes_max, &(1..=usize::MAX))?;
        let command_bytes_max = self.command_bytes_max.unwrap_or(defaults.command_bytes_max);
        require_in_range(
            "command_bytes_max",
            command_bytes_max,
            &(1..=COMMAND_BYTES_MAX),
        )?;
        Ok(Options {
            session_timeout_ms: u32::try_from(timeout.as_millis()).expect("ten minutes at most"),
            connections_per_shard,
            silence_ns: nanoseconds(silence),
            retry_ns_min: nanoseconds(first),
            retry_ns_max: nanoseconds(longest_delay),
            session_bytes_max,
            command_bytes_max,
            read_from: self.read_from,
        })
    }
}

fn nanoseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).expect("a day at most")
}

fn require_in_range<T: PartialOrd + Debug>(
    option: &'static str,
    given: T,
    allowed: &RangeInclusive<T>,
) -> Result<(), OptionError> {
    if allowed.contains(&given) {
        return Ok(());
    }
    Err(OptionError {
        option,
        given: format!("{given:?}"),
        allowed: format!("{:?} to {:?}", allowed.start(), allowed.end()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// A client clamps its options with `clamped`. That must not change options that the builder has accepted.
    #[test]
    fn built_options_need_no_clamping() {
        let minimum = Options::builder()
            .session_timeout(1_000 * MS)
            .retry(MS, MS)
            .connections_per_shard(1)
            .session_bytes_max(1)
            .command_bytes_max(1);
        let maximum = Options::builder()
            .session_timeout(600_000 * MS)
            .silence(300_000 * MS)
            .retry(MS, Duration::from_secs(24 * 3_600))
            .connections_per_shard(u16::MAX)
            .session_bytes_max(usize::MAX)
            .command_bytes_max(COMMAND_BYTES_MAX)
            .read_from(ReadFrom::Any);
        for builder in [minimum, maximum, Options::builder()] {
            let built = builder.build().expect("all of it makes sense");
            assert_eq!(built, built.clamped());
        }
        assert_eq!(Options::builder().build(), Ok(Options::default()));
    }

    #[test]
    fn an_out_of_range_option_is_rejected_and_named_in_the_error() {
        let new = Options::builder;
        for (name, builder) in [
            ("session_timeout", new().session_timeout(999 * MS)),
            ("session_timeout", new().session_timeout(600_001 * MS)),
            ("silence", new().silence(Duration::ZERO)),
            ("silence", new().silence(2_501 * MS)),
            ("retry (first)", new().retry(Duration::ZERO, MS)),
            ("retry (longest)", new().retry(2 * MS, MS)),
            ("retry (longest)", new().retry(MS, Duration::MAX)),
            ("connections_per_shard", new().connections_per_shard(0)),
            ("session_bytes_max", new().session_bytes_max(0)),
            ("command_bytes_max", new().command_bytes_max(0)),
            ("command_bytes_max", new().command_bytes_max(2 << 20)),
        ] {
            let refused = builder.build().expect_err(name);
            assert_eq!(refused.option, name, "{refused}");
        }
    }
}
