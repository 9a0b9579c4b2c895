//! Chooses the first era of a restored keyspace. The *era* is the high part of each version number and fencing token
//! that a keyspace issues, so a later era means higher numbers.
//!
//! A cluster knows only the eras that it has used itself. If a backup is restored in one cluster and later in another,
//! both would therefore issue the same numbers. No default can prevent that: programs that parse the numbers as floats
//! need them to be below 2^53, which leaves only 900 eras, far too few for a clock. So the operator must say with
//! `--above` how far the numbers of data from another cluster have got.
//!
//! `--above now` derives the era from the clock, with one era for each hour. Another cluster may have been restored
//! earlier in the current hour. The restore therefore takes the era of the next hour, and waits until that hour begins.
//! Because no such restore runs ahead of the clock, a later one always gets a later era.

use super::pacer::Pacer;
use crate::terminal::{Console, date};
use margay_client::operator::PAUSE;
use margay_engine::codes::{Code, Failure};
use margay_machine::era_of;

/// The minimum distance between the backup's era and the restored keyspace's era. After the backup, the original
/// keyspace may have moved to later eras, through a forced recovery or by being recreated. The restoring cluster may
/// not know of those eras, so it leaves this margin.
const ERAS_AFTER_BACKUP: u32 = 16;

/// The greatest value that `--above` accepts. The limit leaves enough numbers for later eras.
const ABOVE_MAX: u64 = u64::MAX / 2;

/// The start of 2025 in Unix time, from which an [`Hour`] is counted. It must never change, because the numbers that
/// are derived from the clock must keep growing.
const HOUR_ZERO_SECONDS: u64 = 1_735_689_600;
const HOUR_SECONDS: u64 = 3_600;

/// A lower bound for the eras that the clock has ever yielded. A keyspace in an earlier era was not restored with
/// `--above now`.
const CLOCK_ERA_MIN: u32 = 900;

/// The count of the numbers in one era. Test: `the_offered_number_selects_the_era_of_the_current_hour`.
const ERA_NUMBERS: u64 = 10_000_000_000_000;

/// A number of full hours since `HOUR_ZERO_SECONDS`. It is also the era that belongs to that hour.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Hour(u32);

impl Hour {
    fn current() -> Self {
        let hours = margay_tls::unix_seconds().saturating_sub(HOUR_ZERO_SECONDS) / HOUR_SECONDS;
        Self(u32::try_from(hours).unwrap_or(u32::MAX))
    }

    const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// Returns the start of this hour in Unix time.
    fn start_seconds(self) -> u64 {
        HOUR_ZERO_SECONDS + u64::from(self.0) * HOUR_SECONDS
    }

    /// Returns a number for `--above` that selects the era of this hour.
    fn number_below(self) -> u64 {
        u64::from(self.0.saturating_sub(1)).saturating_mul(ERA_NUMBERS)
    }

    /// Returns once this hour is over. Fails if a signal interrupts the wait.
    pub(super) fn await_end(self, console: &Console, pacer: &mut Pacer<'_>) -> Result<(), Failure> {
        let end = date(self.next().start_seconds());
        let shortcut = format!(
            "if this data was not restored in this hour, --above {} needs no wait",
            self.number_below()
        );
        if Self::current() <= self {
            console.warn(&format!(
                "--above now waits until {end}, because all restores of one hour would get the same numbers;\n\
                 {shortcut}"
            ));
        }
        pacer.begin_task(format!("waiting until {end}"), 0);
        while Self::current() <= self {
            pacer.wait(PAUSE).map_err(|_| {
                refusal("the wait for the next hour was interrupted").remedy(&shortcut)
            })?;
        }
        Ok(())
    }
}

/// The value of `--above`, which is a lower bound for the new versions and fencing tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EraFloor {
    Number(u64),
    /// `now`, with the hour in which the command began.
    Now(Hour),
}

impl EraFloor {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        match text.parse() {
            Ok(number @ ..=ABOVE_MAX) => Ok(Self::Number(number)),
            _ if text == "now" => Ok(Self::Now(Hour::current())),
            _ => Err(format!("it must be `now`, or a number up to {ABOVE_MAX}")),
        }
    }
}

