//! Handles the connections and request frames of clients and operators.
//!
//! A frame is decoded, and forwarded if it belongs to another shard of the node. Otherwise the sender's role is
//! checked, and the request is passed to its group or to the handler of operator requests.
//!
//! A client *attaches* a session to its connection, and receives an attachment number. The session's later requests
//! carry that number, which identifies the session and its group.
//!
//! Throughout this file, `to` identifies the requester, to which the response goes. If the handler of a request returns
//! a `Refusal`, `dispatch_client_frame` sends it to the requester.

use crate::shard::parts::links::principal::{Origin, Principal};
use crate::shard::parts::requests::attachments::Attachment;
use crate::shard::parts::requests::requester::Purpose;
use crate::shard::parts::requests::requester_kind::DecodedRequest;
use crate::shard::parts::{ConnectionId, Environment, Requester};
use crate::shard::replica::group::events::listeners::EventRoute;
use crate::shard::replica::group::queries::QueryOption;
use crate::shard::replica::members::sealing;
use crate::shard::replica::{Group, ShardContext, journal};
use crate::shard::turn::shard::Shard;
use margay_types::{GroupId, Overflow, Term};
use margay_wire::admin::security::SecurityReport;
use margay_wire::client::{
    Attach, Attachment as AttachmentNumber, ClientRequest, Close, Command, Detached, Identify,
    Listen, LooseCommand, Open, Query, Receipt, Renew, ResponseHead, keep_alive, write_detached,
};
use margay_wire::code::Code;
use margay_wire::frame::{Frame, FrameKind};
use margay_wire::refusal::Refusal;

impl<S: Environment> Shard<S> {
    /// Called when a client has connected.
    pub fn on_client_open(&mut self, connection: ConnectionId) {
        self.context.attachments.on_open(connection);
    }

    /// Called when an operator has connected. After this call, the `on_client_*` methods handle the connection.
    pub fn on_operator_open(&mut self, connection: ConnectionId) {
        self.operators.on_open(connection);
        self.on_client_open(connection);
    }

    /// Records the network address from which an open connection comes.
    pub fn on_client_origin(&mut self, connection: ConnectionId, address: String) {
        let principal = None;
        let origin = Origin { address, principal };
        self.context.origins.on_open(connection, origin);
    }

    /// Records the principal (authenticated identity) of an open connection. Must be called after `on_client_origin`
    /// and before the first frame. A connection without a principal is not subject to access control.
    pub fn on_client_principal(&mut self, connection: ConnectionId, principal: Principal) {
        let origins = &mut self.context.origins;
        let address = origins
            .address_of(connection)
            .unwrap_or_default()
            .to_owned();
        let principal = Some(principal);
        origins.on_open(connection, Origin { address, principal });
    }

    /// Called when a client or an operator has disconnected.
    pub fn on_client_closed(&mut self, connection: ConnectionId) {
        self.operators.on_closed(connection);
        self.context.origins.on_closed(connection);
        self.context.attachments.on_closed(connection);
        self.report_closed_to_siblings(connection);
    }

    /// Handles a frame from a client or an operator. The frame is forwarded if it belongs to another shard of this
    /// node.
    pub fn on_client_frame(&mut self, connection: ConnectionId, frame: &Frame<'_>) {
        if let Err(refusal) = self.route_client_frame(connection, frame) {
            let to = Requester {
                connection,
                request: frame.request,
                purpose: Purpose::Output,
            };
            self.audit
                .record_from(&mut self.context, |context, records| {
                    journal::flush_on_id_reuse(context, records, (connection, frame.request));
                });
            self.context.refuse(to, ResponseHead::default(), &refusal);
        }
    }

    /// Decodes a frame, and either handles it or forwards it to the shard that it belongs to.
    fn route_client_frame(
        &mut self,
        connection: ConnectionId,
        frame: &Frame<'_>,
    ) -> Result<(), Refusal> {
        if !self.operators.kind_of(connection).may_send(frame.kind) {
            return Err(Refusal::BadRequest);
        }
        let decoded = DecodedRequest::decode(frame);
        if !self.forward_if_remote(connection, frame, &decoded)? {
            self.dispatch_client_frame(connection, frame, decoded);
            self.serve_if_many();
        }
        Ok(())
    }

    /// Looks up the group that a client's request names. Fails like `group_for_request`, and also for three kinds of
    /// groups:
    ///
    /// * Group 0, which holds the cluster's metadata. It is accessed through dedicated requests.
    /// * A group that is being restored from a backup. Its state machine is *closed* until the restore ends.
    /// * A group that is *sealed*, because its keyspace is being deleted.
    #[inline]
    fn client_group(
        &mut self,
        group: GroupId,
    ) -> Result<(&mut Group, &mut ShardContext<S>), Refusal> {
        if group == GroupId::SYSTEM {
            return Err(Refusal::BadRequest);
        }
        let (group, context) = self.group_for_request(group)?;
        if group.is_sealed() {
            return Err(sealing::refusal(group));
        }
        if group.machine.host.is_closed() {
            return Err(group.refusal_while_closed());
        }
        Ok((group, context))
    }

