//! Looks up and caches the keyspaces that requests name, and routes a request to one of a keyspace's Raft groups.
//!
//! A *keyspace* is a named instance of a state machine, whose keys may be spread over several groups. The machine's
//! *description* converts between JSON and the machine's encoding.

use super::input::Routing;
use super::outcome::{Cause, Failure};
use super::request::Parameters;
use super::settings::Settings;
use margay_client::encoded::{AnyMachine, MachineNames};
use margay_client::{Client, ClientError, Keyspace, Refusal, Session};
use margay_json::{Catalog, Description, Mistake, Operation};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

pub(super) struct Keyspaces {
    pub(super) client: Client,
    catalog: Catalog,
    /// The cached keyspaces, by name.
    cached: Mutex<BTreeMap<String, Arc<ServedKeyspace>>>,
    /// The descriptions that were already built, by the names of their state machine. They are cached because building
    /// one takes longer than serving a request.
    descriptions: Mutex<BTreeMap<MachineNames, Arc<Description>>>,
}

/// A keyspace that the gateway can serve.
pub(super) struct ServedKeyspace {
    pub(super) name: String,
    /// The name under which the nodes have registered the keyspace's state machine.
    pub(super) machine: String,
    pub(super) description: Arc<Description>,
    /// Whether the keys are spread over several groups.
    pub(super) is_spread: bool,
    keyspace: Keyspace<AnyMachine>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Keyspaces {
    pub(super) fn new(client: Client, settings: &Settings) -> Self {
        Self {
            client,
            catalog: settings.catalog.clone(),
            cached: Mutex::default(),
            descriptions: Mutex::default(),
        }
    }

    /// Runs `work` with the keyspace called `name`.
    ///
    /// The cached keyspace may have been deleted, and its name reused, even for another state machine. So if `work`
    /// fails with `NotFound` or `BadInput`, the name is looked up again. If it belongs to a different keyspace, `work`
    /// runs a second time.
    pub(super) async fn with_keyspace<T, F: Future<Output = Result<T, Failure>>>(
        &self,
        name: &str,
        work: impl Fn(Arc<ServedKeyspace>) -> F,
    ) -> Result<T, Failure> {
        let cached = lock(&self.cached).get(name).cloned();
        let Some(cached) = cached else {
            return work(Box::pin(self.find(name)).await?).await;
        };
        let failure = match work(Arc::clone(&cached)).await {
            Err(failure) if matches!(failure.cause, Cause::NotFound | Cause::BadInput) => failure,
            outcome => return outcome,
        };
        match Box::pin(self.find(name)).await {
            Ok(found) if !found.is_same_keyspace(&cached) => Box::pin(work(found)).await,
            Err(not_found) if not_found.cause == Cause::NotFound => Err(not_found),
            Ok(_) | Err(_) => Err(failure),
        }
    }

    /// Looks up a keyspace in the cluster, and updates the cache.
    pub(super) async fn find(&self, name: &str) -> Result<Arc<ServedKeyspace>, Failure> {
        let found = self.fetch(name).await;
        match &found {
            Ok(found) => _ = lock(&self.cached).insert(name.to_owned(), Arc::clone(found)),
            Err(failure) if failure.cause == Cause::NotFound => _ = lock(&self.cached).remove(name),
            Err(_) => {}
        }
        found
    }

    /// Asks the cluster for a keyspace, and finds the description of its state machine.
    async fn fetch(&self, name: &str) -> Result<Arc<ServedKeyspace>, Failure> {
        let found = match self.client.any_keyspace(name).await {
            // The refusal comes from a deleted keyspace of this name, which the client still had in its cached map of
            // the cluster. The client refreshes that map after such a refusal, so try again.
            Err(ClientError::Refused(Refusal::NotFound)) => self.client.any_keyspace(name).await,
            found => found,
        };
        let (keyspace, names) = found?;
        let machine = names.registered.clone();
        let cached = lock(&self.descriptions).get(&names).cloned();
        let find = || {
            self.catalog
                .find(&machine, names.own.as_deref())
                .map(Arc::new)
        };
        let description = cached.map_or_else(find, Ok);
        let description = description.map_err(|reason| Cause::NotFound.because(reason))?;
        lock(&self.descriptions).insert(names, Arc::clone(&description));
        let is_spread = keyspace.sessions().count() > 1;
        Ok(Arc::new(ServedKeyspace {
            name: name.to_owned(),
            machine,
            description,
            is_spread,
            keyspace,
        }))
    }
}

impl ServedKeyspace {
    /// Chooses the group for a request, and returns the session that the gateway's requests to that group share. The
    /// URL parameter `key` or `group` takes precedence over `routing`, which comes from the operation's input.
    pub(super) fn session(
        &self,
        parameters: &Parameters,
        routing: &Routing,
    ) -> Result<Session<AnyMachine>, Mistake> {
        let groups = || self.groups().join(", ");
        match (parameters.key.as_deref(), &parameters.group) {
            (None, None) if self.is_spread && routing.key().is_none() => {
                self.require_one_group(routing)?;
                let reason = format!(
                    "the keyspace is spread, so the URL needs ?key=, or ?group= with one of {}",
                    groups()
                );
                Err(Mistake::new(reason).in_field("key"))
            }
            (key, None) => Ok(self.keyspace.of(key.or(routing.key()).unwrap_or_default())),
            (None, Some(group)) => {
                let found = self
                    .keyspace
                    .sessions()
                    .find(|it| it.group().to_string() == *group);
                let reason = || format!("the groups with keys are {}", groups());
                found.ok_or_else(|| Mistake::new(reason()).in_field("group"))
            }
            (Some(_), Some(_)) => Err(Mistake::new("give either this or `key`").in_field("group")),
        }
    }