/// Returns two eras: the era to request from the cluster now, and the lowest era that an earlier run of the same
/// restore command may have requested. They differ only with `--above now`, where the era grows with the clock.
///
/// `saved_era` is the era in the backup. With `--above now`, fails if that era needs a later one than the clock yields.
/// Every restore of the backup would then get the same era until the clock has caught up.
pub(super) fn era_and_minimum(
    above: Option<EraFloor>,
    saved_era: u32,
) -> Result<(u32, u32), Failure> {
    let after_backup = saved_era.saturating_add(ERAS_AFTER_BACKUP);
    match above {
        None => Ok((after_backup, after_backup)),
        Some(EraFloor::Number(number)) => {
            let era = after_backup.max(era_of(number) + 1);
            Ok((era, era))
        }
        Some(EraFloor::Now(hour)) if hour.next().0 < after_backup => {
            Err(with_number_remedies(refusal(
                "the backup's numbers are ahead of the clock, so `--above now` cannot raise them",
            )))
        }
        Some(EraFloor::Now(hour)) => Ok((hour.next().0, after_backup.max(CLOCK_ERA_MIN))),
    }
}

/// Returns the error for restoring data from elsewhere without `--above`. `origin` says where the data comes from.
pub(super) fn missing_floor_failure(origin: &str) -> Failure {
    let reason = format!(
        "the data is from {origin}, and this cluster cannot know how far its numbers have got"
    );
    with_number_remedies(refusal(&reason))
        .remedy("if that number is unknown: --above now, which waits for the next full hour")
}

/// Returns the error for `--keep-revision` without `--above`, if a keyspace called `name` has existed before.
pub(super) fn used_name_failure(name: &str) -> Failure {
    let reason = format!(
        "a deleted keyspace {name} may have issued the revisions that follow --keep-revision"
    );
    refusal(&reason)
        .remedy("if its clients have seen no later revision than this file has, add --above 0;")
        .remedy("otherwise give --above N instead of --keep-revision, with the greatest revision that they have seen")
}

/// Fails if `--above` says that clients have seen a revision after `kept_revision`.
pub(super) fn require_unseen(kept_revision: u64, above: Option<EraFloor>) -> Result<(), Failure> {
    match above {
        None => Ok(()),
        Some(EraFloor::Number(seen)) if seen <= kept_revision => Ok(()),
        Some(_) => Err(refusal("--above lies beyond --keep-revision")
            .remedy("leave out --keep-revision, so that clients read their data again")),
    }
}

fn refusal(reason: &str) -> Failure {
    Failure::new(Code::NumbersMayRepeat)
        .with("reason", reason)
        .with("changed", "nothing")
}

fn with_number_remedies(failure: Failure) -> Failure {
    failure
        .remedy("if no restore of this data has served clients since it was saved, in any cluster: --above 0")
        .remedy("otherwise: --above N, with the greatest version, revision or fence that they have seen")
}

#[cfg(test)]
mod tests {
    use super::*;
    use core::assert_matches;

    fn era_at(hour: u32, saved_era: u32) -> Result<(u32, u32), Failure> {
        era_and_minimum(Some(EraFloor::Now(Hour(hour))), saved_era)
    }

    #[test]
    fn above_now_takes_the_era_of_the_next_hour_and_a_rerun_accepts_earlier_ones() {
        assert_eq!(era_at(20_000, 0), Ok((20_001, CLOCK_ERA_MIN)));
        assert_eq!(era_at(20_001, 0), Ok((20_002, CLOCK_ERA_MIN)));
        assert_eq!(era_at(20_000, 19_985), Ok((20_001, 20_001)));
    }

    #[test]
    fn above_now_refuses_a_backup_that_is_ahead_of_the_clock() {
        for (hour, saved_era) in [(20_000, 19_986), (20_000, 90_000), (0, 0)] {
            let refused = era_at(hour, saved_era).map_err(|it| it.code());
            assert_eq!(refused, Err(Code::NumbersMayRepeat));
        }
    }

    #[test]
    fn the_offered_number_selects_the_era_of_the_current_hour() {
        let offered = EraFloor::Number(Hour(20_000).number_below());
        assert_eq!(era_and_minimum(Some(offered), 0), Ok((20_000, 20_000)));
    }

    #[test]
    fn above_zero_only_leaves_the_margin_after_the_backup() {
        for above in [None, Some(EraFloor::Number(0))] {
            assert_eq!(era_and_minimum(above, 3), Ok((19, 19)));
        }
    }

    #[test]
    fn above_accepts_now_or_a_number_up_to_the_limit() {
        assert_matches!(EraFloor::parse("now"), Ok(EraFloor::Now(_)));
        assert_eq!(EraFloor::parse("7"), Ok(EraFloor::Number(7)));
        assert!(
            EraFloor::parse("then").is_err() && EraFloor::parse(&u64::MAX.to_string()).is_err()
        );
    }
}
