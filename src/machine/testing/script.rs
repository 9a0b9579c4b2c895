//! Defines a *script*: the steps of one run of `check`, and their text form.
//!
//! A seed reproduces a run only as long as the workload draws the same commands. A script has the encoded commands
//! themselves, so it keeps its meaning when the workload changes. It is also what shrinking edits.

use crate::interface::operations::Operations;
use crate::testing::values::hex;
use crate::testing::workload::Drawn;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::time::Duration;
use margay_types::{OperationId, Random};

/// The units of a time in a script, with their nanoseconds, largest first.
const UNITS: [(&str, u64); 6] = [
    ("d", 86_400_000_000_000),
    ("h", 3_600_000_000_000),
    ("m", 60_000_000_000),
    ("s", 1_000_000_000),
    ("ms", 1_000_000),
    ("ns", 1),
];

/// Names a session within a script. The session's id cannot serve for that, because it is a log index, and so changes
/// when earlier steps are removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Client(pub(super) usize);

/// One step of a script.
pub(super) enum Step<M> {
    Open(Client),
    Close(Client),
    /// The client stays silent for its session's timeout, and the leader then expires the session.
    Expire(Client),
    /// The leader proposes an expiry, which takes effect only if the client has been silent for long enough.
    ProposeExpiry(Client),
    /// The clock advances. Timers that become due fire at the next entry.
    Advance(Duration),
    /// The clock advances, and a tick fires the timers that are due.
    Pass(Duration),
    /// A command of a client, or one without a session. The last field is the generator from which it was drawn.
    Command(Option<Client>, Drawn<M>, Option<Random>),
    /// A command under the sequence number of the command in the previous step.
    Repeat(Drawn<M>),
    /// A query that the running machine and a rebuilt copy must answer alike.
    Query(Option<Client>, Drawn<M>),
    /// One of the two machines is rebuilt from a checkpoint.
    Restart,
    /// The group is raised to the newest version of the machine.
    Upgrade,
    /// A forced recovery begins a new era.
    Recover,
    /// The options change to these encoded ones, if the machine allows it.
    Alter(Vec<u8>),
}

/// The steps of a run, and the version of the machine with which it begins.
pub(super) struct Script<M> {
    pub(super) version: u32,
    pub(super) steps: Vec<Step<M>>,
}

// These are written by hand, because `derive` would require `M: Clone`.
impl<M> Clone for Step<M> {
    fn clone(&self) -> Self {
        match self {
            Self::Open(client) => Self::Open(*client),
            Self::Close(client) => Self::Close(*client),
            Self::Expire(client) => Self::Expire(*client),
            Self::ProposeExpiry(client) => Self::ProposeExpiry(*client),
            Self::Advance(time) => Self::Advance(*time),
            Self::Pass(time) => Self::Pass(*time),
            Self::Command(client, drawn, random) => {
                Self::Command(*client, drawn.clone(), random.clone())
            }
            Self::Repeat(drawn) => Self::Repeat(drawn.clone()),
            Self::Query(client, drawn) => Self::Query(*client, drawn.clone()),
            Self::Restart => Self::Restart,
            Self::Upgrade => Self::Upgrade,
            Self::Recover => Self::Recover,
            Self::Alter(options) => Self::Alter(options.clone()),
        }
    }
}

impl<M> Clone for Script<M> {
    fn clone(&self) -> Self {
        Self {
            version: self.version,
            steps: self.steps.clone(),
        }
    }
}

impl<M: Operations> Step<M> {
    /// Returns the client that the step names, if any.
    pub(super) const fn client_mut(&mut self) -> Option<&mut Client> {
        match self {
            Self::Open(client)
            | Self::Close(client)
            | Self::Expire(client)
            | Self::ProposeExpiry(client) => Some(client),
            Self::Command(client, ..) | Self::Query(client, _) => client.as_mut(),
            Self::Advance(_)
            | Self::Pass(_)
            | Self::Repeat(_)
            | Self::Restart
            | Self::Upgrade
            | Self::Recover
            | Self::Alter(_) => None,
        }
    }

    /// Returns the time that an `Advance` or a `Pass` takes.
    pub(super) const fn time_mut(&mut self) -> Option<&mut Duration> {
        if let Self::Advance(time) | Self::Pass(time) = self {
            Some(time)
        } else {
            None
        }
    }

