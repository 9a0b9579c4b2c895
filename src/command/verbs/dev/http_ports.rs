//! Chooses the HTTP ports of the nodes of `dev`.

use super::folder::{DevPlace, opened};
use margay_node::runtime::listen;
use std::net::{Ipv4Addr, SocketAddr};

/// The distance between the usual ports of a node, 7400 and 7480.
const DISTANCE: u16 = 80;

/// Gives each node a port, beginning with `first`. If the user named none, ports that are in use are passed over.
pub(super) fn assign(places: &mut [DevPlace], first: Option<u16>) {
    let own: Vec<u16> = places.iter().map(|place| place.address.port()).collect();
    let usual = own.first().and_then(|port| port.checked_add(DISTANCE));
    let ip = places.first().and_then(|place| place.listen);
    let is_free = |address: &SocketAddr| {
        !own.contains(&address.port()) && listen(opened(*address, ip)).is_ok()
    };
    let mut addresses = (first.or(usual).unwrap_or(7400 + DISTANCE)..=u16::MAX)
        .map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)))
        .filter(|address| first.is_some() || is_free(address));
    for place in places {
        place.http = addresses.next();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_in_use_is_passed_over_unless_the_user_named_it() {
        let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let taken = taken.local_addr().unwrap();
        let mut places = [DevPlace {
            name: "n1".to_owned(),
            address: SocketAddr::new(taken.ip(), taken.port() - DISTANCE),
            http: None,
            listen: None,
            data: "n1".into(),
            log: "n1.log".into(),
            settings: Vec::new(),
        }];
        assign(&mut places, None);
        assert!(places[0].http.unwrap().port() > taken.port());
        assign(&mut places, Some(taken.port()));
        assert_eq!(places[0].http, Some(taken));
    }
}
