//! Turns the results of applied entries into responses to clients.
//!
//! The *host* runs a group's state machine and manages its sessions, but knows nothing about connections or the wire
//! protocol. For each applied entry, the host returns *answers*: results that are addressed to a command or a session.
//! On the leader, this file finds the requests that wait for each answer. It sends them a response, which is an output
//! or a refusal.

use crate::limits::OVERLOADED_RETRY_MS;
use crate::shard::parts::requests::attachments::Attachment;
use crate::shard::parts::requests::requester::Purpose;
use crate::shard::parts::stage_sampler::StageSampler;
use crate::shard::parts::{Environment, Requester};
use crate::shard::replica::{Leader, ShardContext};
use margay_machine::{Answers, Code, Host, HostAnswer, Recipient};
use margay_types::{ClientId, Index, SequenceNumber, SessionId};
use margay_wire::client::{Attached, Attachment as AttachmentNumber, ResponseHead};
use margay_wire::refusal::Refusal;

/// Returns whether `code` means that the host rejected a logged command without using up its sequence number.
///
/// The client must then send that number again. But the leader has expected the following number ever since it appended
/// the command, so the caller must reset that expectation.
fn leaves_sequence_unused(code: Code) -> bool {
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

/// Sends one answer of the host to a client, as an output or as a refusal.
pub(super) fn respond<S: Environment>(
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

/// Translates an answer code of the host into a refusal. Returns `None` for `Code::Output`, in which case `output` is
/// the response.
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

/// Builds the response to a request that has opened a session. The response's field `attachment` is filled in later,
/// when the session is bound to the client's connection.
fn response_to_open(host: &Host, session: SessionId, incarnation: u32) -> Attached {
    let applied = host.session(session).map(|view| view.applied);
    Attached {
        session,
        next: applied.unwrap_or(SequenceNumber::new(0)).next(),
        attachment: AttachmentNumber::NONE,
        incarnation,
        window: u32::from(host.limits().window),
    }
}

impl Leader<'_> {
    /// Sends the answers of the entry at `index` to the requests that wait for them on this leader.
    pub(super) fn route_answers<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        index: Index,
        answers: &Answers,
    ) {
        let term = self.replica.term();
        let appended_ns = self.state.waiters.oldest_ns();
        let mut requester = self.state.waiters.take_appended(index, |_| {
            unreachable!("every appended entry that somebody waits for is applied in order")
        });
        if let (Some(Purpose::Output), Some(appended_ns)) =
            (requester.map(|to| to.purpose), appended_ns)
        {
            context.meters.on_command_done(context.now_ns - appended_ns);
        }
        if StageSampler::is_sampled(self.id(), index) {
            context.on_sample_applied((self.id(), index));
        }
        for answer in answers.iter() {
            let head = ResponseHead {
                term,
                index: answer.index,
                events: answer.event_counter,
            };
            match answer.recipient {
                Recipient::Command { session, sequence } => {
                    // A command's response may have to wait until clients have received the events that it published.
                    // An answer with another index repeats the result of an earlier entry, whose events may still be
                    // awaited.
                    let may_wait = !answers.events().is_empty() || answer.index != index;
                    let waits = may_wait && self.machine.host.awaited(session, sequence).is_some();
                    let command_key = (session, sequence);
                    match requester {
                        Some(to) if waits => self.answer_when_received(context, to, command_key),
                        Some(to) => respond(context, to, head, &answer),
                        None => {}
                    }
                    // Also answer the retries of this command. Refuse a retry whose digest shows that a different
                    // command was applied under its sequence number.
                    for (to, digest) in self.state.waiters.take_retries(command_key) {
                        match self.machine.host.has_applied_another(command_key, digest) {
                            true => context.refuse(to, head, &Refusal::UnknownSession),
                            false if waits => self.answer_when_received(context, to, command_key),
                            false => respond(context, to, head, &answer),
                        }
                    }
                    if leaves_sequence_unused(answer.code) {
                        self.reset_sequencing(context, session, head);
                    }
                }
                Recipient::WithoutSession => {
                    if let Some(to) = requester {
                        respond(context, to, head, &answer);
                    }
                }
                Recipient::Opening {
                    client, session, ..
                } => {
                    let Some(to) = requester else { continue };
                    let Some(session) = session else {
                        respond(context, to, head, &answer);
                        continue;
                    };
                    if self.is_owned_by_other(context, to, session) {
                        context.refuse(to, head, &Refusal::DENIED);
                        continue;
                    }
                    self.attach_opened(context, to, head, (client, session));
                }
                Recipient::Ended { session } => {
                    self.state.sequencing.forget(session);
                    for to in self.state.waiters.take_retries_of(session) {
                        respond(context, to, head, &answer);
                    }
                    if let Some(to) = requester.take_if(|to| to.purpose == Purpose::Close) {
                        context.answer(to, head, &[]);
                    }
                }
            }
        }
    }

    /// Binds a newly opened session to the requester's connection, and responds to the request that opened it.
    fn attach_opened<S: Environment>(
        &self,
        context: &mut ShardContext<S>,
        to: Requester,
        head: ResponseHead,
        (client, session): (ClientId, SessionId),
    ) {
        let attachment = Attachment {
            group: self.id(),
            session,
            client,
        };
        let incarnation = self.identity.created().recovery_number;
        let attached = response_to_open(&self.machine.host, session, incarnation);
        context.attach(to, head, attachment, attached);
    }

    /// Makes the leader forget which sequence number it expects from `session`. Retried commands of the session that
    /// are still waiting are refused, with the number that the client must send next.
    ///
    /// Called when the host has rejected a logged command without using up its sequence number. The session's later
    /// commands will not be applied either, so their retries would wait in vain.
    #[cold]
    #[inline(never)]
    fn reset_sequencing<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        session: SessionId,
        head: ResponseHead,
    ) {
        self.state.sequencing.forget(session);
        let applied = self.machine.host.session(session).map(|view| view.applied);
        let next = applied.unwrap_or(SequenceNumber::new(0)).next();
        for to in self.state.waiters.take_retries_of(session) {
            context.refuse(to, head, &Refusal::NextIs { sequence: next });
        }
    }
}
