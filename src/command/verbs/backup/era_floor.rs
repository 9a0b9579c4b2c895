//! The era from which a restored keyspace numbers its versions and fences.
//!
//! A cluster knows only its own eras, so two clusters that restore one backup give out the same numbers. `--above now`
//! keeps them apart with one era for each hour of the clock. That cannot be the default: only the first 900 eras stay
//! below 2^53, and programs that read the numbers as floats rely on that.

use super::manifest::Hours;
use margay_machine::era_of;

/// The eras that a keyspace may have used after its backup, by recoveries or by being made anew. Another cluster
/// cannot know.
const ERAS_AFTER_BACKUP: u32 = 16;

/// The greatest value of `--above`. The eras after it must have numbers left.
const ABOVE_MAX: u64 = u64::MAX / 2;

/// The value of `--above`.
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

/// The era that a restore asks for, and the least one that the same command may have asked for at an earlier time.
pub(super) fn eras(above: Option<EraFloor>, saved_era: u32, hours: Hours) -> (u32, u32) {
    let after_backup = saved_era.saturating_add(ERAS_AFTER_BACKUP);
    let (least, age) = match above {
        None => (after_backup, 0),
        Some(EraFloor::Number(number)) => (after_backup.max(era_of(number) + 1), 0),
        // The age is added, so that the era also grows if the backup is ahead of the clock.
        Some(EraFloor::Now) => (
            after_backup.max(hours.taken),
            hours.now.saturating_sub(hours.taken),
        ),
    };
    (least.saturating_add(age), least)
}

/// For a restore of a backup of that other cluster, without `--above`.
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
    fn by_the_clock_each_hour_has_a_later_era_and_a_repeat_accepts_any_of_them() {
        for saved_era in [0, 20_000, 90_000] {
            let at = |now| eras(Some(EraFloor::Now), saved_era, Hours { taken: 20_000, now });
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
    fn without_the_option_the_clock_does_not_count() {
        assert_eq!(
            eras(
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
    fn the_option_takes_a_word_or_a_number_that_leaves_eras() {
        assert_eq!(EraFloor::parse("now"), Ok(EraFloor::Now));
        assert_eq!(EraFloor::parse("7"), Ok(EraFloor::Number(7)));
        assert!(
            EraFloor::parse("then").is_err() && EraFloor::parse(&u64::MAX.to_string()).is_err()
        );
    }
}
