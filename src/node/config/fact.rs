//! Lists the *facts* about a host, such as its kernel version or its disk's write cache. A tuning profile (a file with
//! the settings for one kind of host) can state which values it expects them to have.
//!
//! Each fact has a name and a *form*, which is the type of its values.

use super::size::size;

/// The type of a fact's values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    /// One of these words.
    Choice(&'static [&'static str]),
    /// A name that the kernel reports, such as that of a file system.
    Name,
    /// A whole number.
    Count,
    /// A size in bytes.
    Bytes,
    /// A kernel version.
    Version,
}

const YES_OR_NO: Form = Form::Choice(&["yes", "no"]);

/// Generates the enum `Fact` with its `ALL`, `name` and `form` from one table, so that they stay consistent.
macro_rules! facts {
    ($($fact:ident = $name:literal, $form:expr;)*) => {
        /// A property of a host that can be checked. `tuning/profiles/README.md` describes each one.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[doc(hidden)]
        pub enum Fact {
            $($fact,)*
        }

        impl Fact {
            /// All facts, in the order in which reports list them.
            pub(crate) const ALL: &[Self] = &[$(Self::$fact,)*];

            /// Returns the name of the fact, as written in profiles and reports.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$fact => $name,)*
                }
            }

            pub(super) const fn form(self) -> Form {
                match self {
                    $(Self::$fact => $form,)*
                }
            }
        }
    };
}

facts! {
    Kernel = "kernel", Form::Version;
    IoUring = "io_uring", YES_OR_NO;
    LockedMemory = "locked_memory", Form::Bytes;
    OpenFiles = "open_files", Form::Count;
    ClientsPerShard = "clients_per_shard", Form::Count;
    PortFree = "port_free", YES_OR_NO;
    Somaxconn = "somaxconn", Form::Count;
    Memory = "memory", Form::Bytes;
    Swap = "swap", YES_OR_NO;
    Virtual = "virtual", YES_OR_NO;
    Clocksource = "clocksource", Form::Name;
    Governor = "governor", Form::Name;
    Wake = "wake_us", Form::Count;
    Isolated = "isolated", YES_OR_NO;
    SiblingThreads = "sibling_threads", YES_OR_NO;
    NetworkInterrupts = "network_interrupts", Form::Count;
    NetworkLocal = "network_local", YES_OR_NO;
    FileSystem = "file_system", Form::Name;
    Lazytime = "lazytime", Form::Choice(&["yes", "no", "unneeded", "ineffective"]);
    Nvme = "nvme", YES_OR_NO;
    WriteCache = "write_cache", Form::Choice(&["write back", "write through"]);
    Fua = "fua", YES_OR_NO;
    Scheduler = "scheduler", Form::Name;
    DiskLocal = "disk_local", YES_OR_NO;
    DirectIo = "direct_io", YES_OR_NO;
    Persistent = "persistent", YES_OR_NO;
    Durable = "durable", Form::Choice(&["proven", "told", "unproven"]);
    SyncWrite = "sync_write_us", Form::Count;
    LogsFit = "logs_fit", YES_OR_NO;
}

impl Fact {
    /// Returns whether the fact concerns the disk of the data directory. The table above must list these facts last,
    /// starting with `FileSystem`.
    pub fn concerns_disk(self) -> bool {
        self >= Self::FileSystem
    }

    /// Returns whether determining the fact requires test writes to the disk.
    pub fn needs_test_writes(self) -> bool {
        matches!(
            self,
            Self::DirectIo | Self::Persistent | Self::Durable | Self::SyncWrite
        )
    }
}

impl Form {
    /// Converts a value of this form to a number, so that it can be compared with a bound.
    pub(super) fn to_number(self, text: &str) -> Result<u64, String> {
        let converted = match self {
            Self::Choice(_) | Self::Name => Err("this fact is not a number: use `is`"),
            Self::Count | Self::Bytes if text == "unlimited" => Ok(u64::MAX),
            Self::Count => text.parse().map_err(|_| "it must be a whole number"),
            Self::Bytes => return size(text),
            Self::Version => version_to_number(text).ok_or("it must be a version, such as \"6.1\""),
        };
        converted.map_err(str::to_owned)
    }
}

/// Converts a version such as `6.1` or `6.12.9-200.fc41` to a number that sorts by major, minor and patch version.
fn version_to_number(text: &str) -> Option<u64> {
    let numbers = text
        .split(|it: char| !it.is_ascii_digit() && it != '.')
        .next()?;
    let mut parts = numbers
        .split('.')
        .map(|part| part.parse::<u16>().ok().map(u64::from));
    let (major, minor) = (parts.next()??, parts.next()??);
    Some((major << 32) | (minor << 16) | parts.next().flatten().unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_compared_by_their_numbers() {
        let ascending = [
            "5.15.0-91-generic",
            "6.1",
            "6.1.7+",
            "6.9-rc1",
            "6.12.9-200.fc41",
        ];
        assert!(
            ascending
                .map(|it| version_to_number(it).unwrap())
                .is_sorted_by(|a, b| a < b)
        );
        assert_eq!(version_to_number("six"), None);
    }

    #[test]
    fn every_fact_is_documented() {
        let page = include_str!("../../../tuning/profiles/README.md");
        for fact in Fact::ALL {
            assert!(page.contains(&format!("`{}`", fact.name())), "{fact:?}");
        }
    }
}
