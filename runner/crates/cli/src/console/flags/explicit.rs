//! Introspects clap's flag definitions, and remembers the values that the user set. Commands that
//! repeat a run are built from them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};
use whitewater_checker::internal::secrets::redact;

use crate::console::invocation::quoted;

#[derive(Clone, Debug)]
pub(crate) struct Flag {
    /// The key in whitewater.toml, such as `operation_deadline`.
    pub(crate) key: String,
    /// The long flag name, such as `operation-deadline`.
    long: String,
    /// The environment variable that sets this flag.
    pub(crate) variable: Option<String>,
    /// The default value. Empty if there is no fixed default.
    pub(crate) default: String,
    pub(crate) help: String,
    /// The allowed values. Empty if the flag does not have a fixed list.
    pub(crate) values: Vec<String>,
    pub(crate) takes: Arity,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Arity {
    /// A switch without a value.
    Nothing,
    One,
    /// Several values, separated by this character.
    Joined(char),
    /// One value per occurrence; the flag can be repeated.
    Repeated,
}

impl Flag {
    pub(crate) fn all<A: Args>() -> Vec<Flag> {
        let command = A::augment_args(Command::new("it"));
        command.get_arguments().filter_map(Flag::from_arg).collect()
    }

    fn from_arg(argument: &Arg) -> Option<Flag> {
        let defaults = argument.get_default_values().iter();
        let defaults: Vec<_> = defaults.map(|value| value.to_string_lossy()).collect();
        let takes = match (argument.get_action(), argument.get_value_delimiter()) {
            (ArgAction::SetTrue, _) => Arity::Nothing,
            (_, Some(between)) => Arity::Joined(between),
            (ArgAction::Append, None) => Arity::Repeated,
            _ => Arity::One,
        };
        let values = argument.get_possible_values();
        Some(Flag {
            key: argument.get_id().to_string(),
            long: argument.get_long()?.to_owned(),
            variable: argument.get_env().map(|name| name.to_string_lossy().into_owned()),
            default: if takes == Arity::Nothing { "false".into() } else { defaults.join(",") },
            help: argument.get_help().map(ToString::to_string).unwrap_or_default(),
            values: match takes {
                Arity::Nothing => Vec::new(),
                _ => values.iter().map(|value| value.get_name().to_owned()).collect(),
            },
            takes,
        })
    }

    /// The command-line arguments that set this flag to these values.
    pub(crate) fn to_args(&self, texts: &[String]) -> Vec<String> {
        let long = &self.long;
        match self.takes {
            Arity::Nothing => {
                texts.iter().filter(|text| *text == "true").map(|_| format!("--{long}")).collect()
            }
            Arity::Joined(between) => {
                vec![format!("--{long}={}", texts.join(&between.to_string()))]
            }
            Arity::One | Arity::Repeated => {
                texts.iter().map(|text| format!("--{long}={text}")).collect()
            }
        }
    }
}

/// The flag values that the user set, on the command line or in the environment, by key.
///
/// This must be the first field of an arguments struct, because parsing the other fields removes
/// their values from clap's matches.
#[derive(Clone, Debug, Default)]
pub(crate) struct ExplicitFlags(BTreeMap<String, Vec<String>>);

impl Args for ExplicitFlags {
    fn augment_args(command: Command) -> Command {
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}

impl FromArgMatches for ExplicitFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let is_set = |key: &&clap::Id| {
            !matches!(matches.value_source(key.as_str()), None | Some(ValueSource::DefaultValue))
        };
        let explicit = matches.ids().filter(is_set).map(|key| {
            let texts = matches.get_raw(key.as_str()).into_iter().flatten();
            (key.to_string(), texts.map(|text| text.to_string_lossy().into_owned()).collect())
        });
        Ok(Self(explicit.collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl ExplicitFlags {
    pub(crate) fn set(&mut self, key: &str, text: impl ToString) {
        self.0.insert(key.to_owned(), vec![text.to_string()]);
    }

    pub(crate) fn remove(&mut self, key: &str) {
        self.0.remove(key);
    }

    /// Takes the values of the wanted flags from `other`, as far as it has them.
    pub(crate) fn overridden(mut self, other: &Self, is_wanted: impl Fn(&str) -> bool) -> Self {
        self.0.extend(other.0.clone().into_iter().filter(|it| is_wanted(&it.0)));
        self
    }

    pub(crate) fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key)?.first().map(String::as_str)
    }

    pub(crate) fn add<'a>(&mut self, key: &str, texts: impl Iterator<Item = &'a String>) {
        self.0.entry(key.to_owned()).or_default().extend(texts.cloned());
    }

    /// Adds the defaults of the flags in `keys` that were not set, because another build may have
    /// different defaults.
    pub(crate) fn fill_defaults(&mut self, flags: &[Flag], keys: &[&str]) {
        let unset =
            flags.iter().filter(|flag| !flag.default.is_empty() && !self.0.contains_key(&flag.key));
        let unset: Vec<_> = unset.filter(|flag| keys.contains(&flag.key.as_str())).collect();
        unset.into_iter().for_each(|flag| self.set(&flag.key, &flag.default));
    }

    /// Applies `resolved` to the values that are file paths.
    pub(crate) fn with_paths(mut self, resolved: impl Fn(&Path) -> PathBuf) -> Self {
        for key in ["target", "server", "other_server"] {
            for text in self.0.get_mut(key).into_iter().flatten() {
                if Path::new(text).is_file() {
                    *text = resolved(Path::new(text)).display().to_string();
                }
            }
        }
        self
    }

    /// Replaces each secret in the server's arguments with its placeholder, which a run expands again. The target must have
    /// been loaded, because it says what is secret.
    pub(crate) fn without_secrets(mut self) -> Self {
        for key in ["server_arg", "a_server_arg", "b_server_arg"] {
            for text in self.0.get_mut(key).into_iter().flatten() {
                *text = redact(text).into_owned();
            }
        }
        self
    }

    /// The arguments that reproduce these values, in the order of `flags`.
    pub(crate) fn to_args(&self, flags: &[Flag], is_wanted: impl Fn(&str) -> bool) -> Vec<String> {
        let wanted = flags.iter().filter(|flag| is_wanted(&flag.key));
        wanted.filter_map(|flag| Some(flag.to_args(self.0.get(&flag.key)?))).flatten().collect()
    }

    /// Like [`Self::to_args`], but in the form a person would type: `--flag value`.
    pub(crate) fn to_split_args(
        &self,
        flags: &[Flag],
        is_wanted: impl Fn(&str) -> bool,
    ) -> Vec<String> {
        let apart = |word: String| match word.split_once('=') {
            // Optional values and values that look like flags need the `=`.
            Some((flag, value)) if flag != "--fail-fast" && !value.starts_with('-') => {
                vec![flag.to_owned(), value.to_owned()]
            }
            _ => vec![word],
        };
        self.to_args(flags, is_wanted).into_iter().flat_map(apart).collect()
    }

    /// Like [`Self::to_split_args`], but quoted for a shell and joined into one line.
    pub(crate) fn to_shell_line(&self, flags: &[Flag], is_wanted: impl Fn(&str) -> bool) -> String {
        let words = self.clone().without_secrets().to_split_args(flags, is_wanted);
        words.iter().map(|word| quoted(word)).collect::<Vec<_>>().join(" ")
    }
}