    /// Checks the sender's role, and handles a frame that belongs to this shard. The frame may have arrived here
    /// directly, or been forwarded by the shard that has the client's socket.
    pub(crate) fn dispatch_client_frame(
        &mut self,
        connection: ConnectionId,
        frame: &Frame<'_>,
        decoded: DecodedRequest<'_>,
    ) {
        self.requests += 1;
        let purpose = if frame.kind == FrameKind::Open {
            Purpose::Open
        } else if frame.kind == FrameKind::Close {
            Purpose::Close
        } else {
            Purpose::Output
        };
        let to = Requester {
            connection,
            request: frame.request,
            purpose,
        };
        if self.context.origins.has_limited() {
            self.audit
                .record_from(&mut self.context, |context, records| {
                    journal::flush_on_id_reuse(context, records, (connection, frame.request));
                });
            if let Err(refusal) =
                self.access
                    .check(&self.groups, &mut self.context, connection, &decoded)
            {
                return self.context.refuse(to, ResponseHead::default(), &refusal);
            }
        }
        let result = match decoded {
            DecodedRequest::Client(request) => match request {
                ClientRequest::Command(command) => self.on_command(to, command),
                ClientRequest::Listen(listen) => self.on_listen(to, EventRoute::Leader, listen),
                ClientRequest::LooseCommand(command) => {
                    let group = command.group;
                    let result = self.on_sessionless_command(to, command);
                    result.map_err(|refusal| self.tombstones.redirect_refusal(group, refusal))
                }
                ClientRequest::Query(query) => self.on_query(to, query, QueryOption::Plain),
                ClientRequest::Open(open, overflow) => self.on_open_session(to, open, overflow),
                ClientRequest::Attach(attach) => self.on_attach(to, attach),
                ClientRequest::KeepAlive(items) => self.on_keep_alive(to, items),
                ClientRequest::Close(close) => self.on_close_session(to, close),
                ClientRequest::Renew(renew) => self.on_renew(to, renew),
                ClientRequest::ReaderAttach(attach) => self.on_reader_attach(to, attach),
                ClientRequest::ReaderListen(listen) => {
                    self.on_listen(to, EventRoute::Reader, listen)
                }
                ClientRequest::Receipt(receipt) => self.on_receipt(to, receipt),
                ClientRequest::RecentQuery(it) => {
                    self.on_query(to, it.query, QueryOption::MaxAge(it.age_ms_max))
                }
                ClientRequest::LaterQuery(it) => {
                    self.on_query(to, it.query, QueryOption::After(it.after))
                }
                ClientRequest::Identify(identify) => self.on_identify(to, identify),
                // The enum is non-exhaustive, so this arm is required. Clippy warns if it matches a known request.
                _ => Err(Refusal::BadRequest),
            },
            DecodedRequest::Operator(request) => {
                let result = self.on_operator_request(to, *request);
                result.inspect(|()| journal::note_handled(&mut self.context, to))
            }
            DecodedRequest::Malformed => Err(Refusal::BadRequest),
        };
        if let Err(refusal) = result {
            self.context.refuse(to, ResponseHead::default(), &refusal);
        }
    }

    /// Returns the session that is attached to the requester's connection under `number`.
    fn find_attachment(
        &self,
        to: Requester,
        number: AttachmentNumber,
    ) -> Result<Attachment, Refusal> {
        let found = self.context.attachments.find(to.connection, number.0);
        found.ok_or(Refusal::UnknownAttachment)
    }

    fn on_command(&mut self, to: Requester, command: Command<'_>) -> Result<(), Refusal> {
        let attachment = self.find_attachment(to, command.attachment)?;
        self.groups
            .prefetch_for_command(&self.context, attachment.group);
        let (group, context) = self.client_group(attachment.group)?;
        group.on_command(context, to, &attachment, command.payload);
        Ok(())
    }

    fn on_sessionless_command(
        &mut self,
        to: Requester,
        command: LooseCommand<'_>,
    ) -> Result<(), Refusal> {
        let (group, context) = self.client_group(command.group)?;
        group
            .require_serving()?
            .try_sessionless_command(context, to, command.payload)
    }

    /// Handles a request to receive a session's events on this connection. `route` says whether the events come from
    /// the leader or from a *reader*, a replica to which the session is attached for queries and events.
    fn on_listen(
        &mut self,
        to: Requester,
        route: EventRoute,
        listen: Listen,
    ) -> Result<(), Refusal> {
        let attachment = self.find_attachment(to, listen.attachment)?;
        let (group, context) = self.client_group(attachment.group)?;
        group.on_listen(context, to, route, attachment.session, &listen)
    }

