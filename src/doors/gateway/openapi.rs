//! Builds `/openapi.json`, which describes each operation of each keyspace that the gateway can currently serve.

use super::idempotency;
use super::keyspaces::{Keyspaces, ServedKeyspace};
use super::limits::KEY_BYTES_MAX;
use super::outcome::{Cause, status_of};
use super::request::{COMMAND_LEVELS, QUERY_LEVELS};
use futures_util::future::join_all;
use margay_json::{Kind, Operation};
use serde_json::{Map, Value, json};

/// The number of keyspaces that are looked up concurrently.
const LOOKUPS_AT_ONCE: usize = 64;

/// The note about a command that acquires something, such as a lock, until its session ends. It is a sentence without
/// its subject, which is the command.
pub(super) const HOLDS_NOTE: &str = "holds something until its session ends, so it is refused as a \
    POST: send it through the WebSocket /v1/KEYSPACE/session";

const SESSION_NOTE: &str = "A WebSocket that is one session. Send {id, command or query, input, level, token}. The \
                       messages that come back are in `x-messages`.";

/// Builds the document for the keyspaces that are named in `all`. A keyspace is omitted if it does not exist, if its
/// state machine has no description, or if the gateway may not access it. After any other failure, it is listed in
/// `x-unavailable-keyspaces`.
pub(super) async fn document(keyspaces: &Keyspaces, all: &[String]) -> Value {
    let (mut paths, mut schemas) = (Map::new(), Map::new());
    let mut unavailable = Vec::new();
    for chunk in all.chunks(LOOKUPS_AT_ONCE) {
        let all = join_all(chunk.iter().map(|it| keyspaces.find(it))).await;
        for (keyspace, served) in chunk.iter().zip(all) {
            let served = match served {
                Err(it) if matches!(it.cause, Cause::NotFound | Cause::Forbidden) => continue,
                Err(_) => {
                    unavailable.push(keyspace);
                    continue;
                }
                Ok(served) => served,
            };
            // Yield between keyspaces, because this thread also sends the keep-alives of the gateway's sessions in the
            // cluster.
            tokio::task::yield_now().await;
            paths.extend(paths_of(keyspace, &served));
            for (name, schema) in served.description.definitions() {
                let (name, mut schema) = (
                    format!("{}.{name}", served.machine),
                    relink_schema(schema, &served),
                );
                extract_variants(&name, &mut schema, &mut schemas);
                schemas.insert(name, schema);
            }
        }
    }
    let connected = json!({"type": "object", "properties": {"status": {"const": "connected"}}});
    let mut health =
        failure_responses(|cause| matches!(cause, Cause::Forbidden | Cause::Unavailable));
    health["200"] = response("The gateway is connected to a node.", &connected);
    paths.insert(
        "/health".to_owned(),
        json!({"get": {"operationId": "health", "responses": health}}),
    );
    let responses = Cause::ALL.map(|it| {
        (
            it.details().1,
            response(it.details().2, &failure_schema(it)),
        )
    });
    json!({
        "openapi": "3.1.0",
        "info": {"title": "Margay gateway", "version": "1"},
        "paths": paths,
        "x-unavailable-keyspaces": unavailable,
        "components": {"schemas": schemas, "responses": Value::from_iter(responses)},
    })
}

/// Returns the OpenAPI paths of a keyspace: one for each command and query, and one for the WebSocket.
fn paths_of(keyspace: &str, served: &ServedKeyspace) -> Vec<(String, Value)> {
    let operations = served.description.operations().iter();
    let calls = operations.map(|operation| {
        let segment = match operation.kind() == Kind::Command {
            true => "commands",
            false => "queries",
        };
        let path = format!("/v1/{keyspace}/{segment}/{}", operation.name());
        (path, json!({"post": call(keyspace, served, operation)}))
    });
    let session = (
        format!("/v1/{keyspace}/session"),
        json!({"get": socket_spec(keyspace, served)}),
    );
    calls.chain([session]).collect()
}

