//! The reference of commands.

use clap::{Arg, Command, CommandFactory};

use super::source::table;
use crate::commands::{Cli, EXIT_CODES, GROUPS};

/// Help is plain text, in which `*` and `<` stand for themselves.
fn markdown(text: &str) -> String {
    let part = |(index, text): (usize, &str)| match index % 2 {
        0 => text.replace('*', "\\*").replace('<', "&lt;"),
        _ => text.to_owned(),
    };
    // The first paragraph has no full stop.
    let text = Vec::from_iter(text.split("\n\n").map(|it| it.trim_end_matches('.'))).join(". ");
    let text = Vec::from_iter(text.split_whitespace()).join(" ");
    Vec::from_iter(text.trim_end_matches('.').split('`').enumerate().map(part)).join("`") + "."
}

fn row(argument: &Arg) -> [String; 2] {
    let mut about =
        markdown(&argument.get_long_help().or(argument.get_help()).unwrap().to_string());
    if argument.get_action().takes_values() {
        let values = argument.get_possible_values().into_iter().filter(|it| !it.is_hide_set());
        let values = Vec::from_iter(values.map(|it| match it.get_help() {
            Some(help) => format!("`{}` ({help})", it.get_name()),
            None => format!("`{}`", it.get_name()),
        }));
        if !values.is_empty() && !argument.is_hide_possible_values_set() {
            about += &format!(" Values: {}.", values.join(", "));
        }
        let default =
            Vec::from_iter(argument.get_default_values().iter().map(|it| it.to_string_lossy()));
        if !default.is_empty() && !argument.is_hide_default_value_set() {
            about += &format!(" Default: `{}`.", default.join(","));
        }
    }
    about.extend(argument.get_env().map(|name| format!(" Variable: `{}`.", name.display())));
    let short = argument.get_short().map(|it| format!("`-{it}`, ")).unwrap_or_default();
    [format!("{short}`{argument}`"), about]
}

/// `parent` is the command above it, whose global flags are not repeated.
fn section(command: &Command, parent: &Command) -> String {
    let name = command.get_bin_name().unwrap();
    let about = markdown(&command.get_long_about().or(command.get_about()).unwrap().to_string());
    let examples = command.get_after_long_help().or(command.get_after_help());
    let examples = examples.map(|it| format!("\n\n{it}")).unwrap_or_default();
    let level = "#".repeat(name.split(' ').count());
    let mut text = format!(
        "\n{level} {name}\n\n{about}\n\n```text\n{}{examples}\n```\n",
        command.clone().render_usage()
    );
    let is_inherited = |it: &Arg| parent.get_arguments().any(|other| other.get_id() == it.get_id());
    let mut own =
        Vec::from_iter(command.get_arguments().filter(|it| !it.is_hide_set() && !is_inherited(it)));
    while let Some(heading) = own.first().map(|it| it.get_help_heading()) {
        let rows = own.extract_if(.., |it| it.get_help_heading() == heading).map(row);
        text += &table([heading.unwrap_or("Argument"), "Meaning"], rows);
    }
    let inner = command.get_subcommands().filter(|it| !it.is_hide_set() && it.get_name() != "help");
    text + &inner.map(|it| section(it, command)).collect::<String>()
}

pub(super) fn page() -> String {
    let mut top = Cli::command();
    top.build();
    let links = |names: &[&str]| {
        Vec::from_iter(names.iter().map(|it| format!("[`{it}`](#whitewater-{it})"))).join(", ")
    };
    let mut page =
        "# Commands\n\n`whitewater help COMMAND` shows the same in a terminal.\n".to_owned();
    page +=
        &table(["To", "Use"], GROUPS.map(|(heading, names)| [heading.to_owned(), links(names)]));
    let codes = EXIT_CODES.lines().filter_map(|line| line.strip_prefix("  ")?.split_once(' '));
    page += "\n## Exit codes\n";
    page += &table(
        ["Code", "Meaning"],
        codes.map(|(code, meaning)| [code.to_owned(), markdown(meaning)]),
    );
    let names = GROUPS.iter().flat_map(|(_, names)| *names);
    page + &names.map(|name| section(top.find_subcommand(name).unwrap(), &top)).collect::<String>()
}
