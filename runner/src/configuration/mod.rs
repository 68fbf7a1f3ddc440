//! `whitewater.toml`: what is tested every night.
//!
//! A scenario is a run with a name. What it says are [`flags`] of `whitewater run`, and so is what is said of all
//! scenarios, of a server and of a profile. Where several say a value, one counts: flag, environment, profile, scenario,
//! server, defaults of the file, default. Everything is held against the flags as the file is read, whether a night needs it
//! or not: a mistake is told at once, with its line.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;
use std::io::ErrorKind;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::de::Error;
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value as Json, json};
use toml::{Spanned, Value};
use whitewater_checker::run_folder::night::Known;
use whitewater_target::description::{Flaw, tables, those_there_are};

use crate::exit::Refusal;
use crate::flags::{self, DRAWN, Flag, Takes, duration, find, of_file};
use crate::invocation::command;
use crate::sentence::failed;

/// The file, where none is named.
pub(crate) const FILE: &str = "whitewater.toml";
/// A file to begin with, which runs as it is.
pub(crate) const BEGINNING: &str = include_str!("beginning.toml");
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
    known: Vec<Spanned<Failure>>,
}

/// A failure that somebody knows of, as it is written.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Failure {
    signature: String,
    owner: String,
    link: String,
    #[serde(deserialize_with = "day")]
    expires: String,
}

/// A day, with quotes or as TOML has one.
fn day<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    match Value::deserialize(from)? {
        Value::String(text) => Ok(text),
        Value::Datetime(day) => Ok(day.to_string()),
        _ => Err(D::Error::custom("a day is wanted, such as 2027-01-31")),
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Configuration {
    /// The file, as the user named it.
    pub(crate) file: PathBuf,
    defaults: Settings,
    targets: BTreeMap<String, Scenario>,
    scenarios: Vec<(String, Settings)>,
    profiles: Vec<Profile>,
    pub(crate) known: Vec<Known>,
}

impl Configuration {
    pub(crate) fn read(file: &Path) -> Result<Configuration, Refusal> {
        let shown = file.display();
        let text = whitewater_checker::text_of(file).map_err(|error| {
            let text = failed(&format!("read {shown}"), &error);
            Refusal::Usage(match error.kind() {
                ErrorKind::NotFound => {
                    format!("there is no {shown}; `{}` writes one to begin with", command(["init"]))
                }
                _ => text,
            })
        })?;
        Self::of(file, &text).map_err(|flaw| Refusal::Usage(flaw.to_string()))
    }

    fn of(file: &Path, text: &str) -> Result<Configuration, Flaw> {
        let name = file.display().to_string();
        let document: Document = tables(&name, text)?;
        let reader = Reader { file, name: &name, text };
        let known = document.known.into_iter().map(|known| reader.known(known));
        let mut configuration = Configuration {
            file: file.to_owned(),
            defaults: reader.settings(&document.defaults, &[])?,
            targets: BTreeMap::new(),
            scenarios: Vec::new(),
            profiles: Vec::new(),
            known: known.collect::<Result<_, _>>()?,
        };
        for (name, table) in &document.targets {
            configuration.targets.insert(name.get_ref().clone(), reader.server(table)?);
        }
        for (name, table) in in_order(&document.scenarios) {
            let word = name.get_ref().as_str();
            if CONTROLS.contains(&word) {
                let says = format!("every night has a run called `{word}` already");
                return Err(reader.flaw(name.span(), says).helped("choose another name"));
            }
            let settings = reader.settings(table, &["expect"])?;
            configuration.scenarios.push((word.to_owned(), settings));
        }
        if configuration.scenarios.is_empty() {
            let help = "say what is tested: [scenarios.kills] with faults = [\"kill\"]";
            return Err(Flaw::whole(&name, "there is no scenario", Some(help.into())));
        }
        let scenarios: Vec<&str> =
            configuration.scenarios.iter().map(|(name, _)| name.as_str()).collect();
        let profiles = in_order(&document.profiles).into_iter();
        let profiles =
            profiles.map(|(name, table)| reader.profile(name.get_ref(), table, &scenarios));
        configuration.profiles = profiles.collect::<Result<_, _>>()?;
        Ok(configuration)
    }

    /// A profile; where the file has none of the usual name, all scenarios as they are.
    pub(crate) fn profile(&self, name: &str) -> Result<Profile, Refusal> {
        let known: Vec<&str> = self.profiles.iter().map(|profile| profile.name.as_str()).collect();
        match self.profiles.iter().find(|profile| profile.name == name) {
            Some(profile) => Ok(profile.clone()),
            None if name == USUAL_PROFILE => {
                Ok(Profile { name: name.to_owned(), ..Profile::default() })
            }
            None => Err(Refusal::Usage(format!(
                "no profile of {} is called `{name}`: {}",
                self.file.display(),
                those_there_are(name, &known)
            ))),
        }
    }
}

/// What was written first comes first.
fn in_order(tables: &BTreeMap<Spanned<String>, Table>) -> Vec<(&Spanned<String>, &Table)> {
    let mut tables: Vec<_> = tables.iter().collect();
    tables.sort_by_key(|(name, _)| name.span().start);
    tables
}

/// Holds tables against what there is.
struct Reader<'a> {
    file: &'a Path,
    name: &'a str,
    text: &'a str,
}

