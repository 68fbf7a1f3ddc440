//! Everything besides the server on which a reproducer's rate depends, as digests.
//!
//! If the build that failed is gone, the stored rate stands for it. A run that passes then shows a fix only if it was the
//! same test. Otherwise a forgotten variable, or a target file that no longer sees the bug, would look like one.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::json;
use whitewater_target::internal::inputs_of;

use super::Reproducer;
use crate::machine::environment::fingerprint;

const TARGET: &str = "target";
const TEST: &str = "test";

/// A digest for the target file, for the reproducer's own test, and for each `env.NAME`. Reproducers of release eab67bb9 have none.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Conditions(BTreeMap<String, String>);

impl Conditions {
    /// Those under which `reproducer` would now run with the target of this name.
    pub fn now(reproducer: &Reproducer, target: &str) -> Self {
        Self::with_variables(reproducer, target, |name| std::env::var(name).ok())
    }

    fn with_variables(
        reproducer: &Reproducer,
        target: &str,
        variable: impl Fn(&str) -> Option<String>,
    ) -> Self {
        let digest = |text: String| format!("{:08x}", crc32fast::hash(text.as_bytes()));
        let (settings, names) = inputs_of(target);
        let Reproducer { signature, program, flags, deterministic, .. } = reproducer;
        // Known findings are left out, because users add them between two comparisons.
        let own = super::Settings { known: Vec::new(), ..reproducer.settings.clone() };
        let test = super::table(&json!(own))
            + &json!([signature, program, flags, deterministic]).to_string();
        let target = settings.map_or_else(|| target.to_owned(), |it| it.to_string());
        let variables = names.into_iter().map(|name| {
            let value =
                variable(&name).map_or("unset".into(), |it| format!("{:04x}", fingerprint(&it)));
            (format!("env.{name}"), value)
        });
        Self(
            [(TARGET.into(), digest(target)), (TEST.into(), digest(test))]
                .into_iter()
                .chain(variables)
                .collect(),
        )
    }

    pub fn are_unknown(&self) -> bool {
        self.0.is_empty()
    }

    /// Names the first of these that differs `now`.
    pub fn first_change(&self, now: &Self) -> Option<String> {
        // A changed target file may name other variables, so it comes first.
        let changed = self.0.iter().rfind(|(key, then)| now.0.get(*key) != Some(then))?;
        Some(match changed.0.as_str() {
            TARGET => "the target file".into(),
            TEST => "the reproducer's test".into(),
            key => format!("the variable {}", key.trim_start_matches("env.")),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_change_is_noticed_except_for_comments_builds_and_known_findings() {
        const FILE: &str = include_str!("example.toml");
        const STORE: &str = "command = 'store {env.MODE:-direct}'\n";
        let folder = tempfile::tempdir().unwrap();
        let conditions = |file: &str, target: &str, mode: Option<&str>| {
            let path = folder.path().join("t.toml");
            std::fs::write(&path, target).unwrap();
            let own = Reproducer::parse("f", file).unwrap();
            Conditions::with_variables(&own, path.to_str().unwrap(), |_| mode.map(Into::into))
        };
        let then = conditions(FILE, STORE, Some("batched"));
        let change = |file, target, mode| {
            then.first_change(&conditions(file, target, mode)).unwrap_or_default()
        };
        for mode in [None, Some("direct")] {
            assert_eq!(change(FILE, STORE, mode), "the variable MODE");
        }
        let (relaxed, harmless) = (
            format!("{STORE}times.liveness = '9s'"),
            format!("# A comment\n{STORE}[build]\ncommand = 'make'\n[[known]]\nsignature = 'a/c'"),
        );
        assert_eq!(change(FILE, &relaxed, Some("batched")), "the target file");
        assert_eq!(change(FILE, &harmless, Some("batched")), "");
        let edits = [
            ("a/b", "a/c"),
            ("kill on", "pause on"),
            ("nodes = 3", "nodes = 5"),
            ("=-x", "=-y"),
            ("ic = true", "ic = false"),
        ];
        for edited in edits.map(|(old, new)| FILE.replace(old, new)) {
            let now = conditions(&edited, STORE, Some("batched"));
            assert_eq!(then.first_change(&now).unwrap(), "the reproducer's test", "{edited}");
        }
    }
}
