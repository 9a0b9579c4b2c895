//! Matches without a `_` arm of every enum that allows them, and patterns that name every field of some structs.
//!
//! A new variant or field fails to compile here, as it would in the programs of users. `tests/released/README.md` says
//! where a new case goes.

macro_rules! matched {
    ($($($path:ident)::+ { $($variant:ident)* })*) => {$(
        const _: () = {
            use $($path)::+ as Enum;
            fn matched(value: &Enum) {
                match *value {
                    $(Enum::$variant { .. } => {})*
                }
            }
        };
    )*};
}

macro_rules! taken_apart {
    ($($($path:ident)::+ { $($field:ident)* })*) => {$(
        const _: fn($($path)::+) = |$($path)::+ { $($field: _),* }| {};
    )*};
}

matched! {
    margay_client::ClientError {
        NotReached TimedOut Refused NoKeyspace NoGroup NoOutput OutcomeUnknown Submit BadAnswer
    }
    margay_client::Completion {
        Opened NotOpened Command Pending Query QueryTimedOut Event Lost Closed
    }
    margay_client::Conclusion { NotApplied Refused Unknown }
    margay_client::Fate { Done NotSent Refused OutputGone UnderWay Unknown }
    margay_client::Outcome { Done Refused NoOutput Unknown }
    margay_client::ReadFrom { Leader Followers Any }
    margay_client::SubmitError { WindowFull QueueFull NotOpen TooLarge }
    margay_client::operator::Effect { Reads Changes }
    margay_client::operator::OperatorError {
        NoAddress NameNotResolved NotReached TimedOut OutcomeUnknown NotMargay OtherProtocol
        OtherCluster Refused TooLarge
    }
    margay_machine::Code {
        Output OutputTooLarge Skipped SkippedByClient OutputGone NotNext WindowFull CacheFull
        UnknownSession SessionClosed SessionExpired SessionReplaced AttemptPassed SessionsFull
    }
    margay_machine::End { Closed Expired Replaced }
    margay_machine::HeaderError { Short Flags Numbers Parts }
    margay_machine::HostError { UnknownMachine Options Limits Version Rules Checkpoint Panicked }
    margay_machine::Input {
        NoOp Configuration Command Open Close Expire Refresh Tick Skip SkipCallback Checkpoint
        Settings Raise
    }
    margay_machine::InputError { Kind Header Payload }
    margay_machine::Level { Sequential Linearizable None }
    margay_machine::Never {}
    margay_machine::Outcome { Decided Gone NotYet NoSession }
    margay_machine::QueryError { UnknownOperation Undecodable Panicked Stopped }
    margay_machine::Recipient { Command WithoutSession Opening Ended }
    margay_machine::Refusal { Header UnknownOperation Undecodable }
    margay_machine::SessionChange { Opened Closed Expired }
    margay_machine::StopReason {
        Panicked Unfit SkipCameLate Refused Unkept Diverged Unreadable WentBack
    }
    margay_machine::Unfit { Unknown Undecodable }
    margay_resources::lock::Acquired { Granted Queued Refused }
    margay_resources::lock::Refused { Taken NameTooLong TooMany NotInForce }
    margay_resources::map::Change { Put Deleted Untold }
    margay_resources::map::Compared { Set Differs Full }
    margay_resources::map::ComparedDelete { Deleted Differs }
    margay_resources::map::NotWatched { TooLong TooMany NotInForce }
    margay_resources::map::Reach { Key Prefix }
    margay_resources::options::Unit { Bytes }
    margay_types::Overflow { LoseOldest EndSession }
    margay_wire::Code {
        Done NotLeader NotReady Overloaded WindowFull NextIs CommandTooLarge BadOperation
        UnknownGroup NoSpace BadRequest UnknownAttachment AttemptTooLow TooManySessions NotFormed
        NotFound UnknownSession SessionExpired SessionReplaced SessionClosed OutputGone Skipped
        OutputTooLarge LeadershipLost StoppedMachine VersionRefused OtherCluster OtherNode
        UnknownPeer UnknownShard TooManyConnections FrameTooSmall
    }
    margay_wire::FrameKind {
        PeerAppend PeerMessages PeerChains PeerRoom PeerRest PeerStamps PeerInvitation PeerPleas
        PeerStream PeerPlaces PeerMissing Open Attach Command Query KeepAlive Close Map Listen
        LooseCommand Response Event NodeInfo Bootstrap KeyspaceCreate KeyspaceList Status Chain
        Upgrade KeyspaceDelete GroupMembers NodeReplace ReplicaRecover GroupSkip
    }
    margay_wire::admin::BootstrapAnswer {
        Formed SameAttempt OtherCluster NotBlank NotMe NotAGenesis
    }
    margay_wire::admin::Claimed { Yours Busy OtherCluster NotMe NotAGenesis }
    margay_wire::admin::Durability { Proven Unproven Memory }
    margay_wire::admin::Formation { Blank Member }
    margay_wire::admin::Intent { Plan Begin }
    margay_wire::admin::KeyspaceCreated { Created Existed Refused }
    margay_wire::admin::KeyspaceDeleted { Deleted Gone RulesNeeded }
    margay_wire::admin::KeyspaceRefusal {
        Exists BadName UnknownMachine BadOptions BadGroupCount BadReplicaCount
    }
    margay_wire::admin::MemberType { Active Passive Reserve }
    margay_wire::admin::RecoverStep { Look StandAside TakeOver }
    margay_wire::admin::RemainsState { Whole Forgot Split Damaged }
    margay_wire::admin::ReplaceRefusal {
        NoReplica QuorumLost ChangeUnderWay RulesNeeded TooManyMembers
    }
    margay_wire::admin::ReplaceStep { Birth Filling Voters }
    margay_wire::admin::Replacement { Possible UnderWay Done Refused }
    margay_wire::admin::ReplicaRecovered {
        Found NoReplica Done Led Changed TooDamaged NoVote RulesNeeded
    }
    margay_wire::admin::ReplicaRole { Inactive Passive Follower PreCandidate Candidate Leader }
    margay_wire::admin::SkipState { Runs Panicked Stopped RulesNeeded }
    margay_wire::admin::SlotMapRequest { All }
    margay_wire::admin::SpaceMark { Free Soft Hard }
    margay_wire::admin::Spread { Even }
    margay_wire::admin::SpreadCreated { Answered RulesNeeded }
    margay_wire::admin::Standing { Living Deleted Unknown }
    margay_wire::client::Answer { Done Refused }
    margay_wire::client::QueryLevel { Causal Sequential BoundedLinearizable Linearizable }
    margay_wire::error::WireError {
        Short Trailing BadNumber TooLong BadChecksum NotThisFormat OtherVersion BadText NotSorted
        BadBody
    }
    margay_wire::hello::HelloKind { Client Peer Admin }
    margay_wire::peer::ChainSays { Mine NotYours WhatIsYours Nobodys }
    margay_wire::peer::RestSays { Rest Wake }
    margay_wire::peer::StreamSays { Offer Ask Chunk }
    margay_wire::refusal::Refusal {
        NotLeader NotReady Overloaded WindowFull NextIs CommandTooLarge BadOperation UnknownGroup
        NoSpace BadRequest UnknownAttachment AttemptTooLow TooManySessions NotFormed NotFound
        UnknownSession SessionExpired SessionReplaced SessionClosed OutputGone Skipped
        OutputTooLarge LeadershipLost StoppedMachine VersionRefused OtherCluster OtherNode
        UnknownPeer UnknownShard TooManyConnections FrameTooSmall
    }
    margay_wire::splitter::FrameFault { BadLength UnknownKind BadChecksum Reserved }
}

taken_apart! {
    margay_client::Options {
        session_timeout_ms connections_per_shard silence_ns retry_ns_min retry_ns_max
        session_bytes_max command_bytes_max read_from
    }
    margay_client::Reply { index bytes }
    margay_machine::Stopped { index operation reason message }
    margay_resources::lock::Outcome { name fence is_granted }
    margay_wire::admin::GroupStatus {
        group replica keyspace shard role term leader commit applied last durable checkpoint
        sessions members stopped
    }
    margay_wire::admin::Keyspace { name machine machine_version created groups }
    margay_wire::admin::KeyspaceCreate { name machine machine_version options groups replicas }
    margay_wire::admin::Map { cluster version nodes keyspaces groups }
    margay_wire::admin::MapGroup { group incarnation members leader }
    margay_wire::admin::MapNode { node incarnation address shards shard_ports }
    margay_wire::admin::NodeInfo { version incarnation life formation address shards shard_ports }
    margay_wire::admin::Status {
        version incarnation life formation address up_ms shards groups more_from health
    }
}
