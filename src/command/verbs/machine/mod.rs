//! `margay machine`: lists the state machines of this binary, shows their operations, and checks whether their types
//! are compatible with a cluster's data.

mod check;

use crate::terminal::{Console, Globals, Outcome, table};
use clap::{Args, Subcommand};
use margay_engine::codes::{Code, Exit, Failure};
use margay_json::{Catalog, Description, Kind, Mistake, outline};
use margay_machine::Registry;
use serde::Serialize;
use serde_json::{Value, json};

/// List, show or check the machines of this binary
#[derive(Args, Debug)]
pub(crate) struct Machine {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// List the machines of this binary
    List,
    /// Show the commands, queries, events and options of a machine; with -o json as JSON Schema
    Show {
        /// Name of the machine
        name: String,
    },
    Check(check::Check),
}

/// The JSON output of `margay machine list`.
#[derive(Serialize)]
struct List {
    machines: Vec<Row>,
}

#[derive(Serialize)]
struct Row {
    name: &'static str,
    version: u32,
    /// Whether the machine has a description of its types, which `call`, `query`, `listen` and the JSON gateway need.
    described: bool,
    /// Whether the machine is ready-made, which means that it comes with Margay. If false, the application has defined
    /// it.
    ready: bool,
}

impl Machine {
    pub(super) const fn asks_cluster(&self) -> bool {
        matches!(&self.verb, Verb::Check(check) if check.asks_cluster())
    }

    pub(super) fn execute(
        &self,
        console: &Console,
        globals: &Globals,
        catalog: &Catalog,
        machines: &Registry,
    ) -> Outcome {
        match &self.verb {
            Verb::Check(check) => {
                return check.execute(console, globals, &machines.clone().inspect());
            }
            Verb::List => list(console, catalog, machines),
            Verb::Show { name } => {
                let description = catalog
                    .get(name)
                    .ok_or_else(|| no_description_failure(catalog, name))?;
                console.print_bare_result(&show_json(name, &description), |_| {
                    show_text(name, &description)
                });
            }
        }
        Ok(Exit::Done)
    }
}

fn list(console: &Console, catalog: &Catalog, machines: &Registry) {
    let row = |name| Row {
        name,
        version: machines.version(name).unwrap_or_default(),
        described: catalog.get(name).is_some(),
        ready: !catalog.is_own(name),
    };
    let machines = catalog.names().map(row).collect();
    console.result(&List { machines }, |list| {
        let cells = |row: &Row| {
            let from = if row.ready { "Margay" } else { "this binary" };
            let described = if row.described { "yes" } else { "no" };
            let cells = [row.name, &row.version.to_string(), from, described];
            cells.map(str::to_owned).to_vec()
        };
        let header = ["MACHINE", "VERSION", "FROM", "DESCRIBED"];
        table(&header, list.machines.iter().map(cells))
    });
}

/// Returns the failure for a machine that is unknown, or that has no description of its types.
fn no_description_failure(catalog: &Catalog, name: &str) -> Failure {
    let failure = Failure::new(Code::ValueRefused).with("machine", name);
    match catalog.names().any(|known| known == name) {
        true => failure
            .with("reason", "it does not describe itself")
            .remedy("add the line `described by margay_json;` to its `operations!`"),
        false => failure.with("reason", Mistake::unknown("machine", name, catalog.names())),
    }
}

/// Builds the JSON output of `margay machine show`.
fn show_json(name: &str, description: &Description) -> Value {
    let operations_of = |kind| {
        let operations = description.operations().iter();
        let operations = operations.filter(|it| it.kind() == kind).map(|it| {
            let (name, id) = (it.name(), it.id().number());
            let mut operation =
                json!({"name": name, "id": id, "input": it.input(), "output": it.output()});
            if it.holds_for_session() {
                operation["holds_for_session"] = true.into();
            }
            operation
        });
        Value::from_iter(operations)
    };
    json!({
        "schema": 1,
        "name": name,
        "version": description.version(),
        "commands": operations_of(Kind::Command),
        "queries": operations_of(Kind::Query),
        "event": description.event(),
        "options": description.options(),
        "default_options": description.options_json(description.version(), &[]).ok(),
        "$defs": description.definitions(),
    })
}

/// Formats the text output of `margay machine show`.
fn show_text(name: &str, description: &Description) -> String {
    let mut lines = vec![format!("machine {name} version {}", description.version())];
    let mut add = |kind: &str, head: String, schema: &Value| {
        lines.push(format!("{kind:<8} {head}"));
        let about = description.about(schema).lines();
        lines.extend(about.map(|it| format!("{:<13}{it}", "")));
        let parts = description.about_parts(schema).into_iter();
        lines.extend(parts.map(|(name, about)| format!("{:<15}{name}: {about}", "")));
    };
    let expanded = |schema| outline(description.resolve(schema));
    for operation in description.operations() {
        let (input, output) = (expanded(operation.input()), outline(operation.output()));
        let input = if input == "null" { "{}" } else { &input };
        let head = format!("{} {input} -> {output}", operation.name());
        add(operation.kind().word(), head, operation.input());
    }
    if *description.event() != false {
        add("event", expanded(description.event()), description.event());
    }
    let defaults = description.options_json(description.version(), &[]);
    if let Some(defaults) = defaults.ok().filter(|it| !it.is_null()) {
        let head = format!("{}, by default {defaults}", expanded(description.options()));
        add("options", head, description.options());
    }
    let whole_report = show_json(name, description);
    let reference_count =
        |it: &Value, name: &str| it.to_string().matches(&format!("/{name}\"")).count();
    let inputs = description.operations().iter().map(|it| it.input());
    let expanded_above = Value::from_iter(
        inputs
            .chain([description.event(), description.options()])
            .cloned(),
    );
    for (name, schema) in description.definitions() {
        // The lines above already expand the input types, the event type and the options type. So list a type only if
        // it is also referenced elsewhere.
        if reference_count(&whole_report, name) > reference_count(&expanded_above, name) {
            add("type", format!("{name} = {}", outline(schema)), schema);
        }
    }
    lines.join("\n")
}
