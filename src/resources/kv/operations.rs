//! Assigns the numeric ids of all commands and queries of the `kv` machine. The last line, `residual`, declares that
//! the machine serialises its own state for checkpoints, through the trait `Residual`.
//!
//! While users are enabled, a new operation needs the role `admin` until `privileges` lists its id.

use super::auth::{
    As, Authorize, KeepTokens, KeepTokensFor, Login, Manage, Names, PasswordOf, Permissions, Salt,
};
use super::caller_operations::{Follow, Overview, Pin};
use super::commands::{
    Compact, FreeRoom, Grant, Listen, PutAs, Remaining, Renew, RenewAs, Revoke, Stage, Staged,
    Transaction, Txn,
};
use super::grace_operations::{Attend, Attendance, GrantWithGrace};
use super::machine::Kv;
use super::queries::{Attached, Changes, Check, Leases, Range, Status, Value};
use super::uploads::{LaterSteps, Upload, Uploaded};
use margay_machine::operations;

operations! { Kv {
    described by crate::json;
    command 1 Txn<'_>;
    command 2 Stage<'_>;
    command 3 Staged<'_>;
    command 4 Grant;
    command 5 Revoke;
    command 6 Renew;
    command 7 Remaining;
    command 8 Compact;
    command 9 Listen;
    command 10 FreeRoom;
    command 11 As<'_, Transaction<'_>>;
    command 12 Upload<'_>;
    command 13 As<'_, Uploaded>;
    command 14 As<'_, Grant>;
    command 15 As<'_, Revoke>;
    command 16 RenewAs<'_>;
    command 17 As<'_, Compact>;
    command 18 As<'_, Pin>;
    command 19 As<'_, Manage<'_>>;
    command 20 Login<'_>;
    command 21 KeepTokens;
    command 22 As<'_, PasswordOf<'_>>;
    command 23 As<'_, GrantWithGrace>;
    command 24 Attend;
    command 25 KeepTokensFor;
    command 26 PutAs<'_>;
    query 1 Range<'_>;
    query 2 Changes<'_>;
    query 3 Value<'_>;
    query 4 Check<'_>;
    query 5 Leases;
    query 6 Attached<'_>;
    query 7 Status;
    query 8 As<'_, Range<'_>>;
    query 9 As<'_, Changes<'_>>;
    query 10 As<'_, Value<'_>>;
    query 11 As<'_, Transaction<'_>>;
    query 12 As<'_, Leases>;
    query 13 As<'_, Attached<'_>>;
    query 14 Follow<'_>;
    query 15 LaterSteps;
    query 16 Overview;
    query 17 Salt<'_>;
    query 18 As<'_, Authorize<'_>>;
    query 19 As<'_, Names<'_>>;
    query 20 As<'_, Permissions<'_>>;
    query 21 Attendance;
    residual
} }