impl Reader<'_> {
    fn flaw(&self, span: Range<usize>, says: impl Into<String>) -> Flaw {
        Flaw::at(self.name, self.text, span, says)
    }

    /// The flags that a table sets. `expect` is known only where `also` has it, as is said of one scenario alone.
    fn settings(&self, table: &Table, also: &[&str]) -> Result<Settings, Flaw> {
        let is_here = |key: &str| key != "expect" || also.contains(&key);
        let mut settings = Settings::new();
        for (key, value) in table {
            let (name, span) = (key.get_ref().as_str(), key.span());
            let Some(flag) = flags::find(name).filter(|flag| is_here(&flag.key)) else {
                let known = flags::of_file().map(|flag| flag.key.as_str());
                let known = known.filter(|key| is_here(key)).chain(also.iter().copied());
                let mut known: Vec<&str> = known.collect();
                known.sort_unstable();
                known.dedup();
                return Err(Flaw::unknown((self.name, self.text, span), name, known));
            };
            let texts = flag.texts(value.get_ref());
            let texts = texts.map_err(|says| self.flaw(value.span(), says))?;
            if let Some((says, help)) = flag.refusal(&texts) {
                let flaw = self.flaw(value.span(), says);
                return Err(help.into_iter().fold(flaw, Flaw::helped));
            }
            let line = self.text[..span.start].matches('\n').count() + 1;
            let texts = texts.into_iter().map(|text| self.resolved(name, text)).collect();
            let origin = Origin::File { line };
            settings.insert(name.to_owned(), Setting { texts, origin });
        }
        Ok(settings)
    }

    /// Paths are seen from the file's folder.
    fn resolved(&self, key: &str, text: String) -> String {
        let is_path = matches!(key, "server" | "other_server")
            || key == "target" && text.to_ascii_lowercase().ends_with(".toml");
        if is_path { self.beside(&text).display().to_string() } else { text }
    }

    fn beside(&self, path: &str) -> PathBuf {
        self.file.parent().unwrap_or(Path::new("")).join(path)
    }

    /// What every run of a server has.
    fn server(&self, table: &Table) -> Result<Scenario, Flaw> {
        const REPOSITORY: &str = "repository";
        let (own, others): (Vec<_>, Vec<_>) =
            table.iter().partition(|(key, _)| key.get_ref() == REPOSITORY);
        let others: Table = others.into_iter().map(|(key, it)| (key.clone(), it.clone())).collect();
        let repository = own.first().map(|(_, value)| match value.get_ref() {
            Value::String(path) => Ok(self.beside(path)),
            _ => Err(self.flaw(value.span(), "`repository` takes the path of a git repository")),
        });
        let settings = self.settings(&others, &[REPOSITORY])?;
        Ok(Scenario { name: String::new(), settings, repository: repository.transpose()? })
    }

    fn known(&self, known: Spanned<Failure>) -> Result<Known, Flaw> {
        let span = known.span();
        let Failure { signature, owner, link, expires } = known.into_inner();
        // Days are compared as texts, so only this form will do: `20270131` is a day as well.
        let is_date =
            expires.parse::<jiff::civil::Date>().is_ok_and(|date| date.to_string() == expires);
        let says = match is_date {
            false => format!("`{expires}` is no day"),
            true if !signature.contains('/') => format!("`{signature}` is no signature"),
            true => return Ok(Known { signature, owner, link, expires }),
        };
        let help = match is_date {
            false => "write it as 2027-01-31",
            true => "copy it from the failure's report: linearizability/stale-read",
        };
        Err(self.flaw(span, says).helped(help))
    }
}

