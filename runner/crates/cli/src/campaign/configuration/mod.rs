//! Reads `whitewater.toml`, which configures nightly campaigns.
//!
//! A scenario is a named set of [`flags`] for `whitewater run`. Defaults, targets and profiles set
//! the same flags. From highest to lowest, the precedence is: command line, environment, profile,
//! scenario, target, the file's defaults, built-in default. The whole file is validated when it is
//! read, including unused parts, and errors show the line.

pub(crate) mod starter;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;
use std::io::ErrorKind;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Map, Value as Json, json};
use toml::{Spanned, Value};
use whitewater_checker::run::ranking::KnownFinding;
use whitewater_checker::store::run_folder::night::KnownFailure;
use whitewater_engine::error::failed;
use whitewater_history::internal::SharedSort;
use whitewater_target::description::{FileError, from_toml, suggest_names};
use whitewater_target::internal::known_entries;

use crate::console::exit::SetupError;
use crate::console::flags::{self, Arity, Flag, PLAN_FLAGS, configurable, duration, find};
use crate::console::invocation::command;

/// The default configuration file.
pub(crate) const FILE: &str = "whitewater.toml";
/// The template that `whitewater init` writes. It works without changes.
pub(crate) const TEMPLATE: &str = include_str!("beginning.toml");
pub(crate) const CONTROLS: [&str; 3] = ["canary", "clean", "mutant"];

type Table = BTreeMap<Spanned<String>, Spanned<Value>>;

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Document {
    #[serde(default)]
    defaults: Table,
    #[serde(default)]
    targets: BTreeMap<Spanned<String>, Table>,
    #[serde(default)]
    scenarios: BTreeMap<Spanned<String>, Table>,
    #[serde(default)]
    profiles: BTreeMap<Spanned<String>, Table>,
    #[serde(default)]
    /// [`known_entries`] parses these.
    #[serde(rename = "known")]
    _known: Option<IgnoredAny>,
}

#[derive(Clone, Debug)]
pub(crate) struct Configuration {
    /// The path of the file, as the user gave it.
    pub(crate) file: PathBuf,
    defaults: Settings,
    targets: BTreeMap<String, Scenario>,
    scenarios: Vec<(String, Settings)>,
    profiles: Vec<Profile>,
    /// The entries of `[[known]]` that expire. A campaign never passes because of one.
    pub(crate) known: Vec<KnownFailure>,
    /// The other entries, as values of `--known` for every run that is not a control.
    accepted: Vec<String>,
}

impl Configuration {
    pub(crate) fn read(file: &Path) -> Result<Configuration, SetupError> {
        let shown = file.display();
        let text = whitewater_checker::internal::text_of(file).map_err(|error| {
            let text = failed(&format!("read {shown}"), &error);
            SetupError::Usage(match error.kind() {
                ErrorKind::NotFound => {
                    format!("{shown} does not exist; create it with `{}`", command(["init"]))
                }
                _ => text,
            })
        })?;
        Self::parse(file, &text).map_err(|flaw| SetupError::Usage(flaw.to_string()))
    }

    fn parse(file: &Path, text: &str) -> Result<Configuration, FileError> {
        let name = file.display().to_string();
        let document: Document = from_toml(&name, text)?;
        let reader = Reader { file, name: &name, text };
        let (tracked, accepted): (Vec<_>, Vec<_>) =
            known_entries(&name, text)?.into_iter().partition(|it| it.expires.is_some());
        let mut configuration = Configuration {
            file: file.to_owned(),
            defaults: reader.settings(&document.defaults, &[])?,
            targets: BTreeMap::new(),
            scenarios: Vec::new(),
            profiles: Vec::new(),
            known: tracked.into_iter().map(known_failure).collect(),
            accepted: accepted
                .iter()
                .map(|it| format!("{}={}", it.signature, it.details()))
                .collect(),
        };
        for (name, table) in &document.targets {
            configuration.targets.insert(name.get_ref().clone(), reader.server(table)?);
        }
        for (name, table) in in_order(&document.scenarios) {
            let word = name.get_ref().as_str();
            if CONTROLS.contains(&word) {
                let message =
                    format!("the scenario name `{word}` is reserved for a built-in control");
                return Err(reader.flaw(name.span(), message).with_help("choose another name"));
            }
            let settings = reader.settings(table, &["expect"])?;
            configuration.scenarios.push((word.to_owned(), settings));
        }
        if configuration.scenarios.is_empty() {
            let help = "add one, such as [scenarios.kills] with faults = [\"kill\"]";
            return Err(FileError::whole(&name, "no scenarios are defined", Some(help.into())));
        }
        let scenarios: Vec<&str> =
            configuration.scenarios.iter().map(|(name, _)| name.as_str()).collect();
        let profiles = in_order(&document.profiles).into_iter();
        let profiles =
            profiles.map(|(name, table)| reader.profile(name.get_ref(), table, &scenarios));
        configuration.profiles = profiles.collect::<Result<_, _>>()?;
        Ok(configuration)
    }

