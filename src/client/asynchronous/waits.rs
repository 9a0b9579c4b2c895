//! The calls that wait, for code that both clients compile.

use super::own_session::OwnSession;
use super::session::Session;
use crate::calls::answered::Answered;
use crate::error::{ClientError, EventError};
use margay_machine::{Command, DecodeOwned, Machine, Query};
use margay_wire::client::QueryLevel;
use std::time::Duration;

pub(super) use crate::drivers::tokio::Events;

pub(super) async fn open<M: Machine>(shared: &Session<M>) -> Result<OwnSession<M>, ClientError> {
    shared.open().await
}

pub(super) async fn call<M: Machine, C: Command<M>>(
    session: &Session<M>,
    command: &C,
) -> Result<C::Output, ClientError> {
    session.call(command).await
}

pub(super) async fn read<M: Machine, Q: Query<M>>(
    session: &Session<M>,
    query: &Q,
    level: QueryLevel,
) -> Result<Answered<M, Q>, ClientError> {
    session.read(query, level).await
}

pub(super) async fn call_and_listen<M: Machine, C: Command<M>>(
    session: &Session<M>,
    command: &C,
) -> Result<(C::Output, Events<M::Event>), ClientError> {
    session.call_and_listen(command).await
}

pub(super) async fn next_event<E: DecodeOwned>(
    events: &mut Events<E>,
    timeout: Duration,
) -> Result<E, EventError> {
    events.next_within(timeout).await
}

pub(super) async fn close<M: Machine>(session: OwnSession<M>) -> Result<(), ClientError> {
    session.close().await
}

pub(super) async fn within<F: Future>(timeout: Duration, future: F) -> Option<F::Output> {
    tokio::time::timeout(timeout, future).await.ok()
}
