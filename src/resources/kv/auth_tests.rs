//! Tests the users, roles and login tokens of a `kv` store.

use super::bounds::{ACCOUNT_BYTES_MAX, HASH_BYTES_MAX, TOKENS_MAX};
use super::kv_tests::{ALL, Store, put};
use super::tokens::IDLE_TIMEOUT_NS;
use super::*;
use alloc::string::String;
use alloc::vec::Vec;
use alloc::{format, vec};
use core::time::Duration;
use margay_machine::testing::Random;

const HASH: &[u8] = &[b'h'; 60];
const APP: Caller<'static> = Caller::User("app");
const FORBIDDEN: Refused = Refused::Denied(Denial::Forbidden);

impl Store {
    fn manage(&mut self, change: Manage<'_>) -> Result<u64, Refused> {
        self.call(&As(Caller::Owner, change))
    }

    /// Adds the users `root` and `app`, each with the role of the same name, and enables authentication. The role `app`
    /// has no permissions yet.
    fn guarded(mut self) -> Self {
        self.manage(Manage::AddRole("app")).unwrap();
        for name in ["root", "app"] {
            self.manage(Manage::AddUser(name, Some(HASH))).unwrap();
            self.manage(Manage::GrantRole(name, name)).unwrap();
        }
        self.manage(Manage::Enable).unwrap();
        self
    }

    fn allow(&mut self, access: Access, key: &[u8], end: &[u8]) -> Result<u64, Refused> {
        self.manage(Manage::GrantPermission(
            "app",
            Permission::new(access, key.to_vec(), end.to_vec()),
        ))
    }

    fn commit(&mut self, caller: Caller<'_>, txn: Txn<'_>) -> Result<u64, Refused> {
        self.call(&As(caller, Transaction::from(txn)))
            .map(|it| it.revision)
    }

    fn user_of(&self, token: TokenHash) -> Result<Option<String>, Refused> {
        self.host.query(
            self.session,
            &As(Caller::Token(token), Authorize::Any),
            |it| it,
        )
    }
}

#[test]
fn joined_puts_end_as_each_would_alone() {
    let [mut joined, mut alone] = [(); 2].map(|()| {
        let mut store = Store::limited(8_000, 0);
        store.grant(1, 60);
        let mut store = store.guarded();
        store.allow(Access::Write, b"a", b"").unwrap();
        store
    });
    let put = |key, value, lease| Put { key, value, lease };
    let (small, large) = (Some(&b"1"[..]), Some(&[0; 8_000][..]));
    let kinds = [
        (APP, put(b"a", None, Some(0))),
        (APP, put(b"a", small, Some(1))),
        (APP, put(b"b", small, Some(0))),
        (Caller::Anonymous, put(b"a", small, Some(0))),
        (Caller::Owner, put(b"b", large, Some(0))),
        (Caller::Owner, put(b"b", small, Some(2))),
        (Caller::Owner, put(b"b", small, Some(0))),
    ];
    let puts = |count| Vec::from_iter(kinds.into_iter().cycle().take(count));
    let too_many = PutAs(puts(PUTS_MAX + 1));
    assert_eq!(joined.call(&too_many), Err(Refused::TooLarge));
    let outcomes = joined.call(&PutAs(puts(20))).unwrap();
    let each = |(caller, put)| alone.commit(caller, Step::Put(put).into());
    assert_eq!(outcomes, Vec::from_iter(puts(20).into_iter().map(each)));
    let first = [
        Err(Refused::NoKey),
        Ok(2),
        Err(FORBIDDEN),
        Err(Denial::Anonymous.into()),
        Err(Refused::Full),
        Err(Refused::NoLease),
        Ok(3),
        Ok(4),
    ];
    assert_eq!(outcomes[..8], first);
}

#[test]
fn operations_without_a_caller_are_refused_while_users_are_enabled() {
    let mut store = Store::new();
    store.grant(1, 60);
    store.call(&put(b"a", Some(b"secret"), Some(1))).unwrap();
    let (mut store, denied) = (store.guarded(), Some(Denial::Anonymous.into()));
    let ticket = store.call(&Stage(&[])).unwrap();
    assert_eq!(store.call(&Staged(ticket, &[0])).err(), denied);
    assert_eq!(store.call(&Txn::put(b"a", b"")).err(), denied);
    assert_eq!(store.call(&Grant::new(9)).err(), denied);
    assert_eq!(store.call(&Revoke(1)).err(), denied);
    assert_eq!(store.call(&Renew(vec![1])).err(), denied);
    assert_eq!(store.call(&Compact(2)).err(), denied);
    let (host, session) = (&store.host, store.session);
    let value = Value {
        key: b"a",
        position: Position::new(2, 0),
        offset: 0,
    };
    assert_eq!(host.query(session, &Range::new(ALL), |it| it.err()), denied);
    assert_eq!(
        host.query(session, &Changes::new(ALL, value.position), |it| it.err()),
        denied
    );
    assert_eq!(host.query(session, &value, |it| it.err()), denied);
    assert_eq!(
        host.query(session, &As(APP, value), |it| it.err()),
        Some(FORBIDDEN)
    );
    assert_eq!(
        host.query(session, &Check(Txn::default()), |it| it.err()),
        denied
    );
    assert!(host.query(session, &Attached(1, b""), |it| it.is_empty()));
    assert!(host.query(session, &Leases(0), |it| it.is_empty()));
    assert_eq!(store.commit(Caller::Owner, Txn::put(b"a", b"")), Ok(3));
    store.manage(Manage::Disable).unwrap();
    assert_eq!(store.put(b"a", b""), 4);
}