pub(crate) const USUAL_PROFILE: &str = "nightly";
/// What a profile says of the night itself.
pub(crate) const PROFILE_KEYS: [(&str, &str); 5] = [
    ("scenarios", "The names of its scenarios; all where it is left out"),
    ("time_budget", "How long the night may take, such as 60m"),
    ("seeds", "New seeds for each scenario; as many as there is time for where it is left out"),
    ("jobs", "Runs at a time"),
    ("allow_known", "Known failures count as undecided until they expire"),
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
    fn profile(&self, name: &str, table: &Table, scenarios: &[&str]) -> Result<Profile, Flaw> {
        let mut profile = Profile { name: name.to_owned(), ..Profile::default() };
        let mut others = Table::new();
        for (key, value) in table {
            let wrong = |expected: &str| {
                self.flaw(value.span(), format!("`{}` takes {expected}", key.get_ref()))
            };
            let count = || match value.get_ref() {
                Value::Integer(count @ 1..=1_000_000) => Ok(u32::try_from(*count).ok()),
                _ => Err(wrong("a whole number, 1 or more")),
            };
            match (key.get_ref().as_str(), value.get_ref()) {
                ("scenarios", _) => profile.scenarios = self.names(value, scenarios)?,
                ("time_budget", Value::String(text)) => {
                    profile.time_budget = Some(duration(text).map_err(|says| wrong(&says))?);
                }
                ("time_budget", _) => return Err(wrong("a length of time such as \"60m\"")),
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

    fn names(&self, list: &Spanned<Value>, scenarios: &[&str]) -> Result<Vec<String>, Flaw> {
        let texts = |list: &Vec<Value>| -> Option<Vec<String>> {
            list.iter().map(|name| name.as_str().map(str::to_owned)).collect()
        };
        let names = list.get_ref().as_array().and_then(texts).filter(|names| !names.is_empty());
        let Some(names) = names else {
            let says = "`scenarios` takes an array of their names";
            return Err(self.flaw(list.span(), says));
        };
        match names.iter().find(|name| !scenarios.contains(&name.as_str())) {
            None => Ok(names),
            Some(name) => Err(self
                .flaw(list.span(), format!("no scenario is called `{name}`"))
                .helped(those_there_are(name, scenarios))),
        }
    }
}

pub(crate) type Settings = BTreeMap<String, Setting>;

/// What a flag is given, and who says so.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Setting {
    pub(crate) texts: Vec<String>,
    pub(crate) origin: Origin,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    Flag,
    Variable(String),
    File { line: usize },
    Default,
}

impl fmt::Display for Origin {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Origin::Flag => to.write_str("flag"),
            Origin::Variable(name) => to.write_str(name),
            Origin::File { line } => write!(to, "line {line}"),
            Origin::Default => to.write_str("default"),
        }
    }
}

/// What stands above the file: the environment's variables, and above them flags, by their keys.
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

    /// What a flag is given, where it is one value.
    pub(crate) fn text(&self, key: &str) -> Option<&str> {
        self.settings.get(key).and_then(|setting| setting.texts.first()).map(String::as_str)
    }

    #[must_use]
    pub(crate) fn with(mut self, key: &str, text: &str) -> Self {
        let setting = Setting { texts: vec![text.to_owned()], origin: Origin::Default };
        self.settings.insert(key.to_owned(), setting);
        self
    }

    /// The flags of `run` that make it, its plan left out where one is there already.
    pub(crate) fn words(&self, has_plan: bool) -> Vec<String> {
        let is_wanted = |key: &str| {
            // A pass is what `run` hopes for by itself.
            let is_said = key != "expect" || self.expect() != Some("pass");
            is_said && !(has_plan && DRAWN.contains(&key))
        };
        let settings = self.settings.iter().filter(|(key, _)| is_wanted(key));
        settings
            .filter_map(|(key, setting)| Some(find(key)?.words(&setting.texts)))
            .flatten()
            .collect()
    }

    pub(crate) fn time(&self) -> Duration {
        let usual = || find("time").map(|flag| flag.default.as_str());
        let text = self.text("time").or_else(usual).unwrap_or_default();
        // It was read when the file was.
        duration(text).unwrap_or(Duration::from_secs(60))
    }
}

impl Configuration {
    pub(crate) fn scenarios(
        &self,
        profile: &Profile,
        flags: &Flags,
        variable: Variables<'_>,
    ) -> Result<Vec<Scenario>, Refusal> {
        let is_wanted = |name: &String| {
            profile.scenarios.is_empty() || profile.scenarios.iter().any(|wanted| wanted == name)
        };
        let outside = outside(flags, variable)?;
        let wanted = self.scenarios.iter().filter(|(name, _)| is_wanted(name));
        Ok(wanted.map(|(name, own)| self.scenario(name, own, profile, &outside)).collect())
    }

