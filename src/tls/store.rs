//! Holds the current TLS credentials, and reloads them from their files, so that certificates can be renewed without a
//! restart. If the new files are invalid, the old credentials stay in use.

use crate::certificate::Certificate;
use crate::credentials::{Credentials, Usage};
use crate::files::{Contents, FileError, Files};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

/// The outcome of an attempt to reload the credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReloadResult {
    /// The same credentials stay in use. The files are unchanged, may still be in the middle of an update, or were
    /// rejected with the same error as last time.
    Unchanged,
    /// New credentials are in use.
    Changed,
    /// The new files were refused, and the old credentials stay in use. Further attempts that fail with the same error
    /// return `Unchanged`.
    Refused(FileError),
}

/// The current TLS credentials, which can be shared between threads and reloaded from their files.
pub struct Store {
    files: Files,
    usage: Usage,
    /// The contents of the files. This lock is held while the files are read. It is separate from the lock of `state`,
    /// so that a thread that needs the credentials never waits for the disk.
    file_state: Mutex<FileState>,
    /// The current credentials, and the error of the latest reload if that reload refused the files.
    state: Mutex<(Arc<Credentials>, Option<FileError>)>,
    /// The addresses at which others reach this process. A renewed certificate must stay valid for their hosts.
    addresses: Mutex<Vec<String>>,
    /// The credentials for the cluster, if a reload must not add one of their authorities.
    kept_apart: OnceLock<Arc<Self>>,
}

struct FileState {
    /// The contents from which the current credentials were built.
    in_use: Contents,
    /// The result of the latest read of the files.
    last_read: Result<Contents, FileError>,
}

impl fmt::Debug for Store {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.files.fmt(formatter)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("nobody panics with credentials")
}

impl Store {
    /// Reads the credentials from their files, and creates a store for them.
    ///
    /// # Errors
    /// Returns the error of the first file that cannot be read, or is not valid for this usage.
    pub fn open(files: Files, usage: Usage) -> Result<Self, FileError> {
        let in_use = files.read()?;
        let credentials = Credentials::new(&files, &in_use, usage)?;
        let last_read = Ok(in_use.clone());
        Ok(Self {
            files,
            usage,
            file_state: Mutex::new(FileState { in_use, last_read }),
            state: Mutex::new((Arc::new(credentials), None)),
            addresses: Mutex::default(),
            kept_apart: OnceLock::new(),
        })
    }

    /// Returns the current credentials, to be used for a new connection.
    #[must_use]
    pub fn current(&self) -> Arc<Credentials> {
        Arc::clone(&lock(&self.state).0)
    }

    /// Calls `keep_hosts_of` with the single address `address`, which has the form `host:port`. Reloads then refuse a
    /// new certificate that drops this host.
    pub fn keep_host_of(&self, address: &str) {
        self.keep_hosts_of(vec![address.to_owned()]);
    }

    /// Sets the addresses at which others reach this process, in the form `host:port`. They replace the addresses of
    /// earlier calls.
    ///
    /// From now on, a reload refuses a new certificate that drops one of these hosts. A host is dropped if the current
    /// certificate is valid for it and the new certificate is not.
    pub fn keep_hosts_of(&self, addresses: Vec<String>) {
        *lock(&self.addresses) = addresses;
    }

    /// Makes reloads refuse files that trust an authority of `cluster`. A proxy that does not check its callers' roles
    /// needs this, because every certificate of the cluster would otherwise get all rights of the proxy.
    pub fn keep_apart_from(&self, cluster: Arc<Self>) {
        self.kept_apart.get_or_init(|| cluster);
    }

    /// Returns the error with which a reload has refused the files. Returns `None` if no reload has refused them, or if
    /// a later reload has found valid files.
    #[must_use]
    pub fn refusal(&self) -> Option<FileError> {
        lock(&self.state).1.clone()
    }

    /// Reads the files, and switches to the new credentials if the files have changed and are valid.
    pub fn reload(&self) -> ReloadResult {
        let mut file_state = lock(&self.file_state);
        file_state.last_read = self.files.read();
        self.apply_last_read(&mut file_state)
    }

