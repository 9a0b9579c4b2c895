//! Starts the helper processes of `margay lock`, and provides a channel to each helper.
//!
//! A helper runs the same binary with the hidden option `--helper`. The *guard* kills the user's command when the lock
//! expires. The *witness* detects signals that were sent to the whole process group.
//!
//! The channel is a Unix socket that the helper gets as its standard input. A message has one byte for its kind, a
//! 64-bit number, and optionally a file descriptor.

use clap::ValueEnum;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::net::{
    AddressFamily, RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, SocketFlags, SocketType, recvmsg, sendmsg, socketpair,
};
use std::ffi::OsString;
use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command};
use std::time::Duration;

/// What a helper is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Role {
    Guard,
    Witness,
}

/// A running helper process. Dropping this value kills the process.
pub(super) struct Subprocess {
    pub(super) process: Child,
    pub(super) channel: Channel,
}

/// One end of the socket between `margay lock` and a helper.
pub(super) struct Channel(OwnedFd);

/// The result of polling a channel.
pub(super) enum ReceiveResult {
    Message {
        kind: u8,
        number: u64,
        file: Option<OwnedFd>,
    },
    /// No message arrived before the timeout, or before a signal ended the wait.
    Nothing,
    /// The process at the other end is gone.
    Closed,
}

impl Subprocess {
    /// Starts a helper. `argv` are the user's command and its arguments, and `variables` are added to the environment.
    pub(super) fn start(
        role: Role,
        argv: &[OsString],
        variables: &[(&str, &str)],
    ) -> io::Result<Self> {
        let (family, kind) = (AddressFamily::UNIX, SocketType::SEQPACKET);
        let (own_end, helper_end) = socketpair(family, kind, SocketFlags::CLOEXEC, None)?;
        let name = match role {
            Role::Guard => "guard",
            Role::Witness => "witness",
        };
        // Give the helper a process name other than `margay`, so that `killall margay` does not kill it. The argument
        // `-` is a placeholder for the name of the lock.
        let process = Command::new("/proc/self/exe")
            .arg0(name)
            .args(["lock", "-", "--helper", name, "--"])
            .args(argv)
            .envs(variables.iter().copied())
            .stdin(helper_end)
            .spawn()?;
        let channel = Channel(own_end);
        Ok(Self { process, channel })
    }
}

impl Drop for Subprocess {
    fn drop(&mut self) {
        let _ = self.process.kill().and_then(|()| self.process.wait());
    }
}

impl Channel {
    /// Returns the helper's end of the channel, which is its standard input.
    pub(super) fn inherited() -> io::Result<Self> {
        io::stdin().as_fd().try_clone_to_owned().map(Self)
    }

    /// Sends a message without blocking. The message is dropped if the other process is gone, or has not read for so
    /// long that the socket's buffer is full.
    pub(super) fn send(&self, kind: u8, number: u64, file: Option<BorrowedFd<'_>>) {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = SendAncillaryBuffer::new(&mut space);
        if file.is_some() {
            control.push(SendAncillaryMessage::ScmRights(file.as_slice()));
        }
        let (kind, number) = ([kind], number.to_le_bytes());
        let parts = [IoSlice::new(&kind), IoSlice::new(&number)];
        let flags = SendFlags::DONTWAIT | SendFlags::NOSIGNAL;
        let _ = sendmsg(&self.0, &parts, &mut control, flags);
    }

    /// Waits up to `timeout` for a message. A signal ends the wait early.
    pub(super) fn receive(&self, timeout: Duration) -> ReceiveResult {
        let timeout = Timespec::try_from(timeout).ok();
        let _ = poll(&mut [PollFd::new(&self.0, PollFlags::IN)], timeout.as_ref());
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        let (mut kind, mut number) = ([0], [0; 8]);
        let mut parts = [IoSliceMut::new(&mut kind), IoSliceMut::new(&mut number)];
        let flags = RecvFlags::DONTWAIT | RecvFlags::CMSG_CLOEXEC;
        match recvmsg(&self.0, &mut parts, &mut control, flags) {
            Ok(received) if received.bytes > 0 => ReceiveResult::Message {
                kind: kind[0],
                number: u64::from_le_bytes(number),
                file: control.drain().find_map(|it| match it {
                    RecvAncillaryMessage::ScmRights(mut files) => files.next(),
                    RecvAncillaryMessage::ScmCredentials(_) | _ => None,
                }),
            },
            Err(Errno::AGAIN | Errno::INTR) => ReceiveResult::Nothing,
            // `ECONNRESET` means that the other process has closed its end with messages unread. Its own messages may
            // still be queued here, so receive again.
            Err(Errno::CONNRESET) => self.receive(Duration::ZERO),
            Ok(_) | Err(_) => ReceiveResult::Closed,
        }
    }
}