    fn scenario(
        &self,
        name: &str,
        own: &Settings,
        profile: &Profile,
        outside: &Settings,
    ) -> Scenario {
        let mut layers = vec![&self.defaults, own];
        // A control is what the file has: another server in its place would prove nothing.
        if !own.contains_key("expect") {
            layers.extend([&profile.settings, outside]);
        }
        let target = layers.iter().rev().find_map(|layer| layer.get("target"));
        let server = target.and_then(|target| self.targets.get(target.texts.first()?));
        let mut settings = Settings::new();
        for (place, layer) in layers.into_iter().enumerate() {
            settings.extend(layer.clone());
            // What is said of the server stands between what is said of all and of this one.
            if let Some(server) = server.filter(|_| place == 0) {
                settings.extend(server.settings.clone());
            }
        }
        if let Some(server) = server {
            // Its name is the file's; `run` knows what it stands for.
            settings.remove("target");
            let target = server.settings.get("target").cloned();
            settings.extend(target.map(|target| ("target".to_owned(), target)));
        }
        let repository = server.and_then(|server| server.repository.clone());
        Scenario { name: name.to_owned(), settings, repository }
    }
}

/// What the environment says, and above it the command line.
fn outside(flags: &Flags, variable: Variables<'_>) -> Result<Settings, Refusal> {
    let mut settings = Settings::new();
    for flag in of_file() {
        let of_variable = flag.variable.as_ref().and_then(|name| {
            let text = variable(name).filter(|text| !text.is_empty())?;
            Some((text, Origin::Variable(name.clone())))
        });
        let of_flag = flags.get(flag.key.as_str()).map(|text| (text.clone(), Origin::Flag));
        let Some((text, origin)) = of_flag.or(of_variable) else { continue };
        let texts = match flag.takes {
            Takes::Joined(between) => text.split(between).map(str::to_owned).collect(),
            _ => vec![text],
        };
        if let Some((says, help)) = flag.refusal(&texts) {
            let help = help.map(|help| format!("; {help}")).unwrap_or_default();
            return Err(Refusal::Usage(format!("{origin}: {says}{help}")));
        }
        settings.insert(flag.key.clone(), Setting { texts, origin });
    }
    Ok(settings)
}

pub(crate) fn schema() -> Json {
    let flags = |is_wanted: &dyn Fn(&str) -> bool| -> Map<String, Json> {
        let flags = of_file().filter(|flag| is_wanted(&flag.key));
        flags.map(|flag| (flag.key.clone(), of_flag(flag))).collect()
    };
    let table = |properties: Map<String, Json>| json!({"type": "object", "properties": properties, "additionalProperties": false});
    let tables = |says: &str, table: Json| json!({"type": "object", "description": says, "additionalProperties": table});
    let shared = flags(&|key| key != "expect");
    let mut server = shared.clone();
    let repository =
        "The git repository of the server: a failure names the commits since the last pass";
    server.insert("repository".into(), json!({"type": "string", "description": repository}));
    let mut of_profile = shared.clone();
    let own = PROFILE_KEYS.iter().map(|(key, says)| ((*key).to_owned(), of_profile_key(key, says)));
    of_profile.extend(own);
    let known = ["signature", "owner", "link", "expires"];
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
            "scenarios": tables("Runs with a name", table(flags(&|_| true))),
            "profiles": tables("Kinds of nights", table(of_profile)),
            "known": {
                "type": "array",
                "description": "Failures that somebody knows of",
                "items": {
                    "type": "object", "properties": known_keys, "required": known,
                    "additionalProperties": false,
                },
            },
        },
    })
}

fn of_profile_key(key: &str, says: &str) -> Json {
    match key {
        "scenarios" => {
            json!({"type": "array", "items": {"type": "string"}, "minItems": 1, "description": says})
        }
        "allow_known" => json!({"type": "boolean", "description": says}),
        "time_budget" => json!({"type": "string", "description": says}),
        _ => json!({"type": "integer", "minimum": 1, "description": says}),
    }
}

fn of_flag(flag: &Flag) -> Json {
    let one = match flag.values.as_slice() {
        [] => json!({"type": ["string", "number"]}),
        values => json!({"enum": values}),
    };
    let mut schema = match flag.takes {
        Takes::Nothing => json!({"type": "boolean"}),
        Takes::One => one,
        // Several in one text are known to `run` alone.
        Takes::Joined(_) | Takes::Repeated => {
            json!({"anyOf": [{"type": "string"}, {"type": "array", "items": one}]})
        }
    };
    schema["description"] = flag.help.clone().into();
    if !flag.default.is_empty() {
        schema["default"] = flag.default.clone().into();
    }
    schema
}
