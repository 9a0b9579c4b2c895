//! `margay node set`: assigns a node to a zone, which is a set of nodes that may fail together.

use super::change::{Report, Target};
use crate::terminal::{Console, Globals, Outcome};
use clap::Args;
use margay_engine::codes::Exit;
use margay_wire::admin::NodeChange;

/// Put a node in a zone: a group's replicas are spread over the zones
#[derive(Args, Debug)]
pub(super) struct Set {
    #[command(flatten)]
    target: Target,

    /// Its zone, such as a rack; "" for none
    #[arg(long, value_name = "ZONE")]
    zone: String,
}

impl Set {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let zone = |node| NodeChange::Zone(node, self.zone.clone());
        let (row, _) = self.target.change(globals, zone)?;
        console.result(&Report::new(&row, self.target.dry_run), |_| {
            match row.zone.as_str() {
                "" => self.target.state_text(&row, "in no zone"),
                zone => self.target.state_text(&row, format!("in zone {zone}")),
            }
        });
        Ok(Exit::Done)
    }
}
