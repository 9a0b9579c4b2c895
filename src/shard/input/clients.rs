//! Frames from clients. Each is for one session or one group. A bad frame is refused at once.

use crate::shard::group::hosted::Hosted;
use crate::shard::group::means::Means;
use crate::shard::links::address::ConnectionId;
use crate::shard::links::seams::Seams;
use crate::shard::requests::attachments::Attachment;
use crate::shard::requests::requester::{Purpose, Requester};
use crate::shard::shard::Shard;
use margay_types::{GroupId, Term};
use margay_wire::client::{
    Attachment as AttachmentNumber, Detached, ResponseHead, attach, close, command, keep_alive,
    listen, loose_command, open_with_overflow, query, write_detached,
};
use margay_wire::code::Code;
use margay_wire::frame::{Frame, FrameKind};
use margay_wire::refusal::Refusal;

impl<S: Seams> Shard<S> {
    /// A client connected.
    pub fn on_client_open(&mut self, connection: ConnectionId) {
        self.means.attachments.on_open(connection);
    }

    /// An operator connected. The functions for clients are used for operators, too, unless they say otherwise.
    pub fn on_operator_open(&mut self, connection: ConnectionId) {
        self.operators.on_open(connection);
        self.on_client_open(connection);
    }

    /// A client disconnected.
    pub fn on_client_closed(&mut self, connection: ConnectionId) {
        self.operators.on_closed(connection);
        self.means.attachments.on_closed(connection);
        self.on_hopper_gone(connection);
    }

    /// A frame from a client or an operator arrived. It may belong to any shard of this node.
    pub fn on_client_frame(&mut self, connection: ConnectionId, frame: &Frame<'_>) {
        let asker = self.operators.asker(connection);
        let hopped = if asker.may_send(frame.kind) {
            self.hop(connection, frame)
        } else {
            Err(Refusal::BadRequest)
        };
        match hopped {
            Ok(true) => {}
            Ok(false) => {
                self.take_client_frame(connection, frame);
                self.go_on_if_many();
            }
            Err(refusal) => {
                let to = Requester {
                    connection,
                    request: frame.request,
                    purpose: Purpose::Output,
                };
                self.means.refuse(to, ResponseHead::default(), &refusal);
            }
        }
    }

    /// Returns a group that clients may use. Group 0 belongs to the cluster: operators use it through frames of their
    /// own, whose contents are checked first.
    fn group_of_clients(
        &mut self,
        group: GroupId,
    ) -> Result<(&mut Hosted, &mut Means<S>), Refusal> {
        if group == GroupId::SYSTEM {
            return Err(Refusal::BadRequest);
        }
        self.enter(group)
    }

    /// Handles a frame that belongs to this shard.
    pub(crate) fn take_client_frame(&mut self, connection: ConnectionId, frame: &Frame<'_>) {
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
        let taken = match frame.kind {
            FrameKind::Command => self.on_command(to, frame.body),
            FrameKind::Listen => self.on_listen(to, frame.body),
            FrameKind::LooseCommand => self.on_loose_command(to, frame.body),
            FrameKind::Query => self.on_query(to, frame.body),
            FrameKind::Open => self.on_open(to, frame.body),
            FrameKind::Attach => self.on_attach(to, frame.body),
            FrameKind::KeepAlive => self.on_keep_alive(to, frame.body),
            FrameKind::Close => self.on_close(to, frame.body),
            FrameKind::Map
            | FrameKind::NodeInfo
            | FrameKind::Bootstrap
            | FrameKind::KeyspaceCreate
            | FrameKind::KeyspaceList
            | FrameKind::Status
            | FrameKind::Chain
            | FrameKind::Upgrade
            | FrameKind::GroupMembers
            | FrameKind::KeyspaceDelete
            | FrameKind::NodeReplace
            | FrameKind::GroupSkip
            | FrameKind::ReplicaRecover => {
                self.on_operator_frame(connection, frame);
                Ok(())
            }
            FrameKind::PeerAppend
            | FrameKind::PeerMessages
            | FrameKind::PeerChains
            | FrameKind::PeerRoom
            | FrameKind::PeerRest
            | FrameKind::PeerInvitation
            | FrameKind::PeerStamps
            | FrameKind::PeerStream
            | FrameKind::PeerPleas
            | FrameKind::PeerPlaces
            | FrameKind::PeerMissing
            | FrameKind::Response
            | FrameKind::Event => Err(Refusal::BadRequest),
        };
        if let Err(refusal) = taken {
            self.means.refuse(to, ResponseHead::default(), &refusal);
        }
    }