    /// Reloads like `reload`, but only if two consecutive reads of the files give the same result. If the files differ
    /// from the previous read, they may be in the middle of an update, and the result is `Unchanged`.
    pub fn reload_if_settled(&self) -> ReloadResult {
        let mut file_state = lock(&self.file_state);
        let before = std::mem::replace(&mut file_state.last_read, self.files.read());
        if before != file_state.last_read {
            return ReloadResult::Unchanged;
        }
        self.apply_last_read(&mut file_state)
    }

    fn apply_last_read(&self, file_state: &mut FileState) -> ReloadResult {
        if file_state.last_read.as_ref() == Ok(&file_state.in_use) {
            lock(&self.state).1 = None;
            return ReloadResult::Unchanged;
        }
        let read = file_state.last_read.clone();
        match read.and_then(|contents| Ok((self.build_successor(&contents)?, contents))) {
            Ok((credentials, contents)) => {
                file_state.in_use = contents;
                *lock(&self.state) = (Arc::new(credentials), None);
                ReloadResult::Changed
            }
            Err(error) => match lock(&self.state).1.replace(error.clone()) {
                Some(known) if known == error => ReloadResult::Unchanged,
                Some(_) | None => ReloadResult::Refused(error),
            },
        }
    }

    /// Builds new credentials from `contents`, and checks that they may replace the current ones. If they lack an
    /// authority that is trusted now, their `Credentials::epoch` is one higher.
    fn build_successor(&self, contents: &Contents) -> Result<Credentials, FileError> {
        let old = self.current();
        let mut new = Credentials::new(&self.files, contents, self.usage)?;
        let [old_cluster, new_cluster] =
            [&*old, &new].map(|it| it.certificate().cluster().unwrap_or_default());
        // A node's proxies use its certificate too, and must refuse what the node refuses.
        if !old_cluster.is_empty() && old_cluster != new_cluster {
            let reason =
                format!("the certificate is for cluster {new_cluster}, not for {old_cluster}");
            return Err(FileError::new(&self.files.certificate, reason));
        }
        if let Some(regression) = self.regression(old.certificate(), new.certificate()) {
            return Err(FileError::new(
                &self.files.certificate,
                format!("the certificate {regression}"),
            ));
        }
        if let Some((cluster, path)) = self.kept_apart.get().zip(self.files.authorities.as_ref())
            && new.shares_authority_with(&cluster.current())
        {
            let reason =
                "it now has the cluster's authority: restart this process, so that it checks roles";
            return Err(FileError::new(path, reason));
        }
        let mut before = old.authorities().iter();
        new.epoch = old.epoch + u64::from(before.any(|it| !new.authorities().contains(it)));
        Ok(new)
    }

    /// Returns the reason why clients that accept `old` would refuse `new`, worded to follow "the certificate".
    ///
    /// Checks that `new` keeps the hosts of `addresses`. For `Usage::Server`, also checks that it keeps the extended
    /// key usage for servers, and at least one of `old.hosts()`, which may be a URI. Other changes, such as a different
    /// issuer, are not detected.
    fn regression(&self, old: &Certificate, new: &Certificate) -> Option<String> {
        let addresses = lock(&self.addresses).clone();
        let covered: Vec<&String> = addresses.iter().filter(|it| old.is_for(it)).collect();
        if let Some(address) = covered.iter().find(|it| !new.is_for(it)) {
            return Some(format!("does not name the host of {address}"));
        }
        if self.usage != Usage::Server {
            return None;
        }
        if old.is_for_servers() && !new.is_for_servers() {
            return Some("lacks the extended key usage for servers".to_owned());
        }
        // The old certificate may match none of the addresses, for example if the server listens on 0.0.0.0. Then it is
        // unknown which name clients use, so the new certificate must keep at least one host of the old one.
        let keeps_a_host = old.hosts().is_empty()
            || old
                .hosts()
                .iter()
                .any(|it| new.hosts().contains(it) || new.is_for(&format!("{it}:0")));
        (covered.is_empty() && !keeps_a_host)
            .then(|| format!("names none of the hosts {}", old.hosts().join(", ")))
    }
}
