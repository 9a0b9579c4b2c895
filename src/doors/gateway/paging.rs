//! Completes the outputs of two built-in state machines. `queue` omits large items from its output, and `kv` returns
//! only the beginning of a long value. This file fetches the rest with further queries, so that callers that use JSON
//! need not do so.

use margay_client::Reply;
use margay_json::{Description, Kind, Operation};
use margay_machine::{Decode, Encode};
use margay_resources::kv::{self, As, Caller, ChangePage, Changes, Page, Pair, Range, Value};
use margay_resources::queue::{self, Content, Read, Receipt, Taken};
use margay_types::OperationId;

type TakeOutput = Result<Taken, queue::Refused>;
type KvOutput<T> = Result<T, kv::Refused>;

/// The state that is needed to complete the output of one call to a built-in state machine. Such an output may omit
/// large queue items or truncate long values. `complete` fetches the missing bytes.
#[derive(Debug)]
pub struct Paging {
    operation_kind: PagedOperation,
    /// The id of the query that fetches the missing bytes.
    rest_query: OperationId,
    input: Vec<u8>,
}

/// The operations whose output may be incomplete. `Take` belongs to `queue`, and the others to `kv`. Those that end in
/// `As` also name a caller, whose rights `kv` checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PagedOperation {
    Take,
    Range,
    RangeAs,
    Changes,
    ChangesAs,
}

impl Paging {
    /// Prepares to complete the output of a call of `operation` with this encoded input. Returns `None` if the
    /// operation is not one whose output this type completes.
    #[must_use]
    pub fn of(description: &Description, operation: &Operation, input: &[u8]) -> Option<Self> {
        let (operation_kind, rest_query) = match (description.name()?, operation.name()) {
            ("queue", "Take") => (PagedOperation::Take, "Read"),
            ("kv", "Range") => (PagedOperation::Range, "Value"),
            ("kv", "RangeAs") => (PagedOperation::RangeAs, "ValueAs"),
            ("kv", "Changes") => (PagedOperation::Changes, "Value"),
            ("kv", "ChangesAs") => (PagedOperation::ChangesAs, "ValueAs"),
            _ => return None,
        };
        let rest_query = description.operation(Kind::Query, rest_query).ok()?.id();
        Some(Self {
            operation_kind,
            rest_query,
            input: input.to_vec(),
        })
    }

    /// Returns whether `output` comes from a queue's `Take` and omits items. Fetching those can need about 1 MiB of
    /// memory.
    pub(super) fn lacks_items(&self, output: &[u8]) -> bool {
        let lacks = |taken: Taken| taken.items.iter().any(|it| it.is_left_out);
        self.operation_kind == PagedOperation::Take
            && TakeOutput::decode(output).is_ok_and(|it| it.is_ok_and(lacks))
    }

    /// Fetches the bytes that `output` lacks, and returns the complete encoded output.
    ///
    /// * `ask` must send a linearizable query to the Raft group that produced the output.
    /// * `reserve` is called with the size of each item or value that is added. It can enforce a memory limit by
    ///   returning an error.
    /// * `make_error` turns a message into an error. It is called if the missing bytes cannot be obtained, for example
    ///   because an item's lease has ended.
    ///
    /// # Errors
    /// Returns the errors of `ask`, `reserve` and `make_error`.
    pub async fn complete<E, F: Future<Output = Result<Reply, E>>>(
        &self,
        output: Vec<u8>,
        ask: impl Fn(OperationId, Vec<u8>) -> F,
        mut reserve: impl FnMut(usize) -> Result<(), E>,
        make_error: fn(&str) -> E,
    ) -> Result<Vec<u8>, E> {
        let ask = |query| ask(self.rest_query, query);
        if self.operation_kind == PagedOperation::Take {
            let Ok(Ok(mut taken)) = TakeOutput::decode(&output) else {
                return Ok(output);
            };
            for item in taken.items.iter_mut().filter(|it| it.is_left_out) {
                let reply = ask(encoded(&Read::new(Receipt::new(taken.fence, item.id)))).await?;
                let content = Option::<Content<'_>>::decode(&reply.bytes).ok().flatten();
                let content = content.ok_or_else(|| {
                    make_error("the lease has ended before a large item was fetched")
                })?;
                reserve(content.bytes.len())?;
                (item.bytes, item.is_left_out) = (content.bytes.to_vec(), false);
            }
            return Ok(encoded(&TakeOutput::Ok(taken)));
        }
        let mut values = Vec::new();
        let Some((mut page, caller, bytes_max)) = self.decode_page(&output) else {
            return Ok(output);
        };
        let mut pairs = page.pairs_mut();
        pairs.retain(|it| (it.value.len() as u64 + 1..=bytes_max).contains(&it.value_bytes));
        for pair in &pairs {
            reserve(usize::try_from(pair.value_bytes).unwrap_or(usize::MAX))?;
            values.push(fetch_full_value(pair, caller, &ask, make_error).await?);
        }
        pairs
            .into_iter()
            .zip(&values)
            .for_each(|(pair, value)| pair.value = value);
        Ok(match page {
            AnyPage::Keys(page) => encoded(&KvOutput::Ok(page)),
            AnyPage::Changes(page) => encoded(&KvOutput::Ok(page)),
        })
    }

