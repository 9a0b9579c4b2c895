//! Detects whether the server or the generator is an unoptimised build. Such a build works, but its speed is
//! meaningless, so the report must warn about it.

/// Returns whether a server's version string marks it as an unoptimised build.
pub(crate) fn is_unoptimised(version: &str) -> bool {
    version.contains("+unoptimised")
}

/// Returns the names of the unoptimised programs: "margay" if the server's `version` says so, and "loadgen" if this
/// program was built with debug assertions.
pub(crate) fn unoptimised_programs(version: &str) -> Vec<String> {
    let server = is_unoptimised(version).then_some("margay");
    let generator = cfg!(debug_assertions).then_some("loadgen");
    server
        .into_iter()
        .chain(generator)
        .map(str::to_owned)
        .collect()
}

/// Returns a warning that the named programs are not optimised, or `None` if `programs` is empty.
pub(crate) fn warning(programs: &[String]) -> Option<String> {
    let verb = if programs.len() > 1 { "are" } else { "is" };
    let names = programs.join(" and ");
    (!programs.is_empty())
        .then(|| format!("{names} {verb} not optimised; use `cargo build --release`"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unoptimised_server_is_recognised_by_its_version() {
        for version in [
            "0.1.1+unoptimised (4be1c02)",
            "jobd 1.0.0, margay 0.1.1+unoptimised",
        ] {
            assert_eq!(unoptimised_programs(version)[0], "margay");
        }
        assert!(!unoptimised_programs("0.1.0 (4be1c02)").contains(&"margay".to_owned()));
        assert_eq!(warning(&[]), None);
    }
}
