//! `margay generate completion`: prints a shell script that completes subcommands and options.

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
    /// Returns the completion script. `definitions` is the clap definition of the whole command line.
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
        // If the program's name has a hyphen, the bash script of `clap_complete` completes nothing after the first
        // word. So generate the script for a name with underscores. Then put the real name back into the `complete`
        // commands, which register the script with bash.
        let safe_name = name.replace(|it: char| !it.is_ascii_alphanumeric(), "_");
        let complete_suffix = |name: &str| format!(" -o default {name}\n");
        script(&safe_name).replace(
            &complete_suffix(&safe_name),
            &complete_suffix(&quoted(name)),
        )
    }
}