    /// Decodes the output of a `kv` query. Returns the page, the caller that the query named, and a length above which
    /// values are left truncated. A `Changes` query can set that length in order to get only the beginning of longer
    /// values.
    fn decode_page<'a>(
        &'a self,
        output: &'a [u8],
    ) -> Option<(AnyPage<'a>, Option<Caller<'a>>, u64)> {
        let (caller, changes) = match self.operation_kind {
            PagedOperation::Take | PagedOperation::Range => (None, None),
            PagedOperation::RangeAs => (Some(As::<Range<'_>>::decode(&self.input).ok()?.0), None),
            PagedOperation::Changes => (None, Some(Changes::decode(&self.input).ok()?)),
            PagedOperation::ChangesAs => As::decode(&self.input)
                .ok()
                .map(|As(caller, it)| (Some(caller), Some(it)))?,
        };
        Some(match changes {
            Some(changes_query) => (
                AnyPage::Changes(KvOutput::decode(output).ok()?.ok()?),
                caller,
                changes_query.value_bytes_max.into(),
            ),
            None => (
                AnyPage::Keys(KvOutput::decode(output).ok()?.ok()?),
                caller,
                u64::MAX,
            ),
        })
    }
}

enum AnyPage<'a> {
    Keys(Page<'a>),
    Changes(ChangePage<'a>),
}

impl<'a> AnyPage<'a> {
    fn pairs_mut(&mut self) -> Vec<&mut Pair<'a>> {
        match self {
            Self::Keys(page) => page.pairs.iter_mut().collect(),
            Self::Changes(page) => page
                .changes
                .iter_mut()
                .flat_map(|it| it.previous.iter_mut().chain([&mut it.pair]))
                .collect(),
        }
    }
}

/// Fetches the rest of a truncated value piece by piece, and returns the complete value.
async fn fetch_full_value<E, F: Future<Output = Result<Reply, E>>>(
    pair: &Pair<'_>,
    caller: Option<Caller<'_>>,
    ask: impl Fn(Vec<u8>) -> F,
    make_error: fn(&str) -> E,
) -> Result<Vec<u8>, E> {
    let mut value = pair.value.to_vec();
    while (value.len() as u64) < pair.value_bytes {
        let rest_query = Value::of(pair, value.len() as u64);
        let reply =
            ask(caller.map_or_else(|| encoded(&rest_query), |it| encoded(&As(it, rest_query))))
                .await?;
        match KvOutput::<&[u8]>::decode(&reply.bytes) {
            Ok(Ok(piece @ [_, ..])) => value.extend_from_slice(piece),
            Ok(Err(why)) => {
                return Err(make_error(&format!(
                    "the rest of a long value is refused: {why}"
                )));
            }
            Ok(Ok([])) | Err(_) => return Err(make_error("the rest of a long value is missing")),
        }
    }
    Ok(value)
}

fn encoded(value: &impl Encode) -> Vec<u8> {
    let mut bytes = Vec::new();
    value.encode(&mut bytes);
    bytes
}