    /// Handles a receipt, in which a client reports to the leader which events its session has received or lost.
    fn on_receipt(&mut self, to: Requester, receipt: Receipt) -> Result<(), Refusal> {
        let attachment = self.find_attachment(to, receipt.listen.attachment)?;
        let (group, context) = self.group_for_request(attachment.group)?;
        group.on_receipt(context, to, attachment.session, &receipt)
    }

    /// Handles a request to refresh a session through a log entry.
    fn on_renew(&mut self, to: Requester, renew: Renew) -> Result<(), Refusal> {
        let attachment = self.find_attachment(to, renew.attachment)?;
        let (group, context) = self.client_group(attachment.group)?;
        group.on_renew(context, to, attachment.session, renew)
    }

    /// Handles a request to attach a session to this replica, for queries and events.
    fn on_reader_attach(&mut self, to: Requester, attach: Attach) -> Result<(), Refusal> {
        let (group, context) = self.client_group(attach.group)?;
        group.on_reader_attach(context, to, &attach)
    }

    /// Handles a request for a group's `Identity`. The request names a log index. If the replica has not applied that
    /// index, it catches up with its leader before it responds.
    fn on_identify(&mut self, to: Requester, identify: Identify) -> Result<(), Refusal> {
        let (group, context) = self.client_group(identify.group)?;
        group.on_identify(context, to, identify.index)
    }

    fn on_query(
        &mut self,
        to: Requester,
        query: Query<'_>,
        option: QueryOption,
    ) -> Result<(), Refusal> {
        let result = self.try_query(to, query, option);
        result.map_err(|refusal| self.tombstones.redirect_refusal(query.group, refusal))
    }

    fn try_query(
        &mut self,
        to: Requester,
        query: Query<'_>,
        option: QueryOption,
    ) -> Result<(), Refusal> {
        let session = if query.attachment == AttachmentNumber::NONE {
            None
        } else {
            let attachment = self.find_attachment(to, query.attachment)?;
            (attachment.group == query.group)
                .then_some(Some(attachment.session))
                .ok_or(Refusal::BadRequest)?
        };
        let lacks_admin = self.context.origins.has_limited()
            && (self.groups.get(&query.group))
                .is_some_and(|it| self.access.lacks_admin(&self.context, to.connection, it));
        let (group, context) = self.client_group(query.group)?;
        context.meters.on_query();
        context
            .meters
            .load_mut()
            .count(query.group, &mut group.operations, 1);
        group.on_query(context, to, (session, lacks_admin), &query, option);
        if let Some(session) = session {
            group.note_session_activity(context, session);
        }
        Ok(())
    }

    fn on_open_session(
        &mut self,
        to: Requester,
        open: Open,
        overflow: Overflow,
    ) -> Result<(), Refusal> {
        let (group, context) = self.client_group(open.group)?;
        group.on_open(context, to, &open, overflow);
        Ok(())
    }

    fn on_attach(&mut self, to: Requester, attach: Attach) -> Result<(), Refusal> {
        let (group, context) = self.client_group(attach.group)?;
        group.on_attach(context, to, &attach);
        Ok(())
    }

    fn on_close_session(&mut self, to: Requester, close: Close) -> Result<(), Refusal> {
        let attachment = self.find_attachment(to, close.attachment)?;
        let (group, context) = self.group_for_request(attachment.group)?;
        group.on_close(context, to, &attachment);
        Ok(())
    }

    /// Handles a keep-alive for several sessions. The response lists the attachments whose keep-alives were not
    /// accepted.
    fn on_keep_alive(&mut self, to: Requester, body: &[u8]) -> Result<(), Refusal> {
        let mut detached: Vec<Detached> = Vec::new();
        for item in keep_alive(body) {
            let item = item.map_err(|_| Refusal::BadRequest)?;
            let found = self
                .context
                .attachments
                .find(to.connection, item.attachment.0);
            // The client of a sealed group then attaches again, and learns of the deletion.
            let is_sealed = |group| self.groups.get(&group).is_some_and(|it| it.is_sealed());
            let Some(attachment) = found.filter(|it| !is_sealed(it.group)) else {
                detached.push(Detached {
                    attachment: item.attachment,
                    code: Code::UnknownAttachment,
                    leader: None,
                    term: Term::ZERO,
                });
                continue;
            };
            let (group, context) = self.group_for_request(attachment.group)?;
            if let Err(code) = group.on_keep_alive(context, &attachment, &item) {
                detached.push(Detached {
                    attachment: item.attachment,
                    code,
                    leader: group.routing().leader_node(),
                    term: group.replica.term(),
                });
            }
        }
        let mut frame = Vec::new();
        write_detached(&mut frame, to.request, detached.into_iter());
        self.context.send_client(to.connection, &frame);
        Ok(())
    }

    /// Records how the node secures its connections, and any problems with its certificates, for reports to operators.
    /// Called by the runtime.
    pub fn on_security(
        &mut self,
        report: SecurityReport,
        problems: Vec<(crate::codes::Code, String)>,
    ) {
        self.access.on_security(report, problems);
    }
}
