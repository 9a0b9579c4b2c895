//! `margay config get|set|unset`: reads and changes the cluster-wide settings. They are stored in group 0, the Raft
//! group for the cluster's metadata.
//!
//! A setting is either a duration or a choice among keywords. Both are stored as a `u64`: the milliseconds, or the
//! index of the keyword.
//!
//! `set` takes the arguments of `unset` and a value, so `Set` embeds `Unset` as its field `named`.

use crate::cluster::changes;
use crate::terminal::{Console, Globals, argument_value, table, time};
use clap::Args;
use margay_engine::codes::Failure;
use margay_wire::admin::{ClusterSetting, SettingsRequest};
use serde::Serialize;

const NEVER: &str = "never";

/// Show the settings of the cluster
#[derive(Args, Debug)]
pub(super) struct Get {
    /// Show only this one
    #[arg(value_name = "KEY", value_parser = setting)]
    setting: Option<ClusterSetting>,
}

/// Change a setting of the cluster, for all nodes at once
#[derive(Args, Debug)]
pub(super) struct Set {
    #[command(flatten)]
    named: Unset,

    /// A time such as 30m, or `never`; for `leases`: auto, on or off
    #[arg(value_name = "VALUE", value_parser = value)]
    value: Value,
}

/// A parsed value, which has not been checked against a particular setting yet.
#[derive(Clone, Debug)]
enum Value {
    TimeMs(u64),
    Keyword(String),
}

/// Give a setting of the cluster its default
#[derive(Args, Debug)]
pub(super) struct Unset {
    /// Name of the setting, from `margay config get`
    #[arg(value_name = "KEY", value_parser = setting)]
    setting: ClusterSetting,

    /// Only show what would be done
    #[arg(long)]
    dry_run: bool,
}

/// Parses the argument `KEY`.
fn setting(name: &str) -> Result<ClusterSetting, String> {
    ClusterSetting::named(name).ok_or_else(|| {
        let names: Vec<&str> = ClusterSetting::ALL.iter().map(|it| it.name).collect();
        format!(
            "the settings of the cluster are: {}; for those of a node, see `margay config reference`",
            names.join(" ")
        )
    })
}

/// Parses the argument `VALUE`: a duration, `never`, or a keyword of any setting.
fn value(text: &str) -> Result<Value, String> {
    if text == NEVER {
        return Ok(Value::TimeMs(ClusterSetting::NEVER));
    }
    if ClusterSetting::ALL
        .iter()
        .any(|it| it.words.contains(&text))
    {
        return Ok(Value::Keyword(text.to_owned()));
    }
    let with_hint = |reason| format!("{reason}; or `{NEVER}`; for `leases`: auto, on or off");
    let time_ms = u64::try_from(argument_value::time(text).map_err(with_hint)?.as_millis());
    Ok(Value::TimeMs(time_ms.unwrap_or(ClusterSetting::NEVER)))
}

/// The JSON output of `config get`, `set` and `unset`.
#[derive(Serialize)]
struct Report {
    /// Whether this was a dry run, so that the values were not really set.
    dry_run: bool,
    settings: Vec<Row>,
}

/// One cluster setting with its value.
#[derive(Serialize)]
struct Row {
    key: &'static str,
    value: String,
    /// The value in milliseconds; null for `never` and for a value that is not a duration.
    value_ms: Option<u64>,
    is_default: bool,
    meaning: &'static str,
}

impl Row {
    /// Describes a setting. `explicit` is its explicitly set value, or `None` if it has its default.
    fn new(setting: ClusterSetting, explicit: Option<u64>) -> Self {
        let value = explicit.unwrap_or(setting.default_ms);
        let keyword = setting.word(value);
        let value_ms = Some(value).filter(|it| *it != ClusterSetting::NEVER && keyword.is_none());
        Self {
            key: setting.name,
            value: value_ms.map_or_else(|| keyword.unwrap_or(NEVER).to_owned(), time),
            value_ms,
            is_default: explicit.is_none(),
            meaning: setting.meaning,
        }
    }
}

/// Returns the name and value of each setting that is explicitly set in the cluster.
///
/// If `put` is `Some((name, value))`, first changes that setting. If `value` is `None`, the setting returns to its
/// default.
fn request_settings(
    globals: &Globals,
    put: Option<(String, Option<u64>)>,
) -> Result<Vec<(String, u64)>, Failure> {
    let mut request = SettingsRequest::default();
    request.put = put;
    changes::ask(globals, &request)?.map_err(|refusal| changes::change_failure(&refusal, None))
}

fn print(console: &Console, settings: Vec<Row>, dry_run: bool) {
    let report = Report { dry_run, settings };
    console.result(&report, |report| {
        let rows = report.settings.iter().map(|row| {
            let source = match (dry_run, row.is_default) {
                (true, _) => "would be",
                (false, true) => "default",
                (false, false) => "set",
            };
            [row.key, &row.value, source, row.meaning]
                .map(str::to_owned)
                .to_vec()
        });
        table(&["KEY", "VALUE", "SOURCE", "MEANING"], rows)
    });
}

impl Get {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Result<(), Failure> {
        let explicit = request_settings(globals, None)?;
        let all = ClusterSetting::ALL.iter();
        let selected = all.filter(|it| self.setting.is_none_or(|named| named == **it));
        let rows = selected.map(|it| Row::new(*it, it.among(&explicit)));
        print(console, rows.collect(), false);
        Ok(())
    }
}

impl Set {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Result<(), Failure> {
        let setting = self.named.setting;
        let value = match &self.value {
            Value::TimeMs(time_ms) => setting.words.is_empty().then_some(*time_ms),
            Value::Keyword(keyword) => setting.value_of(keyword),
        };
        let value = value.ok_or_else(|| changes::change_failure(&setting.out_of_range(), None))?;
        self.named.update(console, globals, Some(value))
    }
}

impl Unset {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Result<(), Failure> {
        self.update(console, globals, None)
    }

    /// Sets the setting to `value`, or to its default for `None`, and prints the result. Used by both `set` and
    /// `unset`. A dry run contacts the cluster, but changes nothing.
    fn update(
        &self,
        console: &Console,
        globals: &Globals,
        value: Option<u64>,
    ) -> Result<(), Failure> {
        let checked = self.setting.check(value);
        checked.map_err(|refusal| changes::change_failure(&refusal, None))?;
        let put = (self.setting.name.to_owned(), value);
        request_settings(globals, (!self.dry_run).then_some(put))?;
        print(console, vec![Row::new(self.setting, value)], self.dry_run);
        Ok(())
    }
}
