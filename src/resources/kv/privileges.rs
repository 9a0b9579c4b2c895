//! Tells which operations of `kv` go round the store's users.
//!
//! The machine believes an operation that names `Caller::Owner` or `Caller::User`. If every client with the role
//! `write` could send one, a user who is confined to some keys at an etcd proxy could reach all keys by connecting to a
//! node. So while users are enabled, such operations need the role `admin` on the keyspace. Nodes and gateways check
//! that before they accept a request, so the effect of a log entry does not depend on it.

use super::auth::{As, Caller, Manage};
use super::commands::{PutAs, RenewAs};
use margay_machine::{Decode, EncodedOperation};

/// Returns whether the store's users do not restrict this operation. That is assumed for each id that is not listed
/// here, such as those of `Follow`, `FreeRoom` and `Attend`.
#[doc(hidden)]
#[must_use]
pub fn bypasses_users(operation: EncodedOperation<'_>) -> bool {
    match operation {
        EncodedOperation::Command(id, bytes) => match id.number() {
            1..=9 | 12 | 20 | 21 | 25 => false,
            11 | 13..=15 | 17..=19 | 22 | 23 => !begins_with_checked_caller(bytes),
            16 => !RenewAs::decode(bytes).is_ok_and(|it| it.0.iter().all(|it| is_checked(it.0))),
            26 => !PutAs::decode(bytes).is_ok_and(|it| it.0.iter().all(|it| is_checked(it.0))),
            _ => true,
        },
        EncodedOperation::Query(id, bytes) => match id.number() {
            1..=7 | 15..=17 | 21 => false,
            8..=13 | 18..=20 => !begins_with_checked_caller(bytes),
            _ => true,
        },
    }
}

/// Returns whether the operation enables users. An etcd proxy without the role `admin` would lock itself out with it.
pub(super) fn enables_users(operation: EncodedOperation<'_>) -> bool {
    matches!(operation, EncodedOperation::Command(id, bytes)
        if id.number() == 19 && matches!(Decode::decode(bytes), Ok(As(_, Manage::Enable))))
}

/// Returns whether the machine itself verifies who the caller is.
const fn is_checked(caller: Caller<'_>) -> bool {
    matches!(caller, Caller::Anonymous | Caller::Token(_))
}

/// Returns whether `is_checked` holds for the caller of an encoded `As`. Its first byte is the number of the caller's
/// variant, so the rest need not be decoded.
const fn begins_with_checked_caller(bytes: &[u8]) -> bool {
    matches!(bytes, [0 | 1, ..])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kv::{Authorize, Compact, FreeRoom, Kv, Overview, Put};
    use alloc::vec;
    use alloc::vec::Vec;
    use margay_machine::{Command, Query};

    fn command_bypasses<C: Command<Kv>>(command: &C) -> bool {
        let mut bytes = Vec::new();
        command.encode(&mut bytes);
        bypasses_users(EncodedOperation::Command(C::OPERATION, &bytes))
    }

    fn query_bypasses<Q: Query<Kv>>(query: &Q) -> bool {
        let mut bytes = Vec::new();
        query.encode(&mut bytes);
        bypasses_users(EncodedOperation::Query(Q::OPERATION, &bytes))
    }

    #[test]
    fn a_caller_whom_the_machine_must_believe_bypasses_the_users_anywhere_in_a_batch() {
        let (token, put) = (Caller::Token([7; 16]), Put::new(b"a", b"b"));
        for (caller, expected) in [
            (Caller::Anonymous, false),
            (token, false),
            (Caller::User("app"), true),
            (Caller::Owner, true),
        ] {
            let verdicts = [
                command_bypasses(&As(caller, Compact(1))),
                command_bypasses(&As(caller, Manage::Disable)),
                command_bypasses(&PutAs(vec![(token, put), (caller, put)])),
                command_bypasses(&RenewAs(vec![(token, 1), (caller, 2)])),
                query_bypasses(&As(caller, Authorize::Any)),
            ];
            assert_eq!(verdicts, [expected; 5], "{caller:?}");
        }
        assert!(command_bypasses(&FreeRoom) && !query_bypasses(&Overview));
    }
}