/// `probes` has each bound and the key that directly follows it, so it has a key in each gap between the bounds.
#[test]
fn a_range_is_allowed_if_each_of_its_keys_is() {
    let bounds: [&[u8]; 6] = [b"a", b"a\0", b"ab", b"b", b"c", b"\xff"];
    let probes: Vec<Vec<u8>> = bounds
        .iter()
        .flat_map(|it| [it.to_vec(), [*it, &[0]].concat()])
        .collect();
    let (mut random, mut answers) = (Random::new(1), [0, 0]);
    let mut draw = || {
        let [one, other] = [(); 2].map(|()| *random.pick(&bounds));
        let ends = [&b""[..], &[0], one, other];
        (*random.pick(&bounds), *random.pick(&ends))
    };
    for _ in 0..200 {
        let (mut store, mut granted) = (Store::new().guarded(), Vec::new());
        for (key, end) in [(); 4].map(|()| draw()) {
            granted.extend(
                store
                    .allow(Access::Read, key, end)
                    .map(|_| Keys::of_range(key, end)),
            );
        }
        for (key, end) in [(); 20].map(|()| draw()) {
            let keys = if end == b"c" {
                Keys::Prefix(key)
            } else {
                Keys::of_range(key, end)
            };
            let mut asked = probes.iter().filter(|it| keys.contains(it) || *it == key);
            let is_allowed = asked.all(|probe| granted.iter().any(|it| it.contains(probe)));
            let found = store
                .host
                .query(store.session, &As(APP, Range::new(keys)), |it| it.is_ok());
            assert_eq!(found, is_allowed, "{keys:?} in {granted:?}");
            answers[usize::from(found)] += 1;
        }
    }
    assert!(answers.iter().all(|it| *it > 500), "{answers:?}");
}

#[test]
fn a_transaction_needs_the_rights_of_both_branches_and_of_what_is_read_for_it() {
    let mut store = Store::new().guarded();
    store.allow(Access::Write, b"w", b"").unwrap();
    store.allow(Access::Read, b"r", b"").unwrap();
    let when = |compared, otherwise| {
        let compare = Compare::new(Keys::One(compared), Field::Version(0), Relation::Equal);
        Txn::when(
            vec![compare],
            Txn::put(b"w", b""),
            Txn::delete(Keys::One(otherwise)),
        )
    };
    assert_eq!(store.commit(APP, when(b"r", b"r")), Err(FORBIDDEN));
    assert_eq!(store.commit(APP, when(b"w", b"w")), Err(FORBIDDEN));
    assert_eq!(store.commit(APP, Txn::put(b"r", b"")), Err(FORBIDDEN));
    let mut reading = Transaction::from(when(b"r", b"w"));
    reading.reads.push(Keys::One(b"w"));
    assert_eq!(store.call(&As(APP, reading)), Err(FORBIDDEN));
    assert_eq!(store.commit(APP, when(b"r", b"w")), Ok(2));
    assert_eq!(
        store.commit(Caller::User("nobody"), when(b"r", b"w")),
        Err(FORBIDDEN)
    );
    assert_eq!(store.call(&As(APP, Compact(2))), Err(FORBIDDEN));
    assert_eq!(store.call(&As(APP, Pin(true))), Err(FORBIDDEN));
    assert_eq!(store.call(&As(APP, PasswordOf("app"))), Err(FORBIDDEN));
    assert_eq!(
        store.call(&As(APP, Manage::GrantRole("app", "root"))),
        Err(FORBIDDEN)
    );
    store.manage(Manage::DeleteRole("app")).unwrap();
    assert_eq!(store.commit(APP, Txn::put(b"w", b"")), Err(FORBIDDEN));
}

