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
    /// Adds a machine that the binary's author wrote. It replaces a built-in machine of the same name.
    #[must_use]
    pub fn own<M: Operations>(mut self, name: &'static str) -> Self {
        self.0.retain(|entry| entry.name != name);
        self.with::<M>(name, true)
    }

    /// Adds a built-in (ready-made) machine, which comes with Margay. Does nothing if the name is already taken.
    #[must_use]
    pub fn ready<M: Operations>(self, name: &'static str) -> Self {
        match self.0.iter().any(|entry| entry.name == name) {
            true => self,
            false => self.with::<M>(name, false),
        }
    }

    fn with<M: Operations>(mut self, name: &'static str, is_own: bool) -> Self {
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

    /// Returns whether a machine of this name was added with `own`, and so is not built in.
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

    /// Returns the description of the machine that a group runs. `registered` is the name under which the group's nodes
    /// have registered the machine, and `name` is its `Machine::NAME`.
    ///
    /// The nodes may run a different binary, in which `registered` stands for a different machine. A command for the
    /// wrong machine could decode successfully and destroy data. The description must therefore match `name`. If the
    /// machine that is registered here as `registered` does not match, and `name` is given, the other machines are
    /// searched.
    ///
    /// # Errors
    /// Returns a message for the user if this binary lacks the machine, or if the machine has no description.
    pub fn find(&self, registered: &str, name: Option<&str>) -> Result<Description, String> {
        let is_it = |it: &Description| it.name() == name;
        let others = self.0.iter().filter(|_| name.is_some());
        let found = self.get(registered).filter(is_it);
        let found = found.or_else(|| others.filter_map(|it| (it.describe)()).find(is_it));
        found.ok_or_else(|| {
            if self.names().any(|it| it == registered) && self.get(registered).is_none() {
                format!("the machine `{registered}` lacks the line `described by margay_json;`")
            } else {
                format!("the nodes' machine `{registered}` is not in this binary: use theirs")
            }
        })
    }
}
