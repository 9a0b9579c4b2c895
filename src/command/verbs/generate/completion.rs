//! `margay generate completion`: a script that completes verbs and options in a shell.

use crate::codes::program;
use clap::{Args, Command};
use clap_complete::Shell;

/// Print the script that completes this program's commands in a shell
#[derive(Args, Debug)]
#[command(after_help = program::short_commands("To try it in bash: source <( margay generate completion bash )"))]
pub(super) struct Completion {
    /// The shell
    #[arg(value_enum)]
    shell: Shell,
}

impl Completion {
    pub(super) fn text(&self, mut definitions: Command) -> String {
        let mut script = Vec::new();
        clap_complete::generate(self.shell, &mut definitions, program::name(), &mut script);
        String::from_utf8_lossy(&script).into_owned()
    }
}
