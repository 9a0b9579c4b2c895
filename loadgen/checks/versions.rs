//! Checks what happens to one key, in a fixed amount of memory however many clients write it at once.
//!
//! * A read never has an older version than one that was acknowledged before it began.
//! * At the end, the key has the version and the value of its newest put.
//! * Each put counts once. In a `map`, each version but the newest was replaced by exactly one put, so all cancel out
//!   in a sum; a put that was applied twice or lost leaves one over. A `kv` counts the puts of a key itself.

/// Scrambles a version, so that two mistakes do not cancel out.
const fn mix(version: u64) -> u64 {
    const ODD: u64 = 0x9e37_79b9_7f4a_7c15;
    version.wrapping_mul(ODD).rotate_left(32).wrapping_mul(ODD)
}

/// What a put has answered.
#[derive(Clone, Copy, Debug)]
pub(crate) enum PutResult {
    /// Its version, and the one that it replaced.
    Map(u64, Option<u64>),
    /// Its revision.
    Kv(u64),
}

/// What a read has found. All is 0 if the key is missing.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ReadResult {
    pub(crate) version: u64,
    /// The beginning of the value, which names its put.
    pub(crate) stamp: u64,
    /// The puts of the key, if the machine counts them.
    pub(crate) puts: Option<u64>,
}

/// What is known of one key.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct KeyVersions {
    newest: u64,
    stamp: u64,
    balance: u64,
}

impl KeyVersions {
    /// The newest version that was acknowledged.
    pub(crate) const fn newest(&self) -> u64 {
        self.newest
    }

    pub(crate) fn on_put(&mut self, stamp: u64, put: PutResult) {
        let (version, change) = match put {
            // The first put replaces what an earlier run has left.
            PutResult::Map(version, _) if self.newest == 0 => (version, mix(version)),
            PutResult::Map(version, old) => {
                (version, mix(version).wrapping_sub(mix(old.unwrap_or(0))))
            }
            PutResult::Kv(revision) => (revision, 1),
        };
        self.balance = self.balance.wrapping_add(change);
        if version > self.newest {
            (self.newest, self.stamp) = (version, stamp);
        }
    }

    /// `least` is the version that the read must have seen.
    pub(crate) const fn on_read(&self, least: u64, found: ReadResult) -> Result<(), &'static str> {
        if found.version < least {
            return Err("a read missed a put that was acknowledged before it");
        }
        if found.version == self.newest && found.stamp != self.stamp {
            return Err("a key has another value than was put with its version");
        }
        Ok(())
    }

    /// Learns how many puts a key had before the load.
    pub(crate) fn on_begin(&mut self, found: ReadResult) {
        self.balance = found.puts.unwrap_or(self.balance);
    }

    /// All puts are answered.
    pub(crate) fn on_end(&self, found: ReadResult) -> Result<(), &'static str> {
        self.on_read(self.newest, found)?;
        if found.version > self.newest || self.balance != found.puts.unwrap_or(mix(self.newest)) {
            return Err("a put was lost or applied twice, or another program writes the keys");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(version: u64, puts: Option<u64>) -> ReadResult {
        ReadResult {
            version,
            stamp: version,
            puts,
        }
    }

    /// After a first put with version 2, these are answered.
    fn end(puts: &[(u64, u64)], last: u64) -> Result<(), &'static str> {
        let mut key = KeyVersions::default();
        for (version, replaced) in [(2, 1)].iter().chain(puts) {
            key.on_put(*version, PutResult::Map(*version, Some(*replaced)));
        }
        key.on_end(found(last, None))
    }

    #[test]
    fn puts_to_a_map_may_be_answered_in_any_order_but_count_once() {
        assert_eq!(end(&[(9, 5), (3, 2), (5, 3)], 9), Ok(()));
        assert!(end(&[(3, 2), (9, 5)], 9).is_err(), "5 was a repetition");
        assert!(end(&[(3, 2), (5, 2)], 5).is_err(), "3 was lost");
        assert!(end(&[(3, 2)], 2).is_err(), "the last was lost");
        assert!(end(&[(3, 2)], 4).is_err(), "the last was repeated");
    }

    #[test]
    fn a_kv_must_have_counted_each_put() {
        let mut key = KeyVersions::default();
        key.on_put(2, PutResult::Kv(2));
        key.on_begin(found(2, Some(40)));
        key.on_put(5, PutResult::Kv(5));
        let ends = [40, 41, 42].map(|puts| key.on_end(found(5, Some(puts))).is_ok());
        assert_eq!(ends, [false, true, false]);
    }

    #[test]
    fn a_read_may_be_ahead_but_neither_behind_nor_of_another_put() {
        let mut key = KeyVersions::default();
        key.on_put(7, PutResult::Kv(5));
        let reads = [4, 5, 6].map(|version| key.on_read(5, found(version, None)).is_ok());
        assert_eq!(reads, [false, false, true]);
    }
}