/// Describes the POST that calls one command or query.
fn call(keyspace: &str, served: &ServedKeyspace, operation: &Operation) -> Value {
    let (kind, input) = (
        operation.kind(),
        served.description.resolve(operation.input()),
    );
    let is_command = kind == Kind::Command;
    let levels = match is_command {
        true => COMMAND_LEVELS.map(|it| it.0).to_vec(),
        false => QUERY_LEVELS.map(|it| it.0).to_vec(),
    };
    let level = json!({"type": "string", "enum": levels, "default": levels[0]});
    let mut parameters = routing_parameters(served);
    parameters.push(json!({"name": "level", "in": "query", "schema": level}));
    if !is_command {
        let about = "The token of an earlier answer, which this answer must reflect.";
        let schema = json!({"type": "string"});
        parameters
            .push(json!({"name": "token", "in": "query", "description": about, "schema": schema}));
    }
    let takes_key = is_command && !operation.holds_for_session();
    parameters.extend(takes_key.then(idempotency_header));
    let mut responses = failure_responses(|it| match it == Cause::KeyReused {
        true => takes_key,
        false => is_command || it.status() == "refused",
    });
    let success = json!({
        "type": "object",
        "required": ["status", "output"],
        "properties": {
            "status": {"const": status_of(kind)},
            "output": relink_schema(operation.output(), served),
            "token": {"type": "string"},
            "repeated": {"const": true},
            "warning": {"type": "string", "description": "The input went to another group than its key has."},
            "received": {"type": "boolean", "description": "Whether all sessions have its events."},
        },
    });
    responses["200"] = response("The output of the machine.", &success);
    let schema = match input["type"] == "null" {
        true => json!({"type": ["object", "null"], "additionalProperties": false}),
        false => relink_schema(operation.input(), served),
    };
    let is_required = served.description.encode(operation, &Value::Null).is_err();
    let about = served.description.about(operation.input());
    let mut call = json!({
        "operationId": format!("{keyspace}.{}.{}", kind.word(), operation.name()),
        "tags": [keyspace],
        "description": about,
        "parameters": parameters,
        "requestBody": {"required": is_required, "content": {"application/json": {"schema": schema}}},
        "responses": responses,
    });
    if operation.holds_for_session() {
        call["description"] = format!("{about}\n\nThis command {HOLDS_NOTE}.").into();
        call["x-holds-for-session"] = true.into();
    }
    call
}

/// Describes the WebSocket of a keyspace.
fn socket_spec(keyspace: &str, served: &ServedKeyspace) -> Value {
    let mut responses = failure_responses(|it| it.status() == "refused" && it != Cause::KeyReused);
    responses["101"] = json!({"description": "The session is open."});
    let message = |kind: &str, mut fields: Value| {
        fields["type"] = json!({"const": kind});
        json!({"type": "object", "properties": fields, "required": ["type"]})
    };
    let reason = || json!({"reason": {"type": "string"}});
    let answer = json!({
        "id": true, "status": true, "output": true, "error": true, "token": true, "warning": true,
    });
    json!({
        "operationId": format!("{keyspace}.session"),
        "tags": [keyspace],
        "description": SESSION_NOTE,
        "parameters": routing_parameters(served),
        "responses": responses,
        "x-messages": {"oneOf": [
            message("opened", json!({"session": {"type": "integer"}})),
            message("answer", answer),
            message("event", json!({"event": relink_schema(served.description.event(), served)})),
            message("lost", reason()),
            message("suspended", json!({})),
            message("resumed", json!({})),
            message("ended", reason()),
        ]},
    })
}

/// Describes the header parameter `Idempotency-Key`.
fn idempotency_header() -> Value {
    let about = "Repetitions with this key and the same body are applied once, and get the first output. A key is \
                 remembered for the gateway's --idempotency-time after its last use, ten minutes by default.";
    let schema = json!({"type": "string", "minLength": 1, "maxLength": KEY_BYTES_MAX});
    json!({"name": idempotency::HEADER, "in": "header", "description": about, "schema": schema})
}

