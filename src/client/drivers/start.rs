//! Creates the `Protocol` (the I/O-free state machine) of a new client. Validates the addresses of the cluster, and
//! generates a random client id.

use crate::error::{ClientError, not_reached};
use crate::input::Endpoint;
use crate::options::Options;
use crate::protocol::Protocol;
use crate::tls::Tls;
#[cfg(not(target_os = "linux"))]
use getrandom::fill as fill_random;
use margay_types::ClientId;

/// Creates the protocol for a client of the cluster at `endpoints`. If `cluster_name` is given, the client accepts only
/// a cluster with that name.
///
/// # Errors
/// Returns `NotReached` if the list is empty, an address is invalid, or the kernel returns no random bytes.
pub(crate) fn new_protocol(
    cluster_name: Option<&str>,
    tls: Option<&Tls>,
    endpoints: &[String],
    options: Options,
) -> Result<Protocol, ClientError> {
    if endpoints.is_empty() {
        return Err(not_reached(endpoints, "no address was given"));
    }
    let addresses = endpoints.iter().map(|endpoint| {
        let parsed = endpoint.parse::<Endpoint>();
        parsed
            .map(|parsed| parsed.to_string())
            .map_err(|reason| not_reached(endpoints, &format!("`{endpoint}`: {reason}")))
    });
    let addresses = addresses.collect::<Result<Vec<String>, ClientError>>()?;
    let (client, seed) = random_id_and_seed().map_err(|error| not_reached(endpoints, &error))?;
    let mut protocol = Protocol::new(options, addresses, client, seed);
    protocol.choose_tls(tls);
    protocol.compare_endpoints();
    if let Some(cluster_name) = cluster_name {
        protocol.expect_cluster(cluster_name);
    }
    Ok(protocol)
}

/// Splits a list of addresses at its commas. `new_protocol` checks each address.
pub(crate) fn split_addresses(addresses: &str) -> Vec<String> {
    let addresses = addresses.split(',');
    addresses.map(|address| address.trim().to_owned()).collect()
}

/// Returns a random client id, and a random seed for the protocol's jitter. The id takes 16 random bytes, and the seed
/// takes 8.
fn random_id_and_seed() -> Result<(ClientId, u64), String> {
    let mut bytes = [0; 24];
    fill_random(&mut bytes).map_err(|error| error.to_string())?;
    let (id, seed) = bytes
        .split_first_chunk::<16>()
        .ok_or("24 bytes are at least 16")?;
    let seed = seed.first_chunk::<8>().copied().unwrap_or_default();
    Ok((ClientId::new(*id), u64::from_le_bytes(seed)))
}

/// Fills `bytes` using the `getrandom` system call, because a static binary may run in a root file system without
/// `/dev/urandom`.
#[cfg(target_os = "linux")]
fn fill_random(bytes: &mut [u8]) -> std::io::Result<()> {
    use rustix::rand::{GetRandomFlags, getrandom};
    if getrandom(&mut *bytes, GetRandomFlags::empty())? < bytes.len() {
        return Err(std::io::Error::other(
            "the kernel returned too few random bytes",
        ));
    }
    Ok(())
}
