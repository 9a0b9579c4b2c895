//! Converts the JSON of a request to the encoded operation for the state machine. A parsed `Value` needs many times
//! more memory than the JSON text or the encoded operation. Callers therefore get only the encoded form.

use super::limits::CONTAINERS_MAX;
use super::outcome::{Cause, Failure};
use super::request::Parameters;
use margay_json::{Description, Kind, Mistake, Operation};
use serde_json::{Map, Value};

/// A request that arrived as a WebSocket message.
pub(super) struct SocketRequest {
    pub(super) kind: Kind,
    /// The name of the operation.
    pub(super) name: String,
    /// The encoded input.
    pub(super) bytes: Vec<u8>,
    pub(super) routing: Routing,
    pub(super) parameters: Parameters,
}

/// What an input says about the Raft group that should receive it.
pub(super) enum Routing {
    /// The group that owns this *routing key*, which is a field of the input.
    Key(Vec<u8>),
    /// Each group has a part of the answer.
    AllGroups,
    Unknown,
}

impl Routing {
    fn of(description: &Description, operation: &Operation, input: &Value) -> Self {
        match description.routing_key(operation, input) {
            Some(key) => Self::Key(key),
            None if description.spans_groups(operation, input) => Self::AllGroups,
            None => Self::Unknown,
        }
    }

    pub(super) fn key(&self) -> Option<&[u8]> {
        match self {
            Self::Key(key) => Some(key),
            Self::AllGroups | Self::Unknown => None,
        }
    }
}

/// Encodes the body of a POST as the input of the operation `name`. Returns the encoded input and its routing.
pub(super) fn encode_body(
    description: &Description,
    kind: Kind,
    name: &str,
    body: &[u8],
) -> Result<(Vec<u8>, Routing), Failure> {
    let operation = description
        .operation(kind, name)
        .map_err(|it| Cause::NotFound.of(it))?;
    let input = parse(body)?;
    Ok((
        description.encode(operation, &input)?,
        Routing::of(description, operation, &input),
    ))
}

/// Parses and encodes a WebSocket message. Returns the message's field `id` as JSON text, and the request. The id is
/// `null` if the message has none, or cannot be parsed as a JSON object. Otherwise it is returned even for an invalid
/// request, so that the error response can name it.
pub(super) fn encode_message(
    description: &Description,
    message: &[u8],
) -> (String, Result<SocketRequest, Failure>) {
    let mut fields = match parse(message) {
        Ok(Value::Object(fields)) => fields,
        Ok(_) => {
            return (
                Value::Null.to_string(),
                Err(Cause::BadInput.because("expected an object")),
            );
        }
        Err(failure) => return (Value::Null.to_string(), Err(failure)),
    };
    let id = fields.remove("id").unwrap_or_default().to_string();
    let request =
        read(fields)
            .map_err(Failure::from)
            .and_then(|(kind, name, input, parameters)| {
                let operation = description
                    .operation(kind, &name)
                    .map_err(|it| Cause::NotFound.of(it))?;
                let bytes = description.encode(operation, &input)?;
                Ok(SocketRequest {
                    kind,
                    name,
                    bytes,
                    routing: Routing::of(description, operation, &input),
                    parameters,
                })
            });
    (id, request)
}

/// Parses JSON, unless it has more than `CONTAINERS_MAX` objects and lists. A text shorter than that limit cannot
/// exceed it, and is not counted.
fn parse(text: &[u8]) -> Result<Value, Failure> {
    if text.len() > CONTAINERS_MAX && count_containers(text) > CONTAINERS_MAX {
        return Err(Cause::TooLarge.because(format!(
            "a request has at most {CONTAINERS_MAX} objects and lists"
        )));
    }
    Ok(margay_json::parse(text)?)
}

/// Counts the objects and lists in JSON text. Stops at a nesting depth of 255, because the parser rejects the text
/// before it gets further.
fn count_containers(text: &[u8]) -> usize {
    let (mut count, mut depth, mut is_in_string, mut is_escaped) = (0, 0_u8, false, false);
    for byte in text {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => is_in_string = !is_in_string,
            b'{' | b'[' if !is_in_string && depth == u8::MAX => break,
            b'{' | b'[' if !is_in_string => (count, depth) = (count + 1, depth + 1),
            b'}' | b']' if !is_in_string => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    count
}

/// Extracts the kind, the operation name, the input and the parameters from the fields of a message. Fails on an
/// unknown field. The field `token` is allowed only for a query.
fn read(mut fields: Map<String, Value>) -> Result<(Kind, String, Value, Parameters), Mistake> {
    let kind = match (fields.get("command"), fields.get("query")) {
        (None, Some(_)) => Kind::Query,
        _ => Kind::Command,
    };
    let known = ["id", kind.word(), "input", "level", "token"];
    let known = &known[..4 + usize::from(kind == Kind::Query)];
    if let Some(name) = fields.keys().find(|it| !known.contains(&it.as_str())) {
        return Err(Mistake::unknown("field", name, known.iter().copied()).in_field(name));
    }
    let mut text = |name| match fields.remove(name) {
        None | Some(Value::Null) => Ok(None),
        Some(Value::String(text)) => Ok(Some(text)),
        Some(_) => Err(Mistake::new("expected a string").in_field(name)),
    };
    let name = text(kind.word())?;
    let name = name.ok_or_else(|| Mistake::new("a message needs `command` or `query`"))?;
    let parameters = Parameters {
        level: text("level")?,
        token: text("token")?,
        ..Parameters::default()
    };
    Ok((
        kind,
        name,
        fields.remove("input").unwrap_or_default(),
        parameters,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn too_many_objects_are_refused_but_brackets_in_strings_do_not_count() {
        let objects = format!("[{}0]", "{},".repeat(CONTAINERS_MAX));
        assert_eq!(
            parse(objects.as_bytes()).map_err(|it| it.cause),
            Err(Cause::TooLarge)
        );
        assert!(parse(format!(r#""\"{objects}""#).as_bytes()).is_ok());
    }
}
