//! `margay generate completion`: a script that completes verbs and options in a shell.

use crate::terminal::shell_word::quoted;
use clap::{Args, Command};
use clap_complete::Shell;
use margay_engine::codes::program;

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
        let name = program::name();
        let mut script = |name: &str| {
            let mut script = Vec::new();
            clap_complete::generate(self.shell, &mut definitions, name, &mut script);
            String::from_utf8_lossy(&script).into_owned()
        };
        if self.shell != Shell::Bash {
            return script(name);
        }
        // For a name with a hyphen, the library's script for bash completes nothing after the first word. Only the
        // lines that register it need the real name.
        let plain = name.replace(|it: char| !it.is_ascii_alphanumeric(), "_");
        let registered = |name: &str| format!(" -o default {name}\n");
        script(&plain).replace(&registered(&plain), &registered(&quoted(name)))
    }
}
