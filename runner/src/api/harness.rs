//! What the test harness and the environment say about the running test.

use std::path::{Path, PathBuf};
use std::time::Duration;

use whitewater_checker::run::custom::Test;
use whitewater_reports::quoted;
use whitewater_schedule::timing::parse_duration;

use super::error::Error;
use super::test_runs::TestRuns;

const SEED: &str = "WHITEWATER_SEED";
const TIME: &str = "WHITEWATER_TIME";
const DETERMINISTIC: &str = "WHITEWATER_DETERMINISTIC";
const RUNS_DIR: &str = "WHITEWATER_RUNS_DIR";

/// The running test, and the settings that the environment overrides.
#[derive(Debug, Default)]
pub(super) struct Harness {
    pub(super) name: Option<String>,
    package: Option<String>,
    pub(super) seed: Option<u64>,
    pub(super) time: Option<Duration>,
    pub(super) runs_dir: Option<PathBuf>,
    pub(super) is_deterministic: bool,
    pub(super) runs: TestRuns,
}

impl Harness {
    /// Must be called on the test's thread, which the harness names after the test.
    pub(super) fn current() -> Result<Self, Error> {
        Self::from(std::thread::current().name(), |name| std::env::var(name).ok())
    }

    fn from(
        thread: Option<&str>,
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<Self, Error> {
        let variable = |name: &str| variable(name).filter(|value| !value.is_empty());
        let invalid =
            |name, value: &str, why: &str| Error::Config(format!("{name}={value}: {why}"));
        let seed =
            |it: String| it.parse().map_err(|_| invalid(SEED, &it, "expected a whole number"));
        let time =
            |it: String| parse_duration(&it).map_err(|why| invalid(TIME, &it, &why.to_string()));
        let switch = |it: String| {
            it.parse().map_err(|_| invalid(DETERMINISTIC, &it, "expected true or false"))
        };
        // A runtime's worker threads have names with a dash, which no test has.
        let thread = thread.filter(|name| *name != "main" && !name.contains('-'));
        Ok(Self {
            name: variable("NEXTEST_TEST_NAME").or(thread.map(Into::into)),
            package: variable("CARGO_PKG_NAME"),
            seed: variable(SEED).map(seed).transpose()?,
            time: variable(TIME).map(time).transpose()?,
            runs_dir: variable(RUNS_DIR).map(Into::into),
            is_deterministic: variable(DETERMINISTIC).map(switch).transpose()?.unwrap_or(false),
            runs: TestRuns::next(),
        })
    }

    /// The test's name, and the command that runs it with this seed.
    pub(super) fn test(&self, seed: u64) -> Test {
        let time = self.time.map(|time| format!(" {TIME}={}ms", time.as_millis()));
        let package = self.package.as_deref().map(|it| format!(" -p {}", quoted(it)));
        let name =
            self.name.as_deref().map(|it| format!(" -- --exact --include-ignored {}", quoted(it)));
        let [time, package, name] = [time, package, name].map(Option::unwrap_or_default);
        let mode =
            if self.is_deterministic { format!(" {DETERMINISTIC}=true") } else { String::new() };
        let command = format!("{SEED}={seed}{time}{mode} cargo test{package}{name}");
        Test::new(self.name.as_deref().unwrap_or("(unnamed)"), command)
    }
}

/// `whitewater` in Cargo's build folder, or `runs` if there is none.
pub(super) fn default_runs_dir() -> PathBuf {
    let executable = std::env::current_exe().unwrap_or_default();
    let variable = |name: &str| std::env::var_os(name).filter(|it| !it.is_empty()).map(Into::into);
    build_folder(&executable, variable).map_or_else(|| "runs".into(), |it| it.join("whitewater"))
}

/// The build folder that contains `executable`, or else that of the package's workspace. A doctest
/// is built elsewhere, and Cargo tags only a build folder that it has created itself.
fn build_folder(executable: &Path, variable: impl Fn(&str) -> Option<PathBuf>) -> Option<PathBuf> {
    let above = |path: &Path, file: &str| {
        path.ancestors().find(|folder| folder.join(file).is_file()).map(Path::to_owned)
    };
    above(executable, "CACHEDIR.TAG").or_else(|| {
        let workspace = above(&variable("CARGO_MANIFEST_DIR")?, "Cargo.lock")?;
        Some(workspace.join(variable("CARGO_TARGET_DIR").unwrap_or("target".into())))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn harness(thread: &str, variables: &[(&str, &str)]) -> Result<Harness, Error> {
        let variable = |name: &str| Some(variables.iter().find(|it| it.0 == name)?.1.to_owned());
        Harness::from(Some(thread), variable)
    }

    #[test]
    fn the_printed_command_runs_only_this_test_with_the_same_seed_and_time() {
        let named = harness("kv::survives", &[("CARGO_PKG_NAME", "kv"), (TIME, "2m"), (SEED, "")]);
        assert_eq!(
            named.unwrap().test(7).command,
            "WHITEWATER_SEED=7 WHITEWATER_TIME=120000ms cargo test -p kv -- --exact --include-ignored kv::survives"
        );
        for thread in ["main", "tokio-rt-worker"] {
            assert_eq!(
                harness(thread, &[]).unwrap().test(7).command,
                "WHITEWATER_SEED=7 cargo test"
            );
        }
    }

    #[test]
    fn a_doctest_uses_the_build_folder_of_its_workspace() {
        let root = tempfile::tempdir().unwrap();
        let (root, package) = (root.path(), root.path().join("kv"));
        std::fs::create_dir(root.join("out")).unwrap();
        for file in ["Cargo.lock", "out/CACHEDIR.TAG"] {
            std::fs::write(root.join(file), "").unwrap();
        }
        let found = |executable: &Path, target_dir: Option<&str>| {
            build_folder(executable, |name| match name {
                "CARGO_MANIFEST_DIR" => Some(package.clone()),
                _ => target_dir.map(Into::into),
            })
        };
        let doctest = Path::new("/rustdoctest/rust_out");
        assert_eq!(found(&root.join("out/debug/test"), None), Some(root.join("out")));
        assert_eq!(found(doctest, None), Some(root.join("target")));
        assert_eq!(found(doctest, Some("/build")), Some("/build".into()));
        assert_eq!(build_folder(doctest, |_| None), None);
    }

    #[test]
    fn an_invalid_variable_is_named_and_not_ignored() {
        let error = |name, value| harness("t", &[(name, value)]).unwrap_err().to_string();
        assert_eq!(error(SEED, "abc"), "WHITEWATER_SEED=abc: expected a whole number");
        assert!(error(TIME, "20").starts_with("WHITEWATER_TIME=20: expected a duration"));
    }
}
