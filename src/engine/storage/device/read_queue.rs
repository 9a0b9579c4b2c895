//! Keeps several disk reads in flight for one task, and joins bytes that were fetched by different reads.
//!
//! A task that awaits one read at a time leaves the disk idle while it processes the result, and the processor idle
//! while it waits. With a `ReadQueue`, the next reads run while the task processes the oldest.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;

enum QueuedRead<'a, T> {
    Running(Pin<Box<dyn Future<Output = T> + 'a>>),
    Done(T),
}

/// Reads that run concurrently, and whose results are returned in the order in which the reads were added. Dropping
/// the queue cancels them.
pub(crate) struct ReadQueue<'a, T>(VecDeque<QueuedRead<'a, T>>);

impl<T> Default for ReadQueue<'_, T> {
    fn default() -> Self {
        Self(VecDeque::new())
    }
}

impl<'a, T> ReadQueue<'a, T> {
    /// Returns the number of reads whose results have not been taken yet.
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// Adds a read. It starts during the next call of `next`.
    pub(crate) fn push(&mut self, read: impl Future<Output = T> + 'a) {
        self.0.push_back(QueuedRead::Running(Box::pin(read)));
    }

    /// Polls all reads until the oldest has finished, and returns its result. Returns `None` if the queue is empty.
    pub(crate) async fn next(&mut self) -> Option<T> {
        poll_fn(|context| {
            for read in &mut self.0 {
                if let QueuedRead::Running(future) = read
                    && let Poll::Ready(result) = future.as_mut().poll(context)
                {
                    *read = QueuedRead::Done(result);
                }
            }
            match self.0.pop_front() {
                None => Poll::Ready(None),
                Some(QueuedRead::Done(result)) => Poll::Ready(Some(result)),
                Some(running @ QueuedRead::Running(_)) => {
                    self.0.push_front(running);
                    Poll::Pending
                }
            }
        })
        .await
    }
}

/// Returns `length` bytes from `offset` of the concatenation of `parts`, or fewer if the parts end earlier. The bytes
/// are copied into `joined` only if they do not lie within one part.
pub(crate) fn contiguous<'a, 'part: 'a>(
    parts: impl Iterator<Item = &'part [u8]>,
    mut offset: usize,
    length: usize,
    joined: &'a mut Vec<u8>,
) -> &'a [u8] {
    joined.clear();
    for part in parts {
        let rest = part.get(offset..).unwrap_or_default();
        offset = offset.saturating_sub(part.len());
        if joined.is_empty() && rest.len() >= length {
            return &rest[..length];
        }
        joined.extend_from_slice(&rest[..rest.len().min(length - joined.len())]);
        if joined.len() == length {
            break;
        }
    }
    joined
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_range_of_the_parts_is_returned() {
        let whole: Vec<u8> = (0..9).collect();
        let parts = [&whole[..3], &whole[3..4], &whole[4..]];
        for (offset, length) in (0..12).flat_map(|it| (0..12).map(move |length| (it, length))) {
            let expected = &whole[offset.min(9)..(offset + length).min(9)];
            let joined = &mut vec![7];
            assert_eq!(
                contiguous(parts.into_iter(), offset, length, joined),
                expected
            );
        }
    }
}
