//! Creates the protocol of a client, with a unique client id.

use crate::error::{ClientError, not_reached};
use crate::input::Endpoint;
use crate::options::Options;
use crate::protocol::Protocol;
use crate::tls::Tls;
use margay_types::ClientId;
use rustix::rand::{GetRandomFlags, getrandom};

/// Creates a client of the cluster at these addresses, which must have this name if there is one.
///
/// # Errors
/// `NotReached` when the list is empty, an address is invalid, or the kernel returns no random bytes.
pub(crate) fn start(
    name: Option<&str>,
    tls: Option<&Tls>,
    endpoints: &[String],
    options: Options,
) -> Result<Protocol, ClientError> {
    if endpoints.is_empty() {
        return Err(not_reached(endpoints, "no address was given"));
    }
    let names = endpoints.iter().map(|endpoint| {
        let read = endpoint.parse::<Endpoint>();
        read.map(|read| read.to_string())
            .map_err(|reason| not_reached(endpoints, &format!("`{endpoint}`: {reason}")))
    });
    let names = names.collect::<Result<Vec<String>, ClientError>>()?;
    let (client, seed) = drawn().map_err(|error| not_reached(endpoints, &error))?;
    let mut protocol = Protocol::new(options, names, client, seed);
    protocol.complete_tls(tls);
    if let Some(name) = name {
        protocol.expect_cluster(name);
    }
    Ok(protocol)
}

/// Splits a list of addresses at its commas. `start` checks each address.
pub(crate) fn listed(addresses: &str) -> Vec<String> {
    let addresses = addresses.split(',');
    addresses.map(|address| address.trim().to_owned()).collect()
}

/// A random client id, and a random seed.
fn drawn() -> Result<(ClientId, u64), String> {
    let mut bytes = [0; 24];
    let filled =
        getrandom(&mut bytes, GetRandomFlags::empty()).map_err(|error| error.to_string())?;
    if filled < bytes.len() {
        return Err("the kernel returned too few random bytes".to_owned());
    }
    let (id, seed) = bytes
        .split_first_chunk::<16>()
        .ok_or("24 bytes are at least 16")?;
    let seed = seed.first_chunk::<8>().copied().unwrap_or_default();
    Ok((ClientId::new(*id), u64::from_le_bytes(seed)))
}
