//! Checks the puts and reads of one key of the state machines `map` and `kv`. The check needs constant memory, however
//! many clients write the key at once. The rules are:
//!
//! * A linearizable read never returns an older version than one that was acknowledged before the read began.
//! * At the end, the key has the version and the value of its newest put.
//! * Each put is applied exactly once.
//!
//! A `kv` counts the puts of each key, so the last rule is checked by comparing counts.
//!
//! A `map` has no such count, but answers each put with the new version and the replaced version. For each put, the
//! check adds the hash of the new version to a sum, the *balance*, and subtracts the hash of the replaced version.
//! Every version except the newest is replaced exactly once, so the final balance must equal the hash of the newest
//! version. A put that was lost or applied twice leaves terms that do not cancel.

/// Hashes a version, so that two errors are unlikely to cancel out in the balance.
const fn hash_version(version: u64) -> u64 {
    const ODD: u64 = 0x9e37_79b9_7f4a_7c15;
    version.wrapping_mul(ODD).rotate_left(32).wrapping_mul(ODD)
}

/// The answer to a successful put.
#[derive(Clone, Copy, Debug)]
pub(crate) enum PutResult {
    /// For a `map`: the key's new version, and then the version that the put replaced, if any.
    Map(u64, Option<u64>),
    /// For a `kv`: the revision of the put, which serves as the key's version.
    Kv(u64),
}

/// The answer to a read. If the key is missing, the fields have their default values.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ReadResult {
    pub(crate) version: u64,
    /// The first eight bytes of the value, which identify the put that wrote it.
    pub(crate) stamp: u64,
    /// The number of puts that the key has received. Only a `kv` reports it.
    pub(crate) puts: Option<u64>,
}

/// The expected state of one key.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct KeyVersions {
    /// The newest version that was acknowledged.
    newest: u64,
    /// The first eight bytes of the value of version `newest`. They identify the put that wrote the value.
    stamp: u64,
    /// For a `map`, the sum of the hashes of the new versions minus those of the replaced versions. For a `kv`, the
    /// number of puts.
    balance: u64,
}

impl KeyVersions {
    /// Returns the newest version that was acknowledged.
    pub(crate) const fn newest(&self) -> u64 {
        self.newest
    }

    /// Records an acknowledged put. `stamp` is the first eight bytes of its value.
    pub(crate) fn on_put(&mut self, stamp: u64, put: PutResult) {
        let (version, change) = match put {
            // The first put may replace a version from an earlier run. That version's hash was never added to the
            // balance, so it is not subtracted.
            PutResult::Map(version, _) if self.newest == 0 => (version, hash_version(version)),
            PutResult::Map(version, old) => (
                version,
                hash_version(version).wrapping_sub(hash_version(old.unwrap_or(0))),
            ),
            PutResult::Kv(revision) => (revision, 1),
        };
        self.balance = self.balance.wrapping_add(change);
        if version > self.newest {
            (self.newest, self.stamp) = (version, stamp);
        }
    }

    /// Checks the answer to a read. `min_version` is the oldest version that the read may return.
    pub(crate) const fn on_read(
        &self,
        min_version: u64,
        found: ReadResult,
    ) -> Result<(), &'static str> {
        if found.version < min_version {
            return Err("a read missed a put that was acknowledged before it");
        }
        if found.version == self.newest && found.stamp != self.stamp {
            return Err("a key has another value than was put with its version");
        }
        Ok(())
    }

    /// Records the number of puts that a `kv` key had received before the load began.
    pub(crate) fn on_begin(&mut self, found: ReadResult) {
        self.balance = found.puts.unwrap_or(self.balance);
    }

    /// Checks the final read of the key, after all puts have been answered.
    pub(crate) fn on_end(&self, found: ReadResult) -> Result<(), &'static str> {
        self.on_read(self.newest, found)?;
        if found.version > self.newest
            || self.balance != found.puts.unwrap_or(hash_version(self.newest))
        {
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

    /// Records a first put with version 2, and then `puts` as pairs of the new and the replaced version. Returns the
    /// verdict on a final read that finds the version `last`.
    fn final_verdict(puts: &[(u64, u64)], last: u64) -> Result<(), &'static str> {
        let mut key = KeyVersions::default();
        for (version, replaced) in [(2, 1)].iter().chain(puts) {
            key.on_put(*version, PutResult::Map(*version, Some(*replaced)));
        }
        key.on_end(found(last, None))
    }

    #[test]
    fn puts_to_a_map_may_be_answered_in_any_order_but_count_once() {
        assert_eq!(final_verdict(&[(9, 5), (3, 2), (5, 3)], 9), Ok(()));
        assert!(
            final_verdict(&[(3, 2), (9, 5)], 9).is_err(),
            "5 was a repetition"
        );
        assert!(final_verdict(&[(3, 2), (5, 2)], 5).is_err(), "3 was lost");
        assert!(final_verdict(&[(3, 2)], 2).is_err(), "the last was lost");
        assert!(
            final_verdict(&[(3, 2)], 4).is_err(),
            "the last was repeated"
        );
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
    fn a_read_may_be_newer_but_not_stale_or_with_a_wrong_value() {
        let mut key = KeyVersions::default();
        key.on_put(7, PutResult::Kv(5));
        let reads = [4, 5, 6].map(|version| key.on_read(5, found(version, None)).is_ok());
        assert_eq!(reads, [false, false, true]);
    }
}