    /// Looks up a profile. If the default profile is not defined, it runs all scenarios unchanged.
    pub(crate) fn profile(&self, name: &str) -> Result<Profile, SetupError> {
        let known: Vec<&str> = self.profiles.iter().map(|profile| profile.name.as_str()).collect();
        match self.profiles.iter().find(|profile| profile.name == name) {
            Some(profile) => Ok(profile.clone()),
            None if name == DEFAULT_PROFILE => {
                Ok(Profile { name: name.to_owned(), ..Profile::default() })
            }
            None => Err(SetupError::Usage(format!(
                "{} has no profile `{name}`: {}",
                self.file.display(),
                suggest_names(name, &known)
            ))),
        }
    }
}

fn is_target_file(target: &Path) -> bool {
    target.extension().is_some_and(|it| it.eq_ignore_ascii_case("toml"))
}

fn known_failure(entry: KnownFinding) -> KnownFailure {
    let KnownFinding { signature, reason, owner, link, expires, .. } = entry;
    let owner = owner.unwrap_or_else(|| "not named".to_owned());
    // Reports show the link as text unless it is a URL.
    let link = link.unwrap_or(reason);
    KnownFailure { signature, owner, link, expires: expires.unwrap_or_default() }
}

/// The tables in the order in which they appear in the file.
fn in_order(tables: &BTreeMap<Spanned<String>, Table>) -> Vec<(&Spanned<String>, &Table)> {
    let mut tables: Vec<_> = tables.iter().collect();
    tables.order_by_key(|(name, _)| name.span().start);
    tables
}

/// Validates the tables of one file.
struct Reader<'a> {
    file: &'a Path,
    name: &'a str,
    text: &'a str,
}

impl Reader<'_> {
    fn flaw(&self, span: Range<usize>, message: impl Into<String>) -> FileError {
        FileError::at(self.name, self.text, span, message)
    }

    /// The flags that a table sets. `also` lists extra valid keys; `expect` is valid only if listed
    /// there, because it applies to a single scenario.
    fn settings(&self, table: &Table, also: &[&str]) -> Result<Settings, FileError> {
        let is_here = |key: &str| key != "expect" || also.contains(&key);
        let mut settings = Settings::new();
        for (key, value) in table {
            let name = key.get_ref().as_str();
            let span = key.span();
            let Some(flag) = flags::find(name).filter(|flag| is_here(&flag.key)) else {
                let known = flags::configurable().map(|flag| flag.key.as_str());
                let known = known.filter(|key| is_here(key)).chain(also.iter().copied());
                let mut known: Vec<&str> = known.collect();
                known.sort_unstable();
                known.dedup();
                return Err(FileError::unknown((self.name, self.text, span), name, known));
            };
            let texts = flag.values_from_toml(value.get_ref());
            let texts = texts.map_err(|error| self.flaw(value.span(), error.to_string()))?;
            if let Some((message, help)) = flag.validate(&texts) {
                let flaw = self.flaw(value.span(), message);
                return Err(help.into_iter().fold(flaw, FileError::with_help));
            }
            let line = self.text[..span.start].matches('\n').count() + 1;
            let texts = texts.into_iter().map(|text| self.resolved(name, text)).collect();
            let origin = SettingSource::File { line };
            settings.insert(name.to_owned(), Setting { texts, origin });
        }
        Ok(settings)
    }

    /// Resolves paths relative to the configuration file's folder.
    fn resolved(&self, key: &str, text: String) -> String {
        let is_path = matches!(key, "server" | "other_server")
            || key == "target" && is_target_file(Path::new(&text));
        if is_path { self.beside(&text).display().to_string() } else { text }
    }

    fn beside(&self, path: &str) -> PathBuf {
        self.file.parent().unwrap_or(Path::new("")).join(path)
    }

    /// Reads a `[targets.NAME]` table, whose settings apply to every run of that server.
    fn server(&self, table: &Table) -> Result<Scenario, FileError> {
        const REPOSITORY: &str = "repository";
        let (own, others): (Vec<_>, Vec<_>) =
            table.iter().partition(|(key, _)| key.get_ref() == REPOSITORY);
        let others: Table = others.into_iter().map(|(key, it)| (key.clone(), it.clone())).collect();
        let repository = own.first().map(|(_, value)| match value.get_ref() {
            Value::String(path) => Ok(self.beside(path)),
            _ => Err(self.flaw(value.span(), "`repository` must be the path of a git repository")),
        });
        let settings = self.settings(&others, &[REPOSITORY])?;
        Ok(Scenario { name: String::new(), settings, repository: repository.transpose()? })
    }
}