    /// Checks that `session` is in the group that `routing` asks for. The URL may have selected another group, in
    /// which other clients would not look for that key.
    ///
    /// A key that is already in the wrong group must stay readable and deletable. So if the URL names the group by its
    /// number (`is_by_number`), an operation that stores nothing gets a warning instead of an error.
    pub(super) fn check_group(
        &self,
        (session, is_by_number): (&Session<AnyMachine>, bool),
        operation: &Operation,
        routing: &Routing,
    ) -> Result<Option<String>, Mistake> {
        if !is_by_number {
            self.require_one_group(routing)?;
        }
        let (chosen, owner) = (
            session.group(),
            routing.key().map(|it| self.keyspace.of(it).group()),
        );
        let Some(owner) = owner.filter(|it| *it != chosen) else {
            return Ok(None);
        };
        let text = format!(
            "the URL has chosen group {chosen}, but other clients have this key in group {owner}"
        );
        if is_by_number && !operation.grows_state() {
            return Ok(Some(text));
        }
        let remedy = format!(
            "use ?group={owner}, or ?group={chosen} to read or delete a key that is misplaced"
        );
        Err(Mistake::new(format!("{text}: {remedy}")).in_field("key"))
    }

    /// Fails if a request is about several groups. The answer of one would look complete.
    fn require_one_group(&self, routing: &Routing) -> Result<(), Mistake> {
        if !self.is_spread || !matches!(routing, Routing::AllGroups) {
            return Ok(());
        }
        let groups = self.groups().join(", ");
        let reason = format!(
            "each group has a part of the answer, so repeat this with each ?group= of {groups}"
        );
        Err(Mistake::new(reason).in_field("group"))
    }

    /// Returns the ids of the groups to which keys are routed.
    pub(super) fn groups(&self) -> Vec<String> {
        self.keyspace
            .sessions()
            .map(|it| it.group().to_string())
            .collect()
    }

    /// Returns whether both values stand for the same keyspace. It compares only the group that owns the empty key,
    /// which is enough because group ids are never reused.
    fn is_same_keyspace(&self, other: &Self) -> bool {
        self.keyspace.of([]).group() == other.keyspace.of([]).group()
    }
}
