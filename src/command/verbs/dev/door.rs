//! Runs the *doors* of `margay dev`. Here, a door is a proxy in front of the cluster: either the etcd proxy or the JSON
//! gateway.
//!
//! Each door runs on a thread of the `dev` process, because a door has no state that must outlive `dev`.

use crate::local::door::{Admission, bind};
use crate::terminal::Globals;
#[cfg(feature = "etcd")]
use crate::verbs::etcd;
use crate::verbs::gateway;
use margay_engine::codes::{Code, Failure};
use margay_json::Catalog;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};

/// The API that a door serves.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Api {
    #[cfg(feature = "etcd")]
    Etcd,
    Gateway,
}

impl Api {
    /// Returns a tuple of:
    ///
    /// * the command-line option that enables this API,
    /// * the default listen address,
    /// * the program that probably holds the port if it is in use, for the error message.
    pub(super) const fn option_and_defaults(self) -> (&'static str, SocketAddr, &'static str) {
        match self {
            #[cfg(feature = "etcd")]
            Self::Etcd => ("--etcd", etcd::options::LISTEN_DEFAULT, "an etcd"),
            Self::Gateway => ("--gateway", gateway::LISTEN_DEFAULT, "another gateway"),
        }
    }

    /// Converts an I/O error of the door that serves this API into a `Failure`.
    fn failure(self, error: io::Error) -> Failure {
        match self {
            #[cfg(feature = "etcd")]
            Self::Etcd => etcd::serve_failure(error),
            Self::Gateway => gateway::serve_failure(error),
        }
    }
}

/// A door that has bound its address, and starts serving when `open` is called.
pub(super) struct DevDoor {
    api: Api,
    listener: TcpListener,
    address: SocketAddr,
    globals: Globals,
    should_stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<io::Result<()>>>,
}

impl DevDoor {
    /// Binds the door's address.
    ///
    /// `listen` is the value of `--listen`. By giving that option, the user agrees to open ports to the network.
    ///
    /// # Errors
    /// Fails if `address` cannot be bound. An address other than loopback is accepted only with `--listen` and without
    /// `--tls`.
    pub(super) fn bind(
        (api, address): (Api, SocketAddr),
        listen: Option<IpAddr>,
        globals: &Globals,
    ) -> Result<Self, Failure> {
        let ((option, default_address, likely_holder), mut admission) =
            (api.option_and_defaults(), Admission::default());
        // The door does not authenticate its clients, but acts as the cluster's administrator. With `--tls` it must
        // stay on loopback, or remote clients could use it to bypass TLS.
        admission.insecure = listen.is_some() && !super::tls::is_wanted(globals)?;
        admission.check_listen_address(address).map_err(|_| {
            Failure::new(Code::DoorExposed)
                .with("address", address)
                .with("reason", "the door of `dev` asks nobody for a certificate")
                .remedy(format!(
                    "keep it on this host with {option} {default_address},"
                ))
                .remedy("or open it with --listen 0.0.0.0 and without --tls")
        })?;
        let (listener, mut address) = bind(address, &format!("{option}=IP:PORT"), likely_holder)?;
        if address.ip().is_unspecified() {
            address.set_ip(Ipv4Addr::LOCALHOST.into());
        }
        Ok(Self {
            api,
            listener,
            address,
            globals: globals.clone(),
            should_stop: Arc::default(),
            thread: None,
        })
    }

    pub(super) const fn api(&self) -> Api {
        self.api
    }

    /// Connects to the nodes at `endpoints`, starts the serving thread, and returns the door's URL.
    pub(super) fn open(
        &mut self,
        endpoints: &[String],
        catalog: &Catalog,
    ) -> Result<String, Failure> {
        let (api, globals) = (self.api, self.globals.for_own_nodes(endpoints));
        let listener = self.listener.try_clone().map_err(|it| api.failure(it))?;
        let should_stop = Arc::clone(&self.should_stop);
        let should_stop = move || should_stop.load(Ordering::Relaxed);
        let thread = thread::Builder::new().name("door".to_owned());
        let thread = match api {
            #[cfg(feature = "etcd")]
            Api::Etcd => {
                let door = etcd::open(&etcd::options::DoorOptions::creating(), None, &globals)?;
                thread.spawn(move || door.serve(listener, should_stop))
            }
            Api::Gateway => {
                let options = gateway::GatewayOptions::default();
                let gateway = options.connect(&Admission::default(), None, &globals, catalog)?;
                thread.spawn(move || gateway.serve(listener, should_stop))
            }
        };
        self.thread = Some(thread.map_err(|it| api.failure(it))?);
        Ok(format!("http://{}", self.address))
    }

    /// Stops the door and joins its thread. Returns the door's error if it has failed.
    pub(super) fn stop(self) -> Result<(), Failure> {
        self.should_stop.store(true, Ordering::Relaxed);
        let result = self.thread.map_or(Ok(Ok(())), JoinHandle::join);
        let result = result.unwrap_or_else(|_| Err(io::Error::other("its thread has panicked")));
        result.map_err(|it| self.api.failure(it))
    }
}