pub(crate) const DEFAULT_PROFILE: &str = "nightly";
/// The keys of a profile that configure the campaign itself, with their descriptions.
pub(crate) const PROFILE_KEYS: [(&str, &str); 5] = [
    ("scenarios", "Names of the scenarios to run; all by default"),
    ("time_budget", "Time limit for the campaign, such as 60m"),
    ("seeds", "Number of new seeds per scenario; by default, as many as time allows"),
    ("jobs", "Number of parallel runs"),
    ("allow_known", "Count known failures as undecided until they expire"),
];

#[derive(Clone, Debug, Default)]
pub(crate) struct Profile {
    pub(crate) name: String,
    pub(crate) scenarios: Vec<String>,
    pub(crate) time_budget: Option<Duration>,
    pub(crate) seeds: Option<u32>,
    pub(crate) jobs: Option<u32>,
    pub(crate) allow_known: bool,
    settings: Settings,
}

impl Reader<'_> {
    fn profile(&self, name: &str, table: &Table, scenarios: &[&str]) -> Result<Profile, FileError> {
        let mut profile = Profile { name: name.to_owned(), ..Profile::default() };
        let mut others = Table::new();
        for (key, value) in table {
            let wrong = |expected: &str| {
                self.flaw(value.span(), format!("`{}` must be {expected}", key.get_ref()))
            };
            let count = || match value.get_ref() {
                Value::Integer(count @ 1..=1_000_000) => Ok(u32::try_from(*count).ok()),
                _ => Err(wrong("a whole number, 1 or more")),
            };
            match (key.get_ref().as_str(), value.get_ref()) {
                ("scenarios", _) => profile.scenarios = self.names(value, scenarios)?,
                ("time_budget", Value::String(text)) => {
                    profile.time_budget = Some(duration(text).map_err(|error| {
                        wrong(error.to_string().trim_start_matches("expected "))
                    })?);
                }
                ("time_budget", _) => return Err(wrong("a duration such as \"60m\"")),
                ("seeds", _) => profile.seeds = count()?,
                ("jobs", _) => profile.jobs = count()?,
                ("allow_known", Value::Boolean(is_on)) => profile.allow_known = *is_on,
                ("allow_known", _) => return Err(wrong("true or false")),
                _ => drop(others.insert(key.clone(), value.clone())),
            }
        }
        profile.settings = self.settings(&others, &PROFILE_KEYS.map(|(key, _)| key))?;
        Ok(profile)
    }

    fn names(&self, list: &Spanned<Value>, scenarios: &[&str]) -> Result<Vec<String>, FileError> {
        let texts = |list: &Vec<Value>| -> Option<Vec<String>> {
            list.iter().map(|name| name.as_str().map(str::to_owned)).collect()
        };
        let names = list.get_ref().as_array().and_then(texts).filter(|names| !names.is_empty());
        let Some(names) = names else {
            let message = "`scenarios` must be a non-empty array of scenario names";
            return Err(self.flaw(list.span(), message));
        };
        match names.iter().find(|name| !scenarios.contains(&name.as_str())) {
            None => Ok(names),
            Some(name) => Err(self
                .flaw(list.span(), format!("unknown scenario `{name}`"))
                .with_help(suggest_names(name, scenarios))),
        }
    }
}

pub(crate) type Settings = BTreeMap<String, Setting>;

/// A flag's values and their source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Setting {
    pub(crate) texts: Vec<String>,
    pub(crate) origin: SettingSource,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SettingSource {
    Flag,
    Variable(String),
    File { line: usize },
    Default,
}

