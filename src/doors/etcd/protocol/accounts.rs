//! The messages of etcd's `Auth` service. The `Stored*` messages are the records of users, roles and leases in etcd's
//! snapshot files.
//!
//! A field is declared as `tag name: Type = (protobuf encoding)`. `as "..."` gives its name in JSON, and `[...]` lists
//! the values of an enum.

use super::json::{Json, SeenFields, is_name_of};
use super::messages::{ResponseHeader, messages};
use super::oneof::Fields;
use bytes::Bytes;
use serde_json::{Map, Value};

messages! {
    Name {
        1 name: String = (string);
    }
    RoleName {
        1 role: String = (string);
    }
    PasswordRequest {
        1 name: String = (string);
        2 password: String = (string);
        3 hashed_password as "hashedPassword": String = (string);
    }
    AuthenticateResponse {
        1 header: Option<ResponseHeader> = (message, optional);
        2 token: String = (string);
    }
    AuthStatusResponse {
        1 header: Option<ResponseHeader> = (message, optional);
        2 enabled: bool = (bool);
        3 auth_revision as "authRevision": u64 = (uint64);
    }
    UserOptions {
        1 no_password: bool = (bool);
    }
    UserAddRequest {
        1 name: String = (string);
        2 password: String = (string);
        3 options: Option<UserOptions> = (message, optional);
    }
    GrantRoleRequest {
        1 user: String = (string);
        2 role: String = (string);
    }
    RevokeRoleRequest {
        1 name: String = (string);
        2 role: String = (string);
    }
    Permission {
        1 kind as "permType": i32 = (int32) [READ, WRITE, READWRITE];
        2 key: Bytes = (bytes = "bytes");
        3 range_end: Bytes = (bytes = "bytes");
    }
    GrantPermissionRequest {
        1 name: String = (string);
        2 perm: Option<Permission> = (message, optional);
    }
    RevokePermissionRequest {
        1 role: String = (string);
        2 key: Bytes = (bytes = "bytes");
        3 range_end: Bytes = (bytes = "bytes");
    }
    UsersResponse {
        1 header: Option<ResponseHeader> = (message, optional);
        2 users: Vec<String> = (string, repeated);
    }
    RolesResponse {
        1 header: Option<ResponseHeader> = (message, optional);
        2 roles: Vec<String> = (string, repeated);
    }
    PermissionsResponse {
        1 header: Option<ResponseHeader> = (message, optional);
        2 perm: Vec<Permission> = (message, repeated);
    }
    StoredUser {
        1 name: String = (string);
        2 password: Bytes = (bytes = "bytes");
        3 roles: Vec<String> = (string, repeated);
        4 options: Option<UserOptions> = (message, optional);
    }
    StoredRole {
        1 name: String = (string);
        2 permissions: Vec<Permission> = (message, repeated);
    }
    StoredLease {
        1 id: i64 = (int64);
        2 ttl: i64 = (int64);
        3 remaining_ttl: i64 = (int64);
    }
}
