//! The parameters of a gateway request, such as its consistency level. They come from the URL and the headers of an
//! HTTP request, or from the fields of a WebSocket message. The input of the command or query is not a parameter.

use super::idempotency::KeyHashes;
use super::outcome::Failure;
use margay_client::encoded::{AnyMachine, Until};
use margay_client::{Client, QueryLevel, Reply, Session, Token};
use margay_json::Mistake;
use margay_types::OperationId;
use percent_encoding::percent_decode_str;

/// The consistency levels of commands, by name. The first is the default. Both wait until the command is applied.
/// `linearizable` also waits until the events that the command published have reached the clients' sessions.
pub(super) const COMMAND_LEVELS: [(&str, Until); 2] = [
    ("sequential", Until::Applied),
    ("linearizable", Until::Received),
];

/// The consistency levels of queries, by name. The first is the default.
pub(super) const QUERY_LEVELS: [(&str, QueryLevel); 4] = [
    ("linearizable", QueryLevel::Linearizable),
    ("bounded", QueryLevel::BoundedLinearizable),
    ("sequential", QueryLevel::Sequential),
    ("causal", QueryLevel::Causal),
];

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Parameters {
    /// A routing key, which selects one of the keyspace's Raft groups.
    pub(super) key: Option<Vec<u8>>,
    /// The id of a Raft group, as an alternative to `key`.
    pub(super) group: Option<String>,
    /// The name of the consistency level.
    pub(super) level: Option<String>,
    /// The consistency token from an earlier answer, which identifies the state that this earlier answer saw.
    pub(super) token: Option<String>,
    /// The hashes of the header `Idempotency-Key` and of the request. Only a command that is sent by POST can have
    /// them.
    pub(super) idempotency: Option<KeyHashes>,
}

impl Parameters {
    /// Parses the query string of a URL. Fails if a parameter is repeated, or is not among the `known` ones.
    pub(super) fn from_query_string(query: Option<&str>, known: &[&str]) -> Result<Self, Mistake> {
        let mut parameters = Self::default();
        let pairs = query.unwrap_or_default().split('&');
        for pair in pairs.filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let value: Vec<u8> = percent_decode_str(&value.replace('+', " ")).collect();
            let text = String::from_utf8_lossy(&value).into_owned();
            let is_repeated = match name {
                _ if !known.contains(&name) => {
                    let known = known.iter().copied();
                    return Err(Mistake::unknown("parameter", name, known).in_field(name));
                }
                "key" => parameters.key.replace(value).is_some(),
                "group" => parameters.group.replace(text).is_some(),
                "level" => parameters.level.replace(text).is_some(),
                _ => parameters.token.replace(text).is_some(),
            };
            if is_repeated {
                return Err(Mistake::new("it is given twice").in_field(name));
            }
        }
        Ok(parameters)
    }

    /// Looks up the request's consistency level in `levels`. Returns the first entry if the request names no level.
    pub(super) fn level<T: Copy>(&self, levels: &[(&str, T)]) -> Result<T, Mistake> {
        let name = self.level.as_deref().unwrap_or(levels[0].0);
        let level = levels.iter().find(|it| it.0 == name).map(|it| it.1);
        let names = levels.iter().map(|it| it.0);
        level.ok_or_else(|| Mistake::unknown("level", name, names).in_field("level"))
    }

    /// Runs a query at the requested consistency level. If the request has the token of an earlier answer, the query
    /// sees at least the state of that answer, unless an operator has since forced the Raft group to continue without
    /// its quorum.
    pub(super) async fn query(
        &self,
        client: &Client,
        session: &Session<AnyMachine>,
        operation: OperationId,
        bytes: Vec<u8>,
    ) -> Result<Reply, Failure> {
        let level = self.level(&QUERY_LEVELS)?;
        if let Some(token) = &self.token {
            let token = token.parse::<Token>();
            let token = token.map_err(|error| Mistake::new(error).in_field("token"))?;
            Box::pin(client.at_least(&token)).await?;
        }
        Ok(session.read_encoded(operation, bytes, level).await?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_may_be_any_bytes_and_bad_parameters_are_rejected() {
        let read = |query| Parameters::from_query_string(Some(query), &["key", "level"]);
        assert_eq!(read("key=a+%FF%2B").unwrap().key.unwrap(), b"a \xff+");
        for (query, message) in [
            ("levle=x", "levle: no such parameter; did you mean `level`?"),
            ("token=x", "token: no such parameter; there are: key, level"),
            ("key=a&key=b", "key: it is given twice"),
        ] {
            assert_eq!(read(query).unwrap_err().to_string(), message);
        }
    }
}