impl fmt::Display for SettingSource {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SettingSource::Flag => to.write_str("flag"),
            SettingSource::Variable(name) => to.write_str(name),
            SettingSource::File { line } => write!(to, "line {line}"),
            SettingSource::Default => to.write_str("default"),
        }
    }
}

/// Looks up an environment variable. Variables override the file, and flags override variables.
pub(crate) type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;
pub(crate) type Flags = BTreeMap<&'static str, String>;

#[derive(Clone, Debug, Default)]
pub(crate) struct Scenario {
    pub(crate) name: String,
    pub(crate) settings: Settings,
    pub(crate) repository: Option<PathBuf>,
}

impl Scenario {
    pub(crate) fn expect(&self) -> Option<&str> {
        self.text("expect")
    }

    pub(crate) fn is_deterministic(&self) -> bool {
        self.text("deterministic") == Some("true")
    }

    /// The value of a single-valued flag.
    pub(crate) fn text(&self, key: &str) -> Option<&str> {
        self.settings.get(key).and_then(|setting| setting.texts.first()).map(String::as_str)
    }

    #[must_use]
    pub(crate) fn with(mut self, key: &str, text: &str) -> Self {
        let setting = Setting { texts: vec![text.to_owned()], origin: SettingSource::Default };
        self.settings.insert(key.to_owned(), setting);
        self
    }

    /// The arguments of `run` for this scenario. With `has_plan`, omits the flags that generate a
    /// plan.
    pub(crate) fn run_args(&self, has_plan: bool) -> Vec<String> {
        let is_wanted = |key: &str| {
            // `run` expects a pass by default.
            let is_passed = key != "expect" || self.expect() != Some("pass");
            is_passed && !(has_plan && PLAN_FLAGS.contains(&key))
        };
        let settings = self.settings.iter().filter(|(key, _)| is_wanted(key));
        settings
            .filter_map(|(key, setting)| Some(find(key)?.to_args(&setting.texts)))
            .flatten()
            .collect()
    }

    pub(crate) fn time(&self) -> Duration {
        let usual = || find("time").map(|flag| flag.default.as_str());
        let text = self.text("time").or_else(usual).unwrap_or_default();
        // The value was validated when the file was read.
        duration(text).unwrap_or(Duration::from_secs(60))
    }
}

impl Configuration {
    pub(crate) fn scenarios(
        &self,
        profile: &Profile,
        flags: &Flags,
        variable: Variables<'_>,
    ) -> Result<Vec<Scenario>, SetupError> {
        let is_wanted = |name: &String| {
            profile.scenarios.is_empty() || profile.scenarios.iter().any(|wanted| wanted == name)
        };
        let overrides = overrides(flags, variable)?;
        let wanted = self.scenarios.iter().filter(|(name, _)| is_wanted(name));
        Ok(wanted.map(|(name, own)| self.scenario(name, own, profile, &overrides)).collect())
    }

    fn scenario(
        &self,
        name: &str,
        own: &Settings,
        profile: &Profile,
        overrides: &Settings,
    ) -> Scenario {
        let mut layers = vec![&self.defaults, own];
        // Overrides do not apply to a control, because it would prove nothing with a different
        // server.
        if !own.contains_key("expect") {
            layers.extend([&profile.settings, overrides]);
        }
        let target = layers.iter().rev().find_map(|layer| layer.get("target"));
        let server = target.and_then(|target| self.targets.get(target.texts.first()?));
        let mut settings = Settings::new();
        for (depth, layer) in layers.into_iter().enumerate() {
            settings.extend(layer.clone());
            // The target's settings override the defaults, and the scenario overrides both.
            if let Some(server) = server.filter(|_| depth == 0) {
                settings.extend(server.settings.clone());
            }
        }
        if !self.accepted.is_empty() && !own.contains_key("expect") {
            let none = Setting { texts: Vec::new(), origin: SettingSource::Default };
            settings.entry("known".to_owned()).or_insert(none).texts.extend(self.accepted.clone());
        }
        if let Some(server) = server {
            // Replace the name of the `[targets]` table with a target that `run` understands.
            settings.remove("target");
            let target = server.settings.get("target").cloned();
            settings.extend(target.map(|target| ("target".to_owned(), target)));
        }
        let scenario = Scenario { name: name.to_owned(), settings, repository: None };
        // Git finds the repository from any of its folders.
        let file = scenario.text("target").map(Path::new).filter(|it| is_target_file(it));
        let usual = || Path::new(".").join(file.unwrap_or(&self.file)).parent().map(Into::into);
        let repository = server.and_then(|server| server.repository.clone()).or_else(usual);
        Scenario { repository, ..scenario }
    }
}

