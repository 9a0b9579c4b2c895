//! Which programs of a run are unoptimised builds. They work, and their speed says nothing.

/// Does a server with this version say that it is not optimised?
pub(crate) fn is_unoptimised(version: &str) -> bool {
    version.contains("+unoptimised")
}

/// The unoptimised programs of a run against a server with this version.
pub(crate) fn unoptimised(version: &str) -> Vec<&'static str> {
    let server = is_unoptimised(version).then_some("margay");
    let generator = cfg!(debug_assertions).then_some("loadgen");
    server.into_iter().chain(generator).collect()
}

/// Says why a run with these programs is no measurement. `None` if there are none.
pub(crate) fn warning(programs: &[&str]) -> Option<String> {
    let verb = if programs.len() > 1 { "are" } else { "is" };
    let names = programs.join(" and ");
    (!programs.is_empty())
        .then(|| format!("{names} {verb} not optimised; use `cargo build --release`"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_is_known_by_the_mark_in_its_version() {
        for version in [
            "0.1.1+unoptimised (4be1c02)",
            "jobd 1.0.0, margay 0.1.1+unoptimised",
        ] {
            assert_eq!(unoptimised(version)[0], "margay");
        }
        assert!(!unoptimised("0.1.0 (4be1c02)").contains(&"margay"));
        assert_eq!(warning(&[]), None);
    }
}
