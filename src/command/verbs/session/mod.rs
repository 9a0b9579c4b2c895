//! `margay session`: lists the sessions of clients, or ends a session.

mod expire;
mod list;
mod row;

use crate::terminal::{Console, Globals, Outcome};
use clap::{Args, Subcommand};

/// List the sessions of clients, or end one
#[derive(Args, Debug)]
pub(crate) struct Session {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    List(list::List),
    Expire(expire::Expire),
}

impl Session {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        match &self.action {
            Action::List(list) => list.execute(console, globals),
            Action::Expire(expire) => expire.execute(console, globals),
        }
    }
}