    /// Returns the step as a line of a script. `name` returns the name of a client.
    pub(super) fn line(&self, name: impl Fn(Client) -> String) -> String {
        let sender = |client: &Option<Client>| client.map_or("-".to_string(), &name);
        let encoded =
            |drawn: &Drawn<M>| format!("{}:{}", drawn.operation.number(), hex(&drawn.bytes));
        match self {
            Self::Open(client) => format!("open {}", name(*client)),
            Self::Close(client) => format!("close {}", name(*client)),
            Self::Expire(client) => format!("expire {}", name(*client)),
            Self::ProposeExpiry(client) => format!("expire-if-silent {}", name(*client)),
            Self::Advance(time) => format!("advance {}", time_text(*time)),
            Self::Pass(time) => format!("pass {}", time_text(*time)),
            Self::Command(client, drawn, _) => {
                format!("command {} {}", sender(client), encoded(drawn))
            }
            Self::Repeat(drawn) => format!("repeat {}", encoded(drawn)),
            Self::Query(client, drawn) => format!("query {} {}", sender(client), encoded(drawn)),
            Self::Restart => "restart".to_string(),
            Self::Upgrade => "upgrade".to_string(),
            Self::Recover => "recover".to_string(),
            Self::Alter(options) => format!("alter :{}", hex(options)),
        }
    }

    /// Parses the words of a line. `names` has the names of the clients that were opened so far.
    fn parse<'a>(words: &[&'a str], names: &mut Vec<&'a str>) -> Result<Self, &'static str> {
        let client = |name: &str| {
            let position = names.iter().rposition(|it| *it == name);
            position
                .map(Client)
                .ok_or("no earlier line opens this session")
        };
        let sender = |name: &str| (name != "-").then(|| client(name)).transpose();
        Ok(match words {
            ["open", name] => {
                names.push(name);
                Self::Open(Client(names.len() - 1))
            }
            ["close", name] => Self::Close(client(name)?),
            ["expire", name] => Self::Expire(client(name)?),
            ["expire-if-silent", name] => Self::ProposeExpiry(client(name)?),
            ["advance", time] => Self::Advance(parse_time(time)?),
            ["pass", time] => Self::Pass(parse_time(time)?),
            ["command", name, encoded] => {
                Self::Command(sender(name)?, parse_operation(encoded)?, None)
            }
            ["repeat", encoded] => Self::Repeat(parse_operation(encoded)?),
            ["query", name, encoded] => Self::Query(sender(name)?, parse_operation(encoded)?),
            ["restart"] => Self::Restart,
            ["upgrade"] => Self::Upgrade,
            ["recover"] => Self::Recover,
            ["alter", encoded] => Self::Alter(parse_hex(encoded.trim_start_matches(':'))?),
            _ => return Err("this is not a step; `testing::replay` lists them"),
        })
    }
}

impl<M: Operations> Script<M> {
    /// Parses the text of a script. The error names the line.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let (mut script, mut names) = (
            Self {
                version: M::VERSION,
                steps: Vec::new(),
            },
            Vec::new(),
        );
        for (line, number) in text.lines().zip(1..) {
            let code = line.split_once("//").map_or(line, |(code, _)| code).trim();
            let describe = |reason| format!("line {number} of the script, `{code}`: {reason}");
            match Vec::from_iter(code.split_whitespace())[..] {
                [] => {}
                ["version", version] if script.steps.is_empty() => {
                    let version = version
                        .parse()
                        .ok()
                        .filter(|it| (M::VERSION_OLDEST..=M::VERSION).contains(it));
                    script.version = version
                        .ok_or_else(|| describe("the machine does not have this version"))?;
                }
                ref words => script
                    .steps
                    .push(Step::parse(words, &mut names).map_err(describe)?),
            }
        }
        Ok(script)
    }
}

/// Formats a time in the largest unit of which it is a whole multiple.
fn time_text(time: Duration) -> String {
    let nanoseconds = time.as_nanos();
    let unit = UNITS
        .iter()
        .find(|(_, size)| nanoseconds.is_multiple_of((*size).into()));
    match unit.filter(|_| nanoseconds > 0) {
        Some((name, size)) => format!("{}{name}", nanoseconds / u128::from(*size)),
        None => "0s".to_string(),
    }
}

fn parse_time(text: &str) -> Result<Duration, &'static str> {
    let in_unit = |(name, size): &(&str, u64)| {
        text.strip_suffix(name)?
            .parse::<u64>()
            .ok()?
            .checked_mul(*size)
    };
    let nanoseconds = UNITS.iter().find_map(in_unit);
    nanoseconds
        .map(Duration::from_nanos)
        .ok_or("a time is a whole number with d, h, m, s, ms or ns")
}

fn parse_operation<M: Operations>(text: &str) -> Result<Drawn<M>, &'static str> {
    let parts = text
        .split_once(':')
        .and_then(|(id, digits)| Some((id.parse().ok()?, digits)));
    let (id, digits) = parts.ok_or("an operation is its id, a colon, and its bytes")?;
    Ok(Drawn::encoded(OperationId::new(id), parse_hex(digits)?))
}

fn parse_hex(digits: &str) -> Result<Vec<u8>, &'static str> {
    let byte = |start| u8::from_str_radix(digits.get(start..start + 2)?, 16).ok();
    let bytes: Option<Vec<u8>> = (0..digits.len()).step_by(2).map(byte).collect();
    bytes.ok_or("each byte is two hexadecimal digits")
}
