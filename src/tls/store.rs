//! The credentials in use, which follow their files. Files that are not fit leave the old ones in use.

use crate::certificate::Certificate;
use crate::credentials::{Credentials, Usage};
use crate::files::{Contents, FileError, Files};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard};

/// What came of a look at the files.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReloadResult {
    /// Nothing is new.
    Unchanged,
    /// New credentials are in use.
    Changed,
    /// The old ones stay in use. It is said once for each reason.
    Refused(FileError),
}

/// Credentials that several threads use.
pub struct Store {
    files: Files,
    usage: Usage,
    /// Held while files are read, so nobody who needs the credentials waits for it.
    file_state: Mutex<FileState>,
    state: Mutex<(Arc<Credentials>, Option<FileError>)>,
    /// Where others reach this side.
    addresses: Mutex<Vec<String>>,
}

struct FileState {
    in_use: Contents,
    last: Result<Contents, FileError>,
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
    /// Reads the files for the first time.
    ///
    /// # Errors
    /// The first file that is not fit for this usage.
    pub fn open(files: Files, usage: Usage) -> Result<Self, FileError> {
        let in_use = files.read()?;
        let credentials = Credentials::new(&files, &in_use, usage)?;
        let last = Ok(in_use.clone());
        Ok(Self {
            files,
            usage,
            file_state: Mutex::new(FileState { in_use, last }),
            state: Mutex::new((Arc::new(credentials), None)),
            addresses: Mutex::default(),
        })
    }

    /// The credentials for a new connection.
    #[must_use]
    pub fn current(&self) -> Arc<Credentials> {
        Arc::clone(&lock(&self.state).0)
    }

    /// From now on, a certificate that names the host of this `host:port` is not replaced by one that does not.
    pub fn keep_host_of(&self, address: &str) {
        self.keep_hosts_of(vec![address.to_owned()]);
    }

    /// The same for several addresses.
    pub fn keep_hosts_of(&self, addresses: Vec<String>) {
        *lock(&self.addresses) = addresses;
    }

    /// Why the files are not in use, as long as they are not.
    #[must_use]
    pub fn refusal(&self) -> Option<FileError> {
        lock(&self.state).1.clone()
    }

    /// Reads the files, and uses them if they are fit.
    pub fn reload(&self) -> ReloadResult {
        let mut file_state = lock(&self.file_state);
        file_state.last = self.files.read();
        self.apply_last_read(&mut file_state)
    }

    /// The same, if they are as at the last look. Otherwise somebody may be writing them.
    pub fn reload_if_settled(&self) -> ReloadResult {
        let mut file_state = lock(&self.file_state);
        let before = std::mem::replace(&mut file_state.last, self.files.read());
        if before != file_state.last {
            return ReloadResult::Unchanged;
        }
        self.apply_last_read(&mut file_state)
    }

    fn apply_last_read(&self, file_state: &mut FileState) -> ReloadResult {
        if file_state.last.as_ref() == Ok(&file_state.in_use) {
            lock(&self.state).1 = None;
            return ReloadResult::Unchanged;
        }
        let read = file_state.last.clone();
        match read.and_then(|contents| Ok((self.successor(&contents)?, contents))) {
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

    fn successor(&self, contents: &Contents) -> Result<Credentials, FileError> {
        let old = self.current();
        let mut new = Credentials::new(&self.files, contents, self.usage)?;
        let [own, other] = [&*old, &new].map(|it| it.certificate().cluster().unwrap_or_default());
        if self.usage == Usage::Node && own != other {
            let reason = format!("the certificate is for cluster {other}, not for {own}");
            return Err(FileError::new(&self.files.certificate, reason));
        }
        if let Some(regression) = self.regression(old.certificate(), new.certificate()) {
            return Err(FileError::new(
                &self.files.certificate,
                format!("the certificate {regression}"),
            ));
        }
        let mut before = old.authorities().iter();
        new.epoch = old.epoch + u64::from(before.any(|it| !new.authorities().contains(it)));
        Ok(new)
    }

    /// What clients would miss in a renewed certificate, as the rest of a sentence about it.
    fn regression(&self, old: &Certificate, new: &Certificate) -> Option<String> {
        let addresses = lock(&self.addresses).clone();
        let named: Vec<&String> = addresses.iter().filter(|it| old.is_for(it)).collect();
        if let Some(address) = named.iter().find(|it| !new.is_for(it)) {
            return Some(format!("does not name the host of {address}"));
        }
        if self.usage != Usage::Server {
            return None;
        }
        if old.is_for_servers() && !new.is_for_servers() {
            return Some("lacks the extended key usage for servers".to_owned());
        }
        // A server that listens on all addresses does not know by which name it is reached.
        let keeps_one = old.hosts().is_empty()
            || old
                .hosts()
                .iter()
                .any(|it| new.hosts().contains(it) || new.is_for(&format!("{it}:0")));
        (named.is_empty() && !keeps_one)
            .then(|| format!("names none of the hosts {}", old.hosts().join(", ")))
    }
}