    /// The session that has this number on the requester's connection.
    fn attached(&self, to: Requester, number: AttachmentNumber) -> Result<Attachment, Refusal> {
        let found = self.means.attachments.find(to.connection, number.0);
        found.ok_or(Refusal::UnknownAttachment)
    }

    fn on_command(&mut self, to: Requester, body: &[u8]) -> Result<(), Refusal> {
        let command = command(body).map_err(|_| Refusal::BadRequest)?;
        let attachment = self.attached(to, command.attachment)?;
        let (hosted, means) = self.enter(attachment.group)?;
        hosted.on_command(means, to, &attachment, command.payload);
        Ok(())
    }

    fn on_loose_command(&mut self, to: Requester, body: &[u8]) -> Result<(), Refusal> {
        let command = loose_command(body).map_err(|_| Refusal::BadRequest)?;
        let (hosted, means) = self.group_of_clients(command.group)?;
        hosted.try_loose_command(means, to, command.payload)
    }

    fn on_listen(&mut self, to: Requester, body: &[u8]) -> Result<(), Refusal> {
        let listen = listen(body).map_err(|_| Refusal::BadRequest)?;
        let attachment = self.attached(to, listen.attachment)?;
        let (hosted, means) = self.enter(attachment.group)?;
        hosted.on_listen(means, to.connection, attachment.session, &listen);
        Ok(())
    }

    fn on_query(&mut self, to: Requester, body: &[u8]) -> Result<(), Refusal> {
        let query = query(body).map_err(|_| Refusal::BadRequest)?;
        let session = if query.attachment == AttachmentNumber::NONE {
            None
        } else {
            let attachment = self.attached(to, query.attachment)?;
            (attachment.group == query.group)
                .then_some(Some(attachment.session))
                .ok_or(Refusal::BadRequest)?
        };
        let (hosted, means) = self.group_of_clients(query.group)?;
        hosted.on_query(means, to, session, &query);
        if let Some(session) = session {
            hosted.on_heard(means, session);
        }
        Ok(())
    }

    fn on_open(&mut self, to: Requester, body: &[u8]) -> Result<(), Refusal> {
        let (open, overflow) = open_with_overflow(body).map_err(|_| Refusal::BadRequest)?;
        let (hosted, means) = self.group_of_clients(open.group)?;
        hosted.on_open(means, to, &open, overflow);
        Ok(())
    }

    fn on_attach(&mut self, to: Requester, body: &[u8]) -> Result<(), Refusal> {
        let attach = attach(body).map_err(|_| Refusal::BadRequest)?;
        let (hosted, means) = self.group_of_clients(attach.group)?;
        hosted.on_attach(means, to, &attach);
        Ok(())
    }

    fn on_close(&mut self, to: Requester, body: &[u8]) -> Result<(), Refusal> {
        let close = close(body).map_err(|_| Refusal::BadRequest)?;
        let attachment = self.attached(to, close.attachment)?;
        let (hosted, means) = self.enter(attachment.group)?;
        hosted.on_close(means, to, &attachment);
        Ok(())
    }

    fn on_keep_alive(&mut self, to: Requester, body: &[u8]) -> Result<(), Refusal> {
        let mut detached: Vec<Detached> = Vec::new();
        for item in keep_alive(body) {
            let item = item.map_err(|_| Refusal::BadRequest)?;
            let known = self
                .means
                .attachments
                .find(to.connection, item.attachment.0);
            let Some(attachment) = known else {
                detached.push(Detached {
                    attachment: item.attachment,
                    code: Code::UnknownAttachment,
                    leader: None,
                    term: Term::ZERO,
                });
                continue;
            };
            let (hosted, means) = self.enter(attachment.group)?;
            if let Err(code) = hosted.on_keep_alive(means, &attachment, &item) {
                detached.push(Detached {
                    attachment: item.attachment,
                    code,
                    leader: hosted.leader_node(),
                    term: hosted.replica.term(),
                });
            }
        }
        let mut frame = Vec::new();
        write_detached(&mut frame, to.request, detached.into_iter());
        self.means.send_client(to.connection, &frame);
        Ok(())
    }
}
