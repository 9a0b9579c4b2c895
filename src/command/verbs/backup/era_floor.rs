//! Chooses the first era of a restored keyspace. The *era* is the high part of each version number and fencing token
//! that a keyspace issues, so a later era means higher numbers.
//!
//! A cluster knows only the eras that it has used itself. If a backup is restored in one cluster and later in another,
//! both may therefore issue the same numbers. The restore option `--above now` avoids that by deriving the era from the
//! clock: the era grows by one each hour.
//!
//! `--above now` cannot be the default, because it yields very large numbers. Programs that parse the numbers as floats
//! need them to be below 2^53, which holds only in the first 900 eras.

use super::manifest::Hours;
use margay_machine::era_of;

/// The minimum distance between the backup's era and the restored keyspace's era. After the backup, the original
/// keyspace may have moved to later eras, through a forced recovery or by being recreated. The restoring cluster may
/// not know of those eras, so it leaves this margin.
const ERAS_AFTER_BACKUP: u32 = 16;

/// The greatest value that `--above` accepts. The limit leaves enough numbers for later eras.
const ABOVE_MAX: u64 = u64::MAX / 2;

/// The value of `--above`, which is a lower bound for the new versions and fencing tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EraFloor {
    Number(u64),
    Now,
}

impl EraFloor {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        match text.parse() {
            Ok(number @ ..=ABOVE_MAX) => Ok(Self::Number(number)),
            _ if text == "now" => Ok(Self::Now),
            _ => Err(format!("it must be `now`, or a number up to {ABOVE_MAX}")),
        }
    }
}

/// Returns two eras: the era to request from the cluster now, and the lowest era that an earlier run of the same
/// restore command may have requested. They differ only with `--above now`, where the era grows with the clock.
///
/// `saved_era` is the era in the backup. `hours` holds the time of the backup and the current time, both in hours since
/// a fixed date.
pub(super) fn era_and_minimum(above: Option<EraFloor>, saved_era: u32, hours: Hours) -> (u32, u32) {
    let after_backup = saved_era.saturating_add(ERAS_AFTER_BACKUP);
    let (minimum, age) = match above {
        None => (after_backup, 0),
        Some(EraFloor::Number(number)) => (after_backup.max(era_of(number) + 1), 0),
        // The era is the hour of the backup (or `after_backup`, if that is higher), plus the backup's age in hours.
        // With the maximum of `after_backup` and the current hour instead, a high `after_backup` would give the same
        // era hour after hour.
        Some(EraFloor::Now) => (
            after_backup.max(hours.taken),
            hours.now.saturating_sub(hours.taken),
        ),
    };
    (minimum.saturating_add(age), minimum)
}

/// Returns the warning for restoring a backup of another cluster without `--above`. `cluster` names that other cluster.
pub(super) fn warning(cluster: &str) -> String {
    format!(
        "warning: this backup is of another cluster, {cluster}. If its data has served in a third one,\n\
         versions, revisions and fences will repeat, and watchers may miss changes. In that case delete\n\
         the restored keyspaces before they are used, and restore with --above now"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn above_now_raises_the_era_hourly_and_a_rerun_accepts_earlier_ones() {
        for saved_era in [0, 20_000, 90_000] {
            let at =
                |now| era_and_minimum(Some(EraFloor::Now), saved_era, Hours { taken: 20_000, now });
            let [first, second, slow_clock] = [20_003, 20_004, 5].map(at);
            assert!(
                second.0 > first.0
                    && first.0 >= 20_003
                    && slow_clock.0 >= saved_era + ERAS_AFTER_BACKUP
            );
            assert!(second.1 <= slow_clock.0);
        }
    }

    #[test]
    fn without_above_the_clock_is_ignored() {
        assert_eq!(
            era_and_minimum(
                None,
                3,
                Hours {
                    taken: 20_000,
                    now: 30_000
                }
            ),
            (19, 19)
        );
    }

    #[test]
    fn above_accepts_now_or_a_number_up_to_the_limit() {
        assert_eq!(EraFloor::parse("now"), Ok(EraFloor::Now));
        assert_eq!(EraFloor::parse("7"), Ok(EraFloor::Number(7)));
        assert!(
            EraFloor::parse("then").is_err() && EraFloor::parse(&u64::MAX.to_string()).is_err()
        );
    }
}
