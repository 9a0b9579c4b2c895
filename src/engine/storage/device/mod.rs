//! The disk as a trait, and the aligned memory for reads and writes.

pub mod block;
pub(crate) mod budgets;
pub mod disk;
pub(crate) mod disk_budget;
#[cfg(test)]
pub(crate) mod test_disk;
