//! Lists the state machines of a server binary, so that their JSON descriptions can be looked up by name.

use crate::description::Description;
use margay_machine::Operations;

/// The state machines of a binary, by the names under which the binary registers them. Each lookup builds the machine's
/// `Description` anew.
#[derive(Clone, Debug, Default)]
pub struct Catalog(Vec<Entry>);

#[derive(Clone, Debug)]
struct Entry {
    name: &'static str,
    is_own: bool,
    describe: fn() -> Option<Description>,
}

impl Catalog {
    /// Adds a custom machine, which is one that the binary's author wrote. It replaces any machine of the same name.
    #[must_use]
    pub fn own<M: Operations>(mut self, name: &'static str) -> Self {
        self.0.retain(|entry| entry.name != name);
        self.with_entry::<M>(name, true)
    }

    /// Adds a built-in machine, which is one that comes with Margay. (`ready` is short for "ready-made".) Does nothing
    /// if the name is already taken.
    #[must_use]
    pub fn ready<M: Operations>(self, name: &'static str) -> Self {
        match self.0.iter().any(|entry| entry.name == name) {
            true => self,
            false => self.with_entry::<M>(name, false),
        }
    }

    fn with_entry<M: Operations>(mut self, name: &'static str, is_own: bool) -> Self {
        let describe = Description::of::<M>;
        self.0.push(Entry {
            name,
            is_own,
            describe,
        });
        self
    }

    /// Returns the names of all machines, including those that have no description.
    pub fn names(&self) -> impl Iterator<Item = &'static str> {
        self.0.iter().map(|entry| entry.name)
    }

    /// Returns whether the machine of this name is a custom machine, that is, was added with `own`.
    #[must_use]
    pub fn is_own(&self, name: &str) -> bool {
        self.0.iter().any(|it| it.name == name && it.is_own)
    }

    /// Returns the description of the machine that this binary registers under `name`, or `None` if there is no such
    /// machine or it has no description.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<Description> {
        (self.0.iter().find(|entry| entry.name == name)?.describe)()
    }

    /// Returns the description of a machine that runs on a cluster's nodes.
    ///
    /// * `registered` is the name under which the nodes' binary has registered the machine.
    /// * `name` is the machine's `Machine::NAME`, if it has one.
    ///
    /// This binary may have registered a different machine as `registered`. A command that is encoded for the wrong
    /// machine could still decode on the nodes, and destroy data. So a description is returned only if its
    /// `Machine::NAME` equals `name`. The entry for `registered` is tried first. If `name` is given, the other entries
    /// are tried next.
    ///
    /// # Errors
    /// Returns a message for the user if this binary lacks the machine, or if the machine has no description.
    pub fn find(&self, registered: &str, name: Option<&str>) -> Result<Description, String> {
        let has_name = |it: &Description| it.name() == name;
        let fallbacks = self.0.iter().filter(|_| name.is_some());
        let found = self.get(registered).filter(has_name);
        let found = found.or_else(|| fallbacks.filter_map(|it| (it.describe)()).find(has_name));
        found.ok_or_else(|| {
            if self.names().any(|it| it == registered) && self.get(registered).is_none() {
                format!("the machine `{registered}` lacks the line `described by margay_json;`")
            } else {
                format!("the nodes' machine `{registered}` is not in this binary: use theirs")
            }
        })
    }
}
