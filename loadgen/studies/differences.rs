//! Lists how the setups of two compared sets of runs (the *sides*) differ.
//!
//! Some properties of a setup, the *conditions*, must be equal, or the comparison would be meaningless. They describe
//! the load, the shape of the cluster (such as the number of shards), and whether the log is durable. The user can
//! exempt a condition with `--vary`. Other properties, such as the server's version, may differ freely.

use crate::failure::{Exit, Failure};
use crate::reports::saved_run::SavedRun;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// A property of the setup that differs between the sides, with the values that occur on each side.
#[derive(Debug, Serialize)]
pub(super) struct Difference {
    name: String,
    base: BTreeSet<String>,
    new: BTreeSet<String>,
}

/// Returns all differences between the sides.
///
/// # Errors
/// * A condition differs within a side.
/// * A condition differs between the sides, and `vary` does not name it.
/// * `vary` names an unknown condition.
///
/// Two runs are compared only in the conditions that both have recorded.
pub(super) fn between(
    base: &[SavedRun],
    new: &[SavedRun],
    vary: &[String],
) -> Result<Vec<Difference>, Failure> {
    let keys = [base, new]
        .into_iter()
        .flat_map(|it| it[0].comparison_basis());
    let keys: BTreeSet<String> = keys.map(|(key, _)| key).collect();
    if let Some(name) = vary
        .iter()
        .find(|name| !keys.iter().any(|key| matches_key(key, name)))
    {
        return Err(
            Failure::new(Exit::Usage, format!("--vary: the load has no `{name}`"))
                .with("it has", Vec::from_iter(keys).join(", ")),
        );
    }
    for side in [base, new] {
        side.iter()
            .try_for_each(|run| require_same_conditions(&side[0], run, &[]))?;
    }
    require_same_conditions(&base[0], &new[0], vary)
        .map_err(|it| it.remedy("if that is what you compare, name it in --vary"))?;
    let sides = [base, new].map(|side| Vec::from_iter(side.iter().map(SavedRun::setup)));
    let names: BTreeSet<&String> = sides.iter().flatten().flat_map(BTreeMap::keys).collect();
    let difference = |name: &String| {
        let value =
            |facts: &BTreeMap<_, String>| facts.get(name).map_or("unknown", |it| it).to_owned();
        let [base, new] = sides
            .each_ref()
            .map(|side| BTreeSet::from_iter(side.iter().map(value)));
        let name = name.clone();
        (base != new).then_some(Difference { name, base, new })
    };
    Ok(names.into_iter().filter_map(difference).collect())
}

/// Returns whether `name`, an argument of `--vary`, refers to the condition that `run.json` stores under `key`. The
/// name may be the key itself. It may also have hyphens for underscores, or omit the unit: `rate` matches `rate_per_s`.
fn matches_key(key: &str, name: &str) -> bool {
    let unit = key.strip_prefix(&name.replace('-', "_"));
    matches!(unit, Some("" | "_s" | "_per_s" | "_bytes"))
}

/// Fails if the two runs differ in a condition that `vary` does not name.
fn require_same_conditions(
    first: &SavedRun,
    other: &SavedRun,
    vary: &[String],
) -> Result<(), Failure> {
    let other_conditions = other.comparison_basis();
    for (key, value) in first.comparison_basis() {
        if let Some(other_value) = other_conditions.get(&key).filter(|it| **it != value)
            && !vary.iter().any(|name| matches_key(&key, name))
        {
            let title = format!("the runs did not measure the same: `{key}` differs");
            let describe =
                |value, run: &SavedRun| format!("{value} in {}", run.directory.display());
            return Err(Failure::new(Exit::Usage, title)
                .with("one", describe(&value, first))
                .with("other", describe(other_value, other)));
        }
    }
    Ok(())
}

impl fmt::Display for Difference {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [base, new] = [&self.base, &self.new].map(|it| Vec::from_iter(it.clone()).join(" or "));
        write!(formatter, "{}: {base} -> {new}", self.name)
    }
}
