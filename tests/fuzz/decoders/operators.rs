//! The requests of operators with their answers, the map, the genesis, and the operations of group 0.

use super::frames::of_kinds;
use super::{COPIED, Decoder, POSTCARD, Verdict};
use margay_types::Incarnation;
use margay_wire::admin::system::{SystemCommand, SystemQuery};
use margay_wire::admin::{self, ClusterMap, MapFields, OperatorRequest, Request};
use margay_wire::admin::{access, audit, backup, backup_times, diagnosis, placement, system};
use margay_wire::frame::Sender;
use margay_wire::genesis::{Genesis, GenesisNode};
use serde::de::DeserializeOwned;
use std::any::type_name;
use std::hint::black_box;

/// Two decoders for each type: its own, and that of its answer.
macro_rules! with_answers {
    ($trait:ident::$answer:ident of $($module:ident::{$($name:ident),* $(,)?})*) => {
        [$($(
            encoded::<$module::$name>(),
            encoded::<<$module::$name as $trait>::$answer>(),
        )*)*]
    };
}

fn encoded<T: DeserializeOwned>() -> Decoder {
    Decoder::new(type_name::<T>(), POSTCARD, |bytes| {
        admin::decode::<T>("input", bytes).into()
    })
}

/// The decoders of this family, each type once.
pub(crate) fn operators() -> Vec<Decoder> {
    let senders = [Sender::Operator, Sender::ClientOrOperator];
    let mut decoders = of_kinds(&senders, POSTCARD, |frame| {
        OperatorRequest::decode(frame).into()
    });
    decoders.extend(with_answers!(Request::Answer of
        admin::{
            AddressesSet, Bootstrap, ChainRequest, ChangeListRequest, ChangeRequest, Claim,
            GroupAcknowledge, GroupSkip, GroupTransfer, GroupsCountOn, KeptRequest, KeyspaceCreate,
            KeyspaceCreateSpread, KeyspaceDelete, KeyspaceDetailsRequest, KeyspaceListRequest,
            KnownNodesRequest, LogsRequest, MapRequest, NodeChangeRequest, NodeInfoRequest,
            NodeReplace, RecoveryPromise, RecoveryRestart, RecoveryStep, ReplicaRecover,
            ReplicaReplace, SessionExpire, SessionListRequest, SettingsRequest, SlotMapRequest,
            StatusRequest, TimingRequest, UpgradeRequest, IoRequest, TuningRequest, ServicesRequest,
            BackgroundRequest, LoadRequest, GroupSeal,
            ServiceStateRequest,
        }
        access::{AccessChange, AccessListRequest, CallersRequest}
        backup_times::{BackupFinished, BackupTimesRequest}
        diagnosis::{DiagnosisRequest}
        audit::{AuditRequest}
        backup::{BackupStep, KeyspaceRestore, RestoreStep}
    ));
    decoders.extend(with_answers!(SystemCommand::Output of
        admin::{NodeChange}
        access::{AccessChange}
        audit::{AuditAppend}
        backup_times::{BackupFinished}
        backup::{RestorePlace}
        placement::{KeyspacePlace, KeyspacePlaceSpread, PlacementsEdit, SettingPut}
        system::{
            CreateSpreadWithSettings, CreateWithSettings, MachinesRaise, NodeReport, PlaceChange,
        }
    ));
    decoders.extend(with_answers!(SystemQuery::Output of
        admin::{CensusRequest, LastGroup}
        access::{AccessRead}
        audit::{AuditRequest, AuditStored}
        backup::{KeyspaceRestore}
        placement::{GroupsOn, PlacementsRead, PoliciesRead}
        system::{
            Creations, Directory, InitialSettings, MachineVersions, NodeChangeCheck, NodeRows,
            Places, SpreadKeyspaces,
        }
    ));
    decoders.extend([
        Decoder::new("map", POSTCARD, map).with_sample(map_sample()),
        Decoder::new("genesis", COPIED, genesis).with_sample(genesis_sample()),
    ]);
    decoders.sort_by(|one, other| one.name.cmp(&other.name));
    decoders.dedup_by(|one, other| one.name == other.name);
    decoders
}

/// Clients trust the ranges of slots that were decoded.
fn map(output: &[u8]) -> Verdict {
    let route = |map: ClusterMap| {
        for keyspace in &map.slots {
            let slots = &keyspace.slots;
            black_box((slots.group_of(output), slots.ranges().last()));
        }
    };
    let fields = MapFields::of_protocol(u16::MAX);
    ClusterMap::decode(output, fields).map(route).into()
}

/// An empty map, and one keyspace with two ranges of slots.
fn map_sample() -> Vec<u8> {
    let is_map = |zeros: &Vec<u8>| admin::decode::<admin::Map>("map", zeros).is_ok();
    let empty = (0..100).map(|length| vec![0; length]).find(is_map);
    let mut bytes = empty.expect("some zeros are a map");
    bytes.extend([1, 1, b'k', 2, 0, 1, 9, 2, 0]);
    bytes
}

fn genesis(bytes: &[u8]) -> Verdict {
    Genesis::decode(bytes).map(|it| it.cluster_id()).into()
}

fn genesis_sample() -> Vec<u8> {
    let node = |number| GenesisNode {
        incarnation: Incarnation::new([number; 16]),
        address: format!("node{number}:7400"),
        shards: 2,
    };
    let genesis = Genesis::new("name".to_owned(), vec![node(1), node(2)]);
    genesis.expect("it is legal").encode()
}
