//! Embeds the tuning profiles that come with Margay in the binary.

/// The name of the profile that all others inherit from.
pub(super) const BASE: &str = "base";

/// The name and TOML text of each embedded profile.
const PROFILES: [(&str, &str); 10] = [
    (BASE, include_str!("../../../tuning/profiles/base.toml")),
    (
        "laptop",
        include_str!("../../../tuning/profiles/laptop.toml"),
    ),
    ("vm", include_str!("../../../tuning/profiles/vm.toml")),
    ("cloud", include_str!("../../../tuning/profiles/cloud.toml")),
    ("nvme", include_str!("../../../tuning/profiles/nvme.toml")),
    (
        "nvme-consumer",
        include_str!("../../../tuning/profiles/nvme-consumer.toml"),
    ),
    (
        "low-latency",
        include_str!("../../../tuning/profiles/low-latency.toml"),
    ),
    (
        "throughput",
        include_str!("../../../tuning/profiles/throughput.toml"),
    ),
    ("dense", include_str!("../../../tuning/profiles/dense.toml")),
    ("wan", include_str!("../../../tuning/profiles/wan.toml")),
];

pub(super) fn names() -> impl Iterator<Item = &'static str> {
    PROFILES.into_iter().map(|(name, _)| name)
}

/// Returns the TOML text of the embedded profile `name`, if there is one.
pub(super) fn text(name: &str) -> Option<&'static str> {
    let found = PROFILES.into_iter().find(|(known, _)| *known == name);
    found.map(|(_, toml)| toml)
}
