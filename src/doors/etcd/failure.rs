//! The errors of etcd calls, each with a gRPC status code and a message. Clients compare the messages as strings, so an
//! error that also exists in etcd must have exactly etcd's text.
//!
//! etcd's Go client repeats any call, even a write, that fails with `Canceled` or `DeadlineExceeded` before its own
//! deadline. So `GONE` is only for a call that has changed nothing, or whose client has left. If a write may have been
//! applied, the failure is `TIMED_OUT`.

use crate::memory_pool::ReserveError;
use hyper::StatusCode;
use margay_client::{ClientError, Conclusion, Refusal, SubmitError};
use margay_resources::kv::{Denial, Refused};
use std::borrow::Cow;

pub(super) type Result<T> = std::result::Result<T, Failure>;

/// The gRPC status codes that the etcd proxy uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Code {
    Canceled = 1,
    Unknown = 2,
    InvalidArgument = 3,
    DeadlineExceeded = 4,
    NotFound = 5,
    PermissionDenied = 7,
    ResourceExhausted = 8,
    FailedPrecondition = 9,
    OutOfRange = 11,
    Unimplemented = 12,
    Unavailable = 14,
    Unauthenticated = 16,
}

impl Code {
    pub(super) const fn http_status(self) -> StatusCode {
        match self {
            Self::InvalidArgument | Self::FailedPrecondition | Self::OutOfRange => {
                StatusCode::BAD_REQUEST
            }
            Self::Canceled => StatusCode::REQUEST_TIMEOUT,
            Self::Unknown => StatusCode::INTERNAL_SERVER_ERROR,
            Self::NotFound => StatusCode::NOT_FOUND,
            Self::PermissionDenied => StatusCode::FORBIDDEN,
            Self::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
            Self::Unimplemented => StatusCode::NOT_IMPLEMENTED,
            Self::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
            Self::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
            Self::Unauthenticated => StatusCode::UNAUTHORIZED,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Failure {
    pub(super) code: Code,
    pub(super) message: Cow<'static, str>,
    /// Whether the cluster's nodes have run out of space. This distinguishes two causes of `NO_SPACE`: the other is
    /// that the keyspace has reached its own size limit.
    pub(super) are_nodes_full: bool,
}

/// Defines a `Failure` constant for each `NAME: code, text;`. The message is the text with etcd's prefix.
macro_rules! define_failures {
    ($($name:ident: $code:ident, $text:literal;)*) => {
        $(pub(super) const $name: Failure = Failure {
            code: Code::$code,
            message: Cow::Borrowed(concat!("etcdserver: ", $text)),
            are_nodes_full: false,
        };)*
    };
}

define_failures! {
    EMPTY_KEY: InvalidArgument, "key is not provided";
    NO_KEY: InvalidArgument, "key not found";
    VALUE_PROVIDED: InvalidArgument, "value is provided";
    LEASE_PROVIDED: InvalidArgument, "lease is provided";
    INVALID_SORT: InvalidArgument, "invalid sort option";
    TOO_MANY_OPERATIONS: InvalidArgument, "too many operations in txn request";
    DUPLICATE_KEY: InvalidArgument, "duplicate key given in txn request";
    TOO_LARGE: InvalidArgument, "request is too large";
    COMPACTED: OutOfRange, "mvcc: required revision has been compacted";
    FUTURE_REVISION: OutOfRange, "mvcc: required revision is a future revision";
    TTL_TOO_LONG: OutOfRange, "too large lease TTL";
    NO_LEASE: NotFound, "requested lease not found";
    LEASE_EXISTS: FailedPrecondition, "lease already exists";
    NO_AUTHENTICATION: FailedPrecondition, "authentication is not enabled";
    DENIED: PermissionDenied, "permission denied";
    NO_SPACE: ResourceExhausted, "mvcc: database space exceeded";
    TOO_MANY: ResourceExhausted, "too many requests";
    NO_LEADER: Unavailable, "no leader";
    TIMED_OUT: Unavailable, "request timed out";
    REPLACED: Unavailable, "the keyspace was replaced";
    TOO_FAR_AHEAD: Unavailable, "no room for the requests of this stream";
    GONE: Canceled, "request canceled";
    STOPPED: Unavailable, "server stopped";
    EMPTY_USER: InvalidArgument, "user name is empty";
    INVALID_TOKEN: Unauthenticated, "invalid auth token";
    NO_USER: FailedPrecondition, "user name not found";
    USER_EXISTS: FailedPrecondition, "user name already exists";
    NO_ROLE: FailedPrecondition, "role name not found";
    ROLE_EXISTS: FailedPrecondition, "role name already exists";
    EMPTY_ROLE: InvalidArgument, "role name is empty";
    NO_ROOT_USER: FailedPrecondition, "root user does not exist";
    NO_ROOT_ROLE: FailedPrecondition, "root user does not have root role";
    ROLE_NOT_GRANTED: FailedPrecondition, "role is not granted to the user";
    PERMISSION_NOT_GRANTED: FailedPrecondition, "permission is not granted to the role";
    NO_PERMISSION: InvalidArgument, "permission not given";
    INVALID_MANAGEMENT: InvalidArgument, "invalid auth management";
    WRONG_PASSWORD: InvalidArgument, "authentication failed, invalid user ID or password";
    NOT_FINALIZED: FailedPrecondition, "this needs version 3 of the machine kv: run `margay upgrade finalize`";
}

impl Failure {
    pub(super) fn new(code: Code, message: impl Into<Cow<'static, str>>) -> Self {
        Self {
            code,
            message: message.into(),
            are_nodes_full: false,
        }
    }
}

impl From<ReserveError> for Failure {
    fn from(error: ReserveError) -> Self {
        match error {
            ReserveError::TooLarge => TOO_LARGE,
            ReserveError::Exhausted => TOO_MANY,
        }
    }
}

impl From<Refused> for Failure {
    fn from(refused: Refused) -> Self {
        match refused {
            Refused::Compacted(_) => COMPACTED,
            Refused::FutureRevision => FUTURE_REVISION,
            Refused::NoKey => NO_KEY,
            Refused::NoLease => NO_LEASE,
            Refused::LeaseExists => LEASE_EXISTS,
            Refused::TtlTooLong => TTL_TOO_LONG,
            Refused::Full => NO_SPACE,
            Refused::TooLarge => TOO_LARGE,
            Refused::NotStaged => TOO_MANY,
            Refused::Denied(denial) => denial.into(),
            _ => Self::new(Code::FailedPrecondition, refused.to_string()),
        }
    }
}

impl From<Denial> for Failure {
    fn from(denial: Denial) -> Self {
        match denial {
            Denial::Anonymous => EMPTY_USER,
            Denial::InvalidToken => INVALID_TOKEN,
            Denial::NoUser => NO_USER,
            Denial::UserExists => USER_EXISTS,
            Denial::NoRole => NO_ROLE,
            Denial::RoleExists => ROLE_EXISTS,
            Denial::EmptyRole => EMPTY_ROLE,
            Denial::NoRootUser => NO_ROOT_USER,
            Denial::NoRootRole => NO_ROOT_ROLE,
            Denial::RoleNotGranted => ROLE_NOT_GRANTED,
            Denial::PermissionNotGranted => PERMISSION_NOT_GRANTED,
            Denial::Unfit => INVALID_MANAGEMENT,
            Denial::WrongPassword => WRONG_PASSWORD,
            Denial::NoPassword => Self::new(
                Code::Unknown,
                "auth: authentication failed, password was given for no password user",
            ),
            Denial::NotEnabled => NO_AUTHENTICATION,
            Denial::Forbidden | _ => DENIED,
        }
    }
}

impl From<ClientError> for Failure {
    /// Converts an error of the cluster client. If the command may have been applied, the result must be `TIMED_OUT`.
    /// Any other failure would tell the caller that nothing was applied.
    fn from(error: ClientError) -> Self {
        if error.conclusion() == Conclusion::Unknown {
            TIMED_OUT
        } else if error == ClientError::Refused(Refusal::DENIED) {
            DENIED
        } else if let ClientError::Refused(Refusal::NoSpace { .. }) = error {
            Self {
                are_nodes_full: true,
                ..NO_SPACE
            }
        } else if let ClientError::Refused(Refusal::Overloaded { .. }) = error {
            TOO_MANY
        } else if let ClientError::Submit(SubmitError::TooLarge { .. })
        | ClientError::Refused(Refusal::CommandTooLarge { .. }) = error
        {
            TOO_LARGE
        } else {
            NO_LEADER
        }
    }
}
