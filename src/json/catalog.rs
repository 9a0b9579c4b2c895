//! The descriptions of the machines of a binary.

use crate::description::Description;
use margay_machine::Operations;

/// The machines of a binary, by the names under which it registers them. A description is made when it is asked for.
#[derive(Clone, Debug, Default)]
pub struct Catalog(Vec<Entry>);

#[derive(Clone, Debug)]
struct Entry {
    name: &'static str,
    is_own: bool,
    describe: fn() -> Option<Description>,
}

impl Catalog {
    /// Adds a machine of the binary's author. It takes the place of a ready machine with this name.
    #[must_use]
    pub fn own<M: Operations>(mut self, name: &'static str) -> Self {
        self.0.retain(|entry| entry.name != name);
        self.with::<M>(name, true)
    }

    /// Adds a machine that comes with Margay, unless its name is taken.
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

    /// The names of all machines, described or not.
    pub fn names(&self) -> impl Iterator<Item = &'static str> {
        self.0.iter().map(|entry| entry.name)
    }

    /// Whether the binary's author has registered a machine by this name.
    #[must_use]
    pub fn is_own(&self, name: &str) -> bool {
        self.0.iter().any(|it| it.name == name && it.is_own)
    }

    /// The description of the machine that this binary registers by this name.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<Description> {
        (self.0.iter().find(|entry| entry.name == name)?.describe)()
    }

    /// The description of a group's machine, which its nodes have `registered` by one name and which has its
    /// `Machine::NAME`. Their binary may be another, and a command of the wrong machine may decode and destroy data.
    ///
    /// # Errors
    /// Why this binary has none.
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