#[test]
fn a_lease_is_used_only_by_who_may_write_all_its_keys() {
    let mut store = Store::new().guarded();
    store.allow(Access::ReadWrite, b"a", b"c").unwrap();
    store.allow(Access::ReadWrite, b"d", b"").unwrap();
    store
        .call(&As(
            APP,
            Grant {
                id: 1,
                ttl_seconds: 60,
            },
        ))
        .unwrap();
    for key in [b"a", b"b", b"d"] {
        store.commit(APP, put(key, Some(b""), Some(1))).unwrap();
    }
    store
        .commit(Caller::Owner, put(b"c", Some(b""), Some(1)))
        .unwrap();
    assert_eq!(
        store.commit(APP, put(b"a", Some(b""), Some(1))),
        Err(FORBIDDEN)
    );
    assert_eq!(store.call(&As(APP, Revoke(1))), Err(FORBIDDEN));
    let renewed = store.call(&RenewAs(vec![
        (APP, 1),
        (Caller::User("root"), 1),
        (APP, 2),
    ]));
    assert_eq!(renewed, Ok((5, vec![Err(FORBIDDEN), Ok(60), Ok(0)])));
    assert_eq!(
        store
            .host
            .query(store.session, &As(APP, Attached(1, b"")), |it| it.err()),
        Some(FORBIDDEN)
    );
    assert_eq!(
        store
            .host
            .query(store.session, &As(APP, Leases(0)), |it| it),
        Err(FORBIDDEN)
    );
    store
        .commit(Caller::Owner, Txn::delete(Keys::One(b"c")))
        .unwrap();
    assert_eq!(store.call(&As(APP, Revoke(1))), Ok(7));
}

#[test]
fn a_token_ends_with_its_password_its_user_or_a_recovery() {
    let ends: [fn(&mut Store); 4] = [
        |store| _ = store.manage(Manage::SetPassword("app", HASH)),
        |store| _ = store.manage(Manage::DeleteUser("app")),
        |store| _ = (store.manage(Manage::Disable), store.manage(Manage::Enable)),
        |store| {
            store.host.recover();
            store.session = store.host.open();
        },
    ];
    for end in ends {
        // A full store lets users log in.
        let mut store = Store::limited(1, 0).guarded();
        assert_eq!(
            store.call(&Login("app", &HASH[..29], [1; 16])),
            Err(Denial::WrongPassword.into())
        );
        assert_eq!(store.user_of([1; 16]), Err(Denial::InvalidToken.into()));
        store.call(&Login("app", HASH, [1; 16])).unwrap();
        store.host.rebuild();
        assert_eq!(store.user_of([1; 16]), Ok(Some("app".into())));
        end(&mut store);
        assert_eq!(store.user_of([1; 16]), Err(Denial::InvalidToken.into()));
    }
}

#[test]
fn tokens_end_when_idle_or_too_many() {
    let mut store = Store::new().guarded();
    let token = |number: usize| (number as u128).to_be_bytes();
    for number in 0..=TOKENS_MAX {
        store.call(&Login("app", HASH, token(number))).unwrap();
    }
    assert!(store.user_of(token(0)).is_err() && store.user_of(token(1)).is_ok());
    store.host.pass(Duration::from_secs(299));
    store.call(&KeepTokens(vec![token(0), token(1)]));
    store.host.pass(Duration::from_secs(10));
    assert_eq!(
        [0, 1, 2, TOKENS_MAX].map(|it| store.user_of(token(it)).is_ok()),
        [false, true, false, false]
    );
    store.host.pass(Duration::from_nanos(IDLE_TIMEOUT_NS));
    assert!(store.user_of(token(1)).is_err() && store.host.timers().is_empty());
}

#[test]
fn a_token_lives_for_the_time_that_its_last_use_has_named() {
    let mut store = Store::new().guarded();
    for (token, seconds) in [(1, 9), (2, 900), (3, 9_000)] {
        store.call(&Login("app", HASH, [token; 16])).unwrap();
        store.call(&KeepTokensFor(seconds, vec![[token; 16]]));
    }
    for (seconds, count) in [(8, 3), (1, 2), (890, 2), (1, 1)] {
        store.host.pass(Duration::from_secs(seconds));
        assert_eq!(
            (1..=3)
                .filter(|it| store.user_of([*it; 16]).is_ok())
                .count(),
            count
        );
    }
    store.call(&KeepTokens(vec![[3; 16]]));
    store.host.pass(Duration::from_nanos(IDLE_TIMEOUT_NS));
    assert!(store.user_of([3; 16]).is_err());
}

#[test]
fn accounts_have_limits() {
    let (mut store, long) = (Store::new().guarded(), "n".repeat(NAME_BYTES_MAX + 1));
    let hash = [0; HASH_BYTES_MAX + 1];
    for change in [
        Manage::AddUser(&long, None),
        Manage::AddRole(&long),
        Manage::SetPassword("app", &hash),
    ] {
        assert_eq!(store.manage(change), Err(Refused::TooLarge));
    }
    assert_eq!(
        store.allow(Access::Read, &vec![1; ACCOUNT_BYTES_MAX], b""),
        Err(Refused::TooLarge)
    );
    let granted = (0..600).map(|number| {
        let role = format!("{number:01000}");
        store
            .manage(Manage::AddRole(&role))
            .and(store.manage(Manage::GrantRole("app", &role)))
    });
    assert_eq!(granted.last(), Some(Err(Refused::TooLarge)));
    for change in [
        Manage::DeleteUser("root"),
        Manage::RevokeRole("root", "root"),
        Manage::DeleteRole("root"),
    ] {
        assert_eq!(store.manage(change), Err(Denial::Unfit.into()));
    }
}