/// Describes the URL parameters that select a Raft group. Returns none unless the keyspace is spread over several
/// groups.
fn routing_parameters(served: &ServedKeyspace) -> Vec<Value> {
    fn parameter(name: &str, about: &str, schema: Value) -> Value {
        json!({"name": name, "in": "query", "description": about, "schema": schema})
    }
    let groups = json!({"type": "string", "enum": served.groups()});
    let key = parameter(
        "key",
        "Chooses the group that has this key. It or `group` is needed, unless the input has an `x-routing-key`.",
        json!({"type": "string"}),
    );
    match served.is_spread {
        true => vec![
            key,
            parameter("group", "Chooses a group by its number.", groups),
        ],
        false => Vec::new(),
    }
}

/// If `schema` describes an enum, moves the payload of each variant into `schemas` as `NAME.VARIANT`, and leaves a
/// reference to it. Only payloads that are lists or objects with fields are moved. Client generators fail on unnamed
/// variants.
fn extract_variants(name: &str, schema: &mut Value, schemas: &mut Map<String, Value>) {
    let variants = schema.get_mut("oneOf").and_then(Value::as_array_mut);
    let fields = variants
        .into_iter()
        .flatten()
        .filter_map(|it| it.get_mut("properties")?.as_object_mut());
    let is_compound = |data: &Value| data.get("properties").or(data.get("items")).is_some();
    for (variant, data) in fields.flatten().filter(|(_, data)| is_compound(data)) {
        let name = format!("{name}.{variant}");
        let reference = json!({"$ref": format!("#/components/schemas/{name}")});
        schemas.insert(name, std::mem::replace(data, reference));
    }
}

/// Returns the OpenAPI responses, keyed by HTTP status, for the causes of failure that pass `is_possible`. These can
/// include 202 (applied, but the output is lost) and 504 (outcome unknown).
fn failure_responses(is_possible: impl Fn(Cause) -> bool) -> Value {
    let possible = Cause::ALL.into_iter().filter(|it| is_possible(*it));
    let reference = |(number, code, _): (u16, &str, &str)| {
        let path = format!("#/components/responses/{code}");
        (number.to_string(), json!({"$ref": path}))
    };
    possible.map(Cause::details).map(reference).collect()
}

fn response(description: &str, schema: &Value) -> Value {
    json!({"description": description, "content": {"application/json": {"schema": schema}}})
}

/// Returns the schema of the response body for a failure with this cause.
fn failure_schema(cause: Cause) -> Value {
    let error = json!({
        "type": "object",
        "required": ["code", "message"],
        "properties": {
            "code": {"const": cause.details().1},
            "message": {"type": "string"},
            "field": {"type": "string"},
        },
    });
    json!({
        "type": "object",
        "required": ["status", "error"],
        "properties": {"status": {"const": cause.status()}, "error": error},
    })
}

/// Returns a copy of `schema` for use in the OpenAPI document. A reference to `#/$defs/NAME` becomes one to
/// `#/components/schemas/MACHINE.NAME`, and tuples become lists.
fn relink_schema(schema: &Value, served: &ServedKeyspace) -> Value {
    let relink_field = |(key, value): (&String, &Value)| {
        let name = value.as_str().and_then(|it| it.strip_prefix("#/$defs/"));
        let value = match name.filter(|_| key == "$ref") {
            Some(name) => format!("#/components/schemas/{}.{name}", served.machine).into(),
            None => relink_schema(value, served),
        };
        (key.clone(), value)
    };
    match schema {
        Value::Object(fields) => tuple_as_list(fields.iter().map(relink_field).collect()),
        Value::Array(items) => items.iter().map(|it| relink_schema(it, served)).collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => schema.clone(),
    }
}

/// If `schema` describes a tuple, rewrites it as a list whose items may have any of the tuple's types. OpenAPI tools
/// fail on `prefixItems`, the keyword for tuples.
fn tuple_as_list(mut schema: Map<String, Value>) -> Value {
    if let Some(Value::Array(types)) = schema.get("prefixItems").cloned() {
        let items = match &types[..] {
            [first, others @ ..] if others.iter().all(|it| it == first) => first.clone(),
            _ => json!({"anyOf": types}),
        };
        schema.remove("prefixItems");
        schema.insert("items".to_owned(), items);
        schema.insert("x-prefixItems".to_owned(), types.into());
    }
    schema.into()
}
