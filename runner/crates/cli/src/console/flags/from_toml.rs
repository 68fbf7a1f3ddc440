//! Reads the keys of whitewater.toml as flags of `run`.
//!
//! Each key is validated by its flag's parser, so a new flag is available in the file automatically.

use clap::error::{ContextKind, ContextValue};
use toml::Value;
use whitewater_target::description::suggest_names;

use super::explicit::{Arity, Flag};
use super::reword_parse_error;
use super::run::{RUN, matches};

/// The flags that whitewater.toml cannot set: output options, and options that differ from run to
/// run.
const NOT_IN_FILE: [&str; 11] = [
    "reproducer",
    "jobs",
    "seed",
    "search",
    "covered",
    "plan",
    "runs_dir",
    "part",
    "json",
    "quiet",
    "shrink",
];

/// The flags that whitewater.toml can set.
pub(crate) fn configurable() -> impl Iterator<Item = &'static Flag> {
    RUN.iter().filter(|flag| !NOT_IN_FILE.contains(&flag.key.as_str()))
}

pub(crate) fn find(key: &str) -> Option<&'static Flag> {
    configurable().find(|flag| flag.key == key)
}

/// A TOML value has the wrong type for its flag.
#[derive(Debug, thiserror::Error)]
#[error("`{key}` must be {expected}")]
pub(crate) struct WrongType {
    key: String,
    expected: &'static str,
}

impl Flag {
    /// Converts a TOML value to this flag's values.
    pub(crate) fn values_from_toml(&self, value: &Value) -> Result<Vec<String>, WrongType> {
        let expected = match self.takes {
            Arity::Nothing => "true or false",
            Arity::One => "a string or a number",
            Arity::Joined(_) | Arity::Repeated => "a string or an array of strings",
        };
        let wrong = || WrongType { key: self.key.to_string(), expected };
        let one = |value: &Value| match value {
            Value::String(text) => Ok(text.clone()),
            Value::Integer(number) => Ok(number.to_string()),
            Value::Float(number) => Ok(number.to_string()),
            _ => Err(wrong()),
        };
        match (self.takes, value) {
            (Arity::Nothing, Value::Boolean(is_on)) => Ok(vec![is_on.to_string()]),
            (Arity::Nothing, _) => Err(wrong()),
            (Arity::Joined(_) | Arity::Repeated, Value::Array(list)) => {
                list.iter().map(one).collect()
            }
            (_, value) => Ok(vec![one(value)?]),
        }
    }

    /// Validates values for this flag. Returns an error message and an optional hint if they are
    /// invalid.
    pub(crate) fn validate(&self, texts: &[String]) -> Option<(String, Option<String>)> {
        let is_switch = |text: &&String| matches!(text.as_str(), "true" | "false");
        if let (Arity::Nothing, Some(text)) = (self.takes, texts.iter().find(|it| !is_switch(it))) {
            let message = format!("invalid value `{text}` for `{}`", self.key);
            return Some((message, Some("use true or false".into())));
        }
        let error = matches(&self.to_args(texts)).err()?;
        let value = match error.get(ContextKind::InvalidValue) {
            Some(ContextValue::String(value)) => value.clone(),
            _ => texts.join(","),
        };
        let message = format!("invalid value `{value}` for `{}`", self.key);
        Some(match std::error::Error::source(&error) {
            Some(reason) => {
                (format!("{message}: {}", reword_parse_error(&reason.to_string())), None)
            }
            None => {
                let known: Vec<&str> = self.values.iter().map(String::as_str).collect();
                (message, (!known.is_empty()).then(|| suggest_names(&value, &known)))
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(key: &str, value: &str) -> String {
        let flag = find(key).unwrap();
        let refusal = flag.validate(&[value.to_owned()]);
        refusal
            .map(|(message, help)| format!("{message}; {}", help.unwrap_or_default()))
            .unwrap_or_default()
    }

    #[test]
    fn values_are_validated_by_the_parsers_of_run() {
        assert!(
            refusal("nodes", "0").contains("invalid value `0` for `nodes`: 0 is not in 1..=15")
        );
        assert!(refusal("nodes", "many").contains("expected a whole number, 0 or more"));
        assert!(refusal("time", "20").contains("such as 300ms, 20s or 5m"));
        let faults = refusal("faults", "kil");
        assert!(
            faults.contains("invalid value `kil` for `faults`; did you mean `kill`?"),
            "{faults}"
        );
        assert!(refusal("expect", "violation:vote-onec").contains("did you mean vote-once?"));
        assert!(refusal("journal", "1").contains("use true or false"));
        assert_eq!(refusal("journal", "false"), "");
        assert_eq!(refusal("time", "20s") + &refusal("slo", "p99<50ms"), "");
    }

    #[test]
    fn toml_values_become_arguments() {
        let words = |key: &str, value: &str| {
            let table: toml::Table = toml::from_str(&format!("it = {value}")).unwrap();
            let flag = find(key).unwrap();
            flag.values_from_toml(&table["it"]).map(|texts| flag.to_args(&texts).join(" "))
        };
        assert_eq!(words("faults", "['kill', 'pause']").unwrap(), "--faults=kill,pause");
        assert_eq!(words("faults", "'kill,pause'").unwrap(), "--faults=kill,pause");
        assert_eq!(words("nodes", "5").unwrap(), "--nodes=5");
        assert_eq!(words("journal", "true").unwrap(), "--journal");
        assert_eq!(words("journal", "false").unwrap(), "");
        let repeated = words("server_arg", "['--a=1', 'b']").unwrap();
        assert_eq!(repeated, "--server-arg=--a=1 --server-arg=b");
        for (key, wrong) in [("journal", "'yes'"), ("nodes", "[1]"), ("time", "{ s = 1 }")] {
            assert!(words(key, wrong).unwrap_err().to_string().contains("must be"), "{key}");
        }
        assert!(find("seed").is_none() && find("quiet").is_none(), "the campaign sets these");
    }
}