/// The settings from the environment and the command line. The command line wins.
fn overrides(flags: &Flags, variable: Variables<'_>) -> Result<Settings, SetupError> {
    let mut settings = Settings::new();
    for flag in configurable() {
        let of_variable = flag.variable.as_ref().and_then(|name| {
            let text = variable(name).filter(|text| !text.is_empty())?;
            Some((text, SettingSource::Variable(name.clone())))
        });
        let of_flag = flags.get(flag.key.as_str()).map(|text| (text.clone(), SettingSource::Flag));
        let Some((text, origin)) = of_flag.or(of_variable) else { continue };
        let texts = match flag.takes {
            Arity::Joined(between) => text.split(between).map(str::to_owned).collect(),
            _ => vec![text],
        };
        if let Some((message, help)) = flag.validate(&texts) {
            let help = help.map(|help| format!("; {help}")).unwrap_or_default();
            return Err(SetupError::Usage(format!("{origin}: {message}{help}")));
        }
        settings.insert(flag.key.clone(), Setting { texts, origin });
    }
    Ok(settings)
}

pub(crate) fn schema() -> Json {
    let flags = |is_wanted: &dyn Fn(&str) -> bool| -> Map<String, Json> {
        let flags = configurable().filter(|flag| is_wanted(&flag.key));
        flags.map(|flag| (flag.key.clone(), of_flag(flag))).collect()
    };
    let table = |properties: Map<String, Json>| json!({"type": "object", "properties": properties, "additionalProperties": false});
    let tables = |message: &str, table: Json| json!({"type": "object", "description": message, "additionalProperties": table});
    let shared = flags(&|key| key != "expect");
    let mut server = shared.clone();
    let repository = "The server's git repository, for the commits since the last pass. By default the one with the target file";
    server.insert("repository".into(), json!({"type": "string", "description": repository}));
    let mut of_profile = shared.clone();
    let own =
        PROFILE_KEYS.iter().map(|(key, message)| ((*key).to_owned(), of_profile_key(key, message)));
    of_profile.extend(own);
    let known = ["signature", "reason", "owner", "link", "expires"];
    let known_keys: Map<String, Json> =
        known.iter().map(|key| ((*key).to_owned(), json!({"type": "string"}))).collect();
    json!({
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "title": "whitewater.toml",
        "type": "object",
        "additionalProperties": false,
        "required": ["scenarios"],
        "properties": {
            "defaults": table(shared),
            "targets": tables("Servers under test", table(server)),
            "scenarios": tables("Named sets of run settings", table(flags(&|_| true))),
            "profiles": tables("Campaign variants, selected with --profile", table(of_profile)),
            "known": {
                "type": "array",
                "description": "Known failures",
                "items": {
                    "type": "object", "properties": known_keys, "required": ["signature"],
                    "additionalProperties": false,
                },
            },
        },
    })
}

fn of_profile_key(key: &str, message: &str) -> Json {
    match key {
        "scenarios" => {
            json!({"type": "array", "items": {"type": "string"}, "minItems": 1, "description": message})
        }
        "allow_known" => json!({"type": "boolean", "description": message}),
        "time_budget" => json!({"type": "string", "description": message}),
        _ => json!({"type": "integer", "minimum": 1, "description": message}),
    }
}

fn of_flag(flag: &Flag) -> Json {
    let one = match flag.values.as_slice() {
        [] => json!({"type": ["string", "number"]}),
        values => json!({"enum": values}),
    };
    let mut schema = match flag.takes {
        Arity::Nothing => json!({"type": "boolean"}),
        Arity::One => one,
        // A comma-separated string can only be validated by `run`.
        Arity::Joined(_) | Arity::Repeated => {
            json!({"anyOf": [{"type": "string"}, {"type": "array", "items": one}]})
        }
    };
    schema["description"] = flag.help.clone().into();
    if !flag.default.is_empty() {
        schema["default"] = flag.default.clone().into();
    }
    schema
}
