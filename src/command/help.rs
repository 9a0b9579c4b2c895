//! Builds the top-level help page, which groups the subcommands under headings.

use clap::Command;
use margay_engine::codes::program;

/// Each heading with its subcommands, which are separated by spaces. The order is that in which a new user needs them.
const HEADINGS: [(&str, &str); 4] = [
    ("Data", "kv lock queue call query listen keyspace"),
    (
        "Cluster",
        "dev status health bootstrap node group session change backup restore recover upgrade access audit",
    ),
    ("Node", "format run check config inspect"),
    ("Tools", "etcd gateway machine certs generate debug explain"),
];

/// Gives `command` a help page that groups the subcommands under `HEADINGS`.
///
/// clap cannot group subcommands, so this function hides them from clap and lists them in the help template. Use the
/// result only to print help: completion scripts and manual pages generated from it would lack the subcommands.
pub(super) fn with_headings(command: Command) -> Command {
    let names = command
        .get_subcommands()
        .map(|subcommand| subcommand.get_name().len());
    let width = names.max().unwrap_or_default();
    let (header, literal) = (
        command.get_styles().get_header(),
        command.get_styles().get_literal(),
    );
    let mut page = "{about-with-newline}\n{usage-heading} {usage}\n\n".to_owned();
    for (heading, names) in HEADINGS {
        page += &format!("{header}{heading}:{header:#}\n");
        // Skip names that clap does not know: a build without the feature `etcd` lacks that subcommand.
        for subcommand in names
            .split(' ')
            .filter_map(|it| command.find_subcommand(it))
        {
            let (name, about) = (
                subcommand.get_name(),
                subcommand.get_about().cloned().unwrap_or_default(),
            );
            page += &format!("  {literal}{name:width$}{literal:#}  {about}\n");
        }
        page.push('\n');
    }
    let usage = format!(
        "{literal}{}{literal:#} [OPTIONS] <COMMAND>",
        program::name()
    );
    command
        .mut_subcommands(|subcommand| subcommand.hide(true))
        .override_usage(usage)
        .help_template(page + "{all-args}{after-help}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arguments::Arguments;
    use clap::CommandFactory;

    #[test]
    fn each_subcommand_is_under_one_heading() {
        let command = Arguments::command();
        let mut verbs: Vec<&str> = command.get_subcommands().map(Command::get_name).collect();
        verbs.extend((!cfg!(feature = "etcd")).then_some("etcd"));
        let mut listed: Vec<&str> = HEADINGS.iter().flat_map(|it| it.1.split(' ')).collect();
        verbs.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, verbs);
    }
}
