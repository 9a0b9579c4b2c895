//! Reads `TCP_INFO`, to find out whether a connection has ended, and why it timed out. Also reads how much of a
//! socket's output has not arrived.
//!
//! A connection times out if the remote host is gone, or if the remote process does not read. The kernel reports
//! `ETIMEDOUT` in both cases. The time of the last acknowledgement tells them apart, because a live host still
//! acknowledges TCP probes.

use margay_wire::vanishing::{KEEPALIVE_IDLE, UNACKNOWLEDGED_MAX};
use rustix::ioctl::{Getter, Opcode, ioctl};
use std::mem::MaybeUninit;
use std::os::fd::{AsRawFd, BorrowedFd, OwnedFd};
use std::time::Duration;

/// The age below which an acknowledgement counts as recent.
///
/// This limit must be close to the connection's timeout, `UNACKNOWLEDGED_MAX`. If the receiver does not read, the
/// kernel sends zero-window probes at intervals that double. So even a live host may have been silent for over half of
/// the timeout.
const RECENT_ACK_AGE_MAX: Duration = KEEPALIVE_IDLE.saturating_mul(2);

const _: () = assert!(
    RECENT_ACK_AGE_MAX.as_millis() < UNACKNOWLEDGED_MAX.as_millis(),
    "a machine that is gone has been silent for longer"
);

/// The state `TCP_CLOSE` from the kernel's `tcp_states.h`, in which a socket neither sends nor receives.
const TCP_CLOSE: u8 = 7;

/// Returns whether the remote host has acknowledged anything recently.
pub(crate) fn is_host_alive(socket: &OwnedFd) -> bool {
    tcp_info(socket).is_some_and(|tcp_info| {
        let ack_age = Duration::from_millis(u64::from(tcp_info.tcpi_last_ack_recv));
        ack_age < RECENT_ACK_AGE_MAX
    })
}

/// Returns whether the connection has ended in both directions, or its state cannot be read. Returns `false` if the
/// other side has only stopped sending, because it may still read.
pub(crate) fn has_ended(socket: &OwnedFd) -> bool {
    tcp_info(socket).is_none_or(|tcp_info| tcp_info.tcpi_state == TCP_CLOSE)
}

/// Returns the size of a socket's send queue. It is 0 once the other side of a Unix socket has read everything, or the
/// remote host of a TCP connection has acknowledged everything.
///
/// # Errors
/// Fails if the descriptor has no such queue.
pub fn undelivered_bytes(socket: BorrowedFd<'_>) -> rustix::io::Result<i32> {
    const SIOCOUTQ: Opcode = 0x5411;
    // SAFETY: for this request, the kernel writes one `int`.
    unsafe { ioctl(socket, Getter::<SIOCOUTQ, libc::c_int>::new()) }
}

fn tcp_info(socket: &OwnedFd) -> Option<libc::tcp_info> {
    let mut tcp_info = MaybeUninit::<libc::tcp_info>::zeroed();
    let size = size_of::<libc::tcp_info>();
    let mut size = libc::socklen_t::try_from(size).expect("a small structure");
    // SAFETY: the kernel writes at most `size` bytes, which is the size of the structure. The structure holds only
    // integers, so the initial zeros are valid where an older kernel writes fewer bytes.
    let (result, tcp_info) = unsafe {
        let result = libc::getsockopt(
            socket.as_raw_fd(),
            libc::IPPROTO_TCP,
            libc::TCP_INFO,
            tcp_info.as_mut_ptr().cast(),
            &raw mut size,
        );
        (result, tcp_info.assume_init())
    };
    (result == 0).then_some(tcp_info)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;
    use std::net::{Shutdown, TcpListener, TcpStream};

    #[test]
    fn a_connection_has_ended_when_both_sides_have_closed_it() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut ours = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (theirs, _) = listener.accept().unwrap();
        theirs.shutdown(Shutdown::Write).unwrap();
        assert_eq!(ours.read(&mut [0]).unwrap(), 0);
        let socket = OwnedFd::from(ours.try_clone().unwrap());
        assert!(is_host_alive(&socket) && !has_ended(&socket));
        ours.shutdown(Shutdown::Write).unwrap();
        while !has_ended(&socket) {
            std::thread::yield_now();
        }
    }
}
