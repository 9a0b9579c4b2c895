//! Translates the answers of a machine's host to the wire protocol.

use crate::limits::OVERLOADED_RETRY_MS;
use crate::shard::context::ShardContext;
use crate::shard::links::seams::Seams;
use crate::shard::requests::requester::Requester;
use margay_machine::{Code, HostAnswer};
use margay_types::SequenceNumber;
use margay_wire::client::ResponseHead;
use margay_wire::refusal::Refusal;

/// Was the command not applied when its turn came, so that its sequence number must be sent again? Then the numbers
/// that were counted when it and the later commands were appended are wrong.
pub(super) fn leaves_number_free(code: Code) -> bool {
    match code {
        Code::NotNext | Code::WindowFull | Code::CacheFull => true,
        Code::Output
        | Code::OutputTooLarge
        | Code::Skipped
        | Code::SkippedByClient
        | Code::OutputGone
        | Code::UnknownSession
        | Code::SessionClosed
        | Code::SessionExpired
        | Code::SessionReplaced
        | Code::AttemptPassed
        | Code::SessionsFull => false,
    }
}

/// Sends one answer of the machine's host.
pub(super) fn respond<S: Seams>(
    context: &mut ShardContext<S>,
    to: Requester,
    head: ResponseHead,
    answer: &HostAnswer<'_>,
) {
    match refusal_of(answer.code, answer.output) {
        None => context.answer(to, head, answer.output),
        Some(refusal) => context.refuse(to, head, &refusal),
    }
}

/// The refusal for a code of the machine's host. `None` if the output itself is the answer.
pub(crate) fn refusal_of(code: Code, output: &[u8]) -> Option<Refusal> {
    Some(match code {
        Code::Output => return None,
        Code::OutputTooLarge => Refusal::OutputTooLarge,
        Code::Skipped | Code::SkippedByClient => Refusal::Skipped,
        Code::OutputGone => Refusal::OutputGone,
        Code::NotNext => {
            let next = output
                .first_chunk()
                .map_or(0, |bytes| u64::from_le_bytes(*bytes));
            Refusal::NextIs {
                sequence: SequenceNumber::new(next),
            }
        }
        Code::WindowFull => Refusal::WindowFull,
        Code::CacheFull => Refusal::Overloaded {
            retry_after_ms: OVERLOADED_RETRY_MS,
        },
        Code::UnknownSession => Refusal::UnknownSession,
        Code::SessionClosed => Refusal::SessionClosed,
        Code::SessionExpired => Refusal::SessionExpired,
        Code::SessionReplaced => Refusal::SessionReplaced,
        Code::AttemptPassed => Refusal::AttemptTooLow,
        Code::SessionsFull => Refusal::TooManySessions,
    })
}
