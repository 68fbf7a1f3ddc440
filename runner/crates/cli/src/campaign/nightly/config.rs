//! `whitewater config`: prints the resolved configuration, or the schema of whitewater.toml.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use crate::campaign::configuration::{
    Configuration, DEFAULT_PROFILE, FILE, Flags, Profile, Scenario, SettingSource, schema,
};
use crate::console::exit::{Exit, SetupError};
use crate::console::flags;
use crate::console::progress::print;

#[derive(Debug, Args)]
pub(crate) struct ConfigArguments {
    #[command(subcommand)]
    action: ConfigCommand,
}

/// The subcommands of `config`.
#[derive(Debug, Subcommand)]
enum ConfigCommand {
    /// Print each scenario's settings and the source of each value
    Show(ShowConfigArguments),
    /// Print the JSON schema of whitewater.toml, for editors
    Schema,
}

/// Selects a configuration file and a profile.
#[derive(Debug, Args)]
pub(crate) struct ProfileArguments {
    /// Configuration file; create one with `whitewater init`
    #[arg(long, env = "WHITEWATER_CONFIG", default_value = FILE, value_name = "FILE")]
    config: PathBuf,
    /// Profile to use from the configuration file
    #[arg(long, short, env = "WHITEWATER_PROFILE", default_value = DEFAULT_PROFILE, value_name = "NAME")]
    pub(crate) profile: String,
}

impl ProfileArguments {
    pub(crate) fn read(&self) -> Result<(Configuration, Profile), SetupError> {
        let configuration = Configuration::read(&self.config)?;
        let profile = configuration.profile(&self.profile)?;
        Ok((configuration, profile))
    }
}

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
struct ShowConfigArguments {
    #[command(flatten)]
    of: ProfileArguments,
    /// Show only values that were set explicitly, without defaults
    #[arg(long = "said", id = "said")]
    is_explicit_only: bool,
}

const EXAMPLES: &str = "\
Examples:
  # The settings that `whitewater nightly` would use
  whitewater config show
  # Another profile
  whitewater config show -p weekly
  # Only the values that were set explicitly
  whitewater config show --said";

pub(crate) fn run(arguments: &ConfigArguments) -> anyhow::Result<Exit> {
    match &arguments.action {
        ConfigCommand::Schema => print(&format!("{:#}\n", schema())),
        ConfigCommand::Show(arguments) => {
            let (configuration, profile) = arguments.of.read()?;
            let variable = |name: &str| std::env::var(name).ok();
            let scenarios = configuration.scenarios(&profile, &Flags::new(), &variable)?;
            print(&format!("{}, profile {}\n", configuration.file.display(), profile.name));
            for scenario in &scenarios {
                print(&format_scenario(scenario, !arguments.is_explicit_only));
            }
        }
    }
    Ok(Exit::Pass)
}

/// Formats a scenario's settings, explicit ones first.
fn format_scenario(scenario: &Scenario, has_defaults: bool) -> String {
    let explicit = scenario.settings.iter();
    let mut rows: Vec<(&str, String, String)> = explicit
        .map(|(key, setting)| (key.as_str(), setting.texts.join(","), setting.origin.to_string()))
        .collect();
    let is_unset = |flag: &&flags::Flag| !scenario.settings.contains_key(&flag.key);
    let defaults = flags::configurable().filter(|flag| has_defaults && !flag.default.is_empty());
    rows.extend(defaults.filter(is_unset).map(|flag| {
        let default = match flag.key.as_str() {
            "rate" if scenario.is_deterministic() => flags::DETERMINISTIC_RATE,
            "nodes" => "by seed",
            _ => &flag.default,
        };
        (flag.key.as_str(), default.to_owned(), SettingSource::Default.to_string())
    }));
    let width = rows.iter().map(|(_, value, _)| value.chars().count()).max().unwrap_or(0).min(40);
    let lines =
        rows.iter().map(|(key, value, origin)| format!("  {key:<20} {value:<width$}  {origin}\n"));
    format!("\n[scenarios.{}]\n{}", scenario.name, lines.collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::campaign::configuration::Setting;

    #[test]
    fn every_value_is_shown_with_its_source() {
        let nodes = Setting { texts: vec!["3".into()], origin: SettingSource::File { line: 7 } };
        let scenario = Scenario {
            name: "kills".into(),
            settings: [("nodes".to_owned(), nodes)].into(),
            ..Scenario::default()
        };
        let text = format_scenario(&scenario, true);
        assert!(text.starts_with("\n[scenarios.kills]\n  nodes                3 "), "{text}");
        let ends = |key: &str| text.lines().find(|it| it.trim().starts_with(key)).unwrap();
        assert!(
            ends("nodes").ends_with("  line 7") && ends("time").ends_with("  default"),
            "{text}"
        );
        assert_eq!(format_scenario(&scenario, false).lines().count(), 3);
    }
}
