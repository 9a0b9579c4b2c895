//! Chooses the HTTP ports for the nodes of `margay dev`.

use super::folder::{DevNodeSpec, listen_address};
use margay_node::runtime::listen;
use std::net::{Ipv4Addr, SocketAddr};

/// The difference between a node's default HTTP port (7480) and its default main port (7400).
const HTTP_PORT_OFFSET: u16 = 80;

/// Assigns an HTTP port to each node.
///
/// If `first` (the value of `--http-port`) is given, the nodes get consecutive ports from there, whether or not these
/// are free. Otherwise they get the first free ports, starting at the first node's main port plus `HTTP_PORT_OFFSET`.
pub(super) fn assign(specs: &mut [DevNodeSpec], first: Option<u16>) {
    let main_ports: Vec<u16> = specs.iter().map(|spec| spec.address.port()).collect();
    let default_first = main_ports
        .first()
        .and_then(|port| port.checked_add(HTTP_PORT_OFFSET));
    let ip = specs.first().and_then(|spec| spec.listen);
    let is_free = |address: &SocketAddr| {
        !main_ports.contains(&address.port()) && listen(listen_address(*address, ip)).is_ok()
    };
    let mut addresses = (first.or(default_first).unwrap_or(7400 + HTTP_PORT_OFFSET)..=u16::MAX)
        .map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)))
        .filter(|address| first.is_some() || is_free(address));
    for spec in specs {
        spec.http = addresses.next();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_in_use_is_skipped_unless_the_user_named_it() {
        let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let taken = taken.local_addr().unwrap();
        let mut specs = [DevNodeSpec {
            name: "n1".to_owned(),
            address: SocketAddr::new(taken.ip(), taken.port() - HTTP_PORT_OFFSET),
            http: None,
            listen: None,
            data: "n1".into(),
            log: "n1.log".into(),
            settings: Vec::new(),
        }];
        assign(&mut specs, None);
        assert!(specs[0].http.unwrap().port() > taken.port());
        assign(&mut specs, Some(taken.port()));
        assert_eq!(specs[0].http, Some(taken));
    }
}
