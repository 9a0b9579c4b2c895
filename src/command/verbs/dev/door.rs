//! The etcd door of `dev`. It runs on a thread, because it has nothing that could outlive `dev`.

use crate::terminal::Globals;
use crate::verbs::etcd::options::DoorOptions;
use crate::verbs::etcd::{open, serve_failure};
use margay_engine::codes::{Code, Failure};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};

/// A door that has its address, and serves once it is opened.
pub(super) struct DevDoor {
    listener: TcpListener,
    address: SocketAddr,
    globals: Globals,
    should_stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<io::Result<()>>>,
}

impl DevDoor {
    /// Takes the address. `listen` is the user's consent to open ports.
    pub(super) fn bind(
        address: SocketAddr,
        listen: Option<IpAddr>,
        globals: &Globals,
    ) -> Result<Self, Failure> {
        let mut options = DoorOptions::at(address);
        // This door has no TLS and is the administrator, so it would be a way around --tls.
        options.admission.insecure = listen.is_some() && !super::tls::is_wanted(globals)?;
        options.address().map_err(|_| {
            Failure::new(Code::DoorExposed)
                .with("address", address)
                .with("reason", "the door of `dev` asks nobody for a certificate")
                .remedy("keep it on this host with --etcd 127.0.0.1:2379,")
                .remedy("or open it with --listen 0.0.0.0 and without --tls")
        })?;
        let (listener, mut address) = options.bind("--etcd=IP:PORT")?;
        if address.ip().is_unspecified() {
            address.set_ip(Ipv4Addr::LOCALHOST.into());
        }
        Ok(Self {
            listener,
            address,
            globals: globals.clone(),
            should_stop: Arc::default(),
            thread: None,
        })
    }

    /// Begins to serve from these nodes, and returns the URL.
    pub(super) fn open(&mut self, endpoints: &[String]) -> Result<String, Failure> {
        let globals = self.globals.for_own_nodes(endpoints);
        let door = open(&DoorOptions::at(self.address), None, &globals)?;
        let listener = self.listener.try_clone().map_err(serve_failure)?;
        let should_stop = Arc::clone(&self.should_stop);
        let serve = move || door.serve(listener, || should_stop.load(Ordering::Relaxed));
        let thread = thread::Builder::new().name("door".to_owned()).spawn(serve);
        self.thread = Some(thread.map_err(serve_failure)?);
        Ok(format!("http://{}", self.address))
    }

    /// Ends the door. Returns why it has ended before, if it has.
    pub(super) fn stop(self) -> Result<(), Failure> {
        self.should_stop.store(true, Ordering::Relaxed);
        let ended = self.thread.map_or(Ok(Ok(())), JoinHandle::join);
        let ended = ended.unwrap_or_else(|_| Err(io::Error::other("its thread has panicked")));
        ended.map_err(serve_failure)
    }
}
