//! Finds target files: the built-in targets, the templates for `whitewater init`, and files given
//! by path.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use super::description::{ClientSection, FileError, TargetFile, read, read_without_client};
use super::template::secrets;
use super::third_party::{Programs, ThirdPartyTarget};
use super::{ServerBuild, build};
use whitewater_checker::internal::text_of;
use whitewater_processes::Spawner;

/// Why a target could not be loaded or built.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LoadError {
    #[error(
        "unknown target `{0}`: use one of {names}, or the path of a .toml target file",
        names = super::names().collect::<Vec<_>>().join(", ")
    )]
    UnknownTarget(String),
    #[error("the target `{0}` exists only on the command line")]
    CommandLineOnly(String),
    #[error("could not unpack the files of target {name}: {error}")]
    Unpack { name: String, error: io::Error },
    #[error("could not read {file}: {error}")]
    Read { file: String, error: io::Error },
    #[error("could not resolve the path {file}: {error}")]
    Resolve { file: String, error: io::Error },
    #[error("could not start a thread: {0}")]
    Thread(io::Error),
    #[error("could not find the current folder: {0}")]
    CurrentFolder(io::Error),
    #[error(transparent)]
    File(#[from] FileError),
    #[error(transparent)]
    Build(#[from] build::BuildError),
    #[error("--etcd-reads applies only to targets with [client.etcd], and {file} has none")]
    NotEtcd { file: String },
    #[error(
        "[build] program {program} is an absolute path, so every revision would use the same file; \
         make it relative to the folder of {file}"
    )]
    AbsoluteProgram { file: String, program: PathBuf },
    #[error(
        "{file} has no [build] section, and its server is not a file of this revision; add one with \
         `command` and `program` so that each revision can be built"
    )]
    NoBuildSection { file: String },
}

/// A built-in target.
struct BuiltIn {
    name: &'static str,
    text: &'static str,
    /// The files that the target file refers to, as name and contents.
    programs: &'static [(&'static str, &'static str)],
}

const BUILT_IN: [BuiltIn; 10] = [
    BuiltIn { name: "etcd", text: include_str!("../builtin/etcd.toml"), programs: &[] },
    BuiltIn { name: "consul", text: include_str!("../builtin/consul.toml"), programs: &[] },
    BuiltIn {
        name: "zookeeper",
        text: include_str!("../builtin/zookeeper.toml"),
        programs: &[("zookeeper_shim.py", include_str!("../builtin/zookeeper_shim.py"))],
    },
    BuiltIn {
        name: "pysyncobj",
        text: include_str!("../builtin/pysyncobj.toml"),
        programs: &[("pysyncobj_kv.py", include_str!("../builtin/pysyncobj_kv.py"))],
    },
    BuiltIn {
        name: "nats",
        text: include_str!("../builtin/nats.toml"),
        programs: &[("nats_shim.py", include_str!("../builtin/nats_shim.py"))],
    },
    BuiltIn {
        name: "ovsdb",
        text: include_str!("../builtin/ovsdb.toml"),
        programs: &[
            ("ovsdb_shim.py", include_str!("../builtin/ovsdb_shim.py")),
            ("ovsdb_kv.ovsschema", include_str!("../builtin/ovsdb_kv.ovsschema")),
        ],
    },
    BuiltIn { name: "redis", text: include_str!("../builtin/redis.toml"), programs: &[] },
    BuiltIn {
        name: "postgres",
        text: include_str!("../builtin/postgres.toml"),
        programs: &[("postgres.sh", include_str!("../builtin/postgres.sh"))],
    },
    BuiltIn {
        name: "mariadb",
        text: include_str!("../builtin/mariadb.toml"),
        programs: &[
            ("mariadb.sh", include_str!("../builtin/mariadb.sh")),
            ("mariadb_shim.py", include_str!("../builtin/mariadb_shim.py")),
        ],
    },
    BuiltIn {
        name: "minimal",
        text: include_str!("../builtin/minimal.toml"),
        programs: &[("minimal.py", include_str!("../builtin/minimal.py"))],
    },
];

pub(super) fn names() -> impl Iterator<Item = &'static str> {
    BUILT_IN.iter().map(|built_in| built_in.name)
}

/// The commented template for each kind of client.
const TEMPLATES: [(&str, &str); 8] = [
    ("http", include_str!("../kinds/http.toml")),
    ("grpc", include_str!("../kinds/grpc.toml")),
    ("resp", include_str!("../kinds/resp.toml")),
    ("shim", include_str!("../kinds/shim.toml")),
    ("command", include_str!("../kinds/command.toml")),
    ("etcd", include_str!("../kinds/etcd.toml")),
    ("postgres", include_str!("../kinds/postgres.toml")),
    ("maelstrom", include_str!("../kinds/maelstrom.toml")),
];

/// The program that belongs to the template `shim`.
pub const SHIM_TEMPLATE: &str = include_str!("../kinds/shim.py");

/// The kinds of target file for which there is a template.
pub fn kinds() -> impl Iterator<Item = &'static str> {
    TEMPLATES.iter().map(|(name, _)| *name)
}

/// The commented template for one kind of target file.
pub fn template_for(kind: &str) -> Option<&'static str> {
    TEMPLATES.iter().find(|(name, _)| *name == kind).map(|(_, text)| *text)
}

/// Loads a built-in target by name, or a target file by a path that ends in `.toml`.
pub(super) fn find(
    name: &str,
    build: &ServerBuild,
    has_client: bool,
) -> Result<ThirdPartyTarget, LoadError> {
    if let Some(built_in) = BUILT_IN.iter().find(|built_in| built_in.name == name) {
        let file = format!("{name}.toml");
        let description = parse_target_file(&file, built_in.text, build, has_client)?;
        let programs =
            unpack(built_in).map_err(|error| LoadError::Unpack { name: name.to_owned(), error })?;
        return Ok(ThirdPartyTarget::new(name, description, programs, build.clone()));
    }
    let path = Path::new(name);
    if path.extension().is_none_or(|extension| !extension.eq_ignore_ascii_case("toml")) {
        return Err(LoadError::UnknownTarget(name.to_owned()));
    }
    let text = read_text(name)?;
    let description = parse_target_file(name, &text, build, has_client)?;
    let path = std::path::absolute(path)
        .map_err(|error| LoadError::Resolve { file: name.to_owned(), error })?;
    let folder = path.parent().unwrap_or(Path::new("/")).to_owned();
    #[cfg(feature = "grpc")]
    description.api.load(&folder)?;
    let stem = path.file_stem().map(|stem| stem.to_string_lossy().into_owned()).unwrap_or_default();
    let mut build = build.clone();
    if let (Some(section), None) = (&description.build, &build.program) {
        let spawner = Spawner::new().map_err(LoadError::Thread)?;
        build.program = Some(build::build(&spawner, section, &folder)?);
    }
    Ok(ThirdPartyTarget::new(&stem, description, Programs::beside(&folder), build))
}

/// Loads a target from the content of a target file.
pub(super) fn from_text(
    name: &str,
    parts: &[String],
    build: &ServerBuild,
    has_client: bool,
) -> Result<ThirdPartyTarget, LoadError> {
    let file = "the test's Server";
    let mut description = match parts {
        [text] => parse_target_file(file, text, build, has_client)?,
        parts => {
            parts.iter().for_each(|part| secrets::note_labels(part));
            crate::description::read_merged(file, parts, &read_variable)?
        }
    };
    if description.build.is_some() {
        let warning = "[build] has no effect, because `Server::new` names the program to run";
        description.warnings.push(warning.to_owned());
    }
    let here = std::env::current_dir().map_err(LoadError::CurrentFolder)?;
    #[cfg(feature = "grpc")]
    description.api.load(&here)?;
    Ok(ThirdPartyTarget::new(name, description, Programs::beside(&here), build.clone()))
}

/// Runs the `[build]` command of the target file `name` in the folder `here`, typically a checkout
/// of another revision.
///
/// # Errors
/// Returns a message if the build fails, or if there is no `[build]` section and `here` lacks the server's script.
pub fn build_in_folder(spawner: &Spawner, name: &str, here: &Path) -> Result<PathBuf, String> {
    build_revision(spawner, name, here).map_err(|error| error.to_string())
}

/// The program that the `[build]` section of the target file `name` has produced, if it exists.
pub fn built_program(name: &str) -> Option<PathBuf> {
    build_output(name).filter(|it| it.is_file())
}

/// Where the `[build]` section of the target file `name` puts its program.
pub fn build_output(name: &str) -> Option<PathBuf> {
    // Any other name is that of a built-in target.
    Path::new(name).extension()?;
    let file =
        parse_target_file(name, &read_text(name).ok()?, &ServerBuild::default(), false).ok()?;
    Some(std::path::absolute(name).ok()?.parent()?.join(file.build?.program))
}

fn build_revision(spawner: &Spawner, name: &str, here: &Path) -> Result<PathBuf, LoadError> {
    let file = name.to_owned();
    let description = parse_target_file(name, &read_text(name)?, &ServerBuild::default(), false)?;
    match description.build {
        Some(section) if section.program.is_absolute() => {
            Err(LoadError::AbsoluteProgram { file, program: section.program })
        }
        Some(section) => Ok(build::build(spawner, &section, here)?),
        None => crate::script::server_in(here, &description.command.sources())
            .ok_or(LoadError::NoBuildSection { file }),
    }
}

fn read_text(file: &str) -> Result<String, LoadError> {
    text_of(Path::new(file)).map_err(|error| LoadError::Read { file: file.to_owned(), error })
}

static VARIABLES_READ: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// The names of the environment variables that target files have looked up in this process.
pub fn variables_read() -> BTreeSet<String> {
    VARIABLES_READ.lock().unwrap_or_else(PoisonError::into_inner).clone()
}

/// Whether the value of a variable that a target file reads must not be stored. Nothing says which variables are
/// secret, so all are, except for paths and for the settings of the built-in targets.
pub fn is_secret(name: &str, value: &str) -> bool {
    let is_setting = BUILT_IN.iter().any(|it| it.text.contains(&format!("{{env.{name}:-")));
    let is_path = value.starts_with('/') && Path::new(value).exists();
    !(is_setting || is_path || value.is_empty())
}

fn read_variable(name: &str) -> Option<String> {
    VARIABLES_READ.lock().unwrap_or_else(PoisonError::into_inner).insert(name.to_owned());
    let value = std::env::var(name).ok()?;
    if is_secret(name, &value) {
        secrets::hide(&format!("env.{name}"), &value);
    }
    Some(value)
}

/// The `{env.NAME}` placeholders in a text. The first group is the name.
static PLACEHOLDER: std::sync::LazyLock<regex::Regex> = std::sync::LazyLock::new(|| {
    regex::Regex::new(r"\{env\.([A-Za-z0-9_]+)(\})?").expect("the pattern is valid")
});

/// What a target's tests depend on besides the server: the settings in its file, and the variables that it names. A built-in
/// target has only variables, and a file that cannot be read has neither.
pub fn inputs_of(name: &str) -> (Option<serde_json::Value>, BTreeSet<String>) {
    let built_in = BUILT_IN.iter().find(|it| it.name == name).map(|it| it.text.to_owned());
    let is_file = built_in.is_none();
    let text = built_in.or_else(|| Path::new(name).extension().and(read_text(name).ok()));
    let parse = |text: String| crate::description::from_toml::<serde_json::Value>(name, &text).ok();
    let Some(mut settings) = text.and_then(parse) else { return Default::default() };
    // `build` belongs to the server, and a comparison checks known findings itself.
    settings
        .as_object_mut()
        .into_iter()
        .for_each(|it| it.retain(|key, _| !["build", "known"].contains(&key.as_str())));
    let names =
        PLACEHOLDER.captures_iter(&settings.to_string()).map(|it| it[1].to_owned()).collect();
    (is_file.then_some(settings), names)
}

/// Replaces each `{env.NAME}` in a server's argument, as in a target file.
///
/// # Errors
/// Returns the name of a variable that is not set.
pub fn expand_variables(text: &str) -> Result<String, String> {
    let mut missing = None;
    let expanded = PLACEHOLDER.replace_all(text, |it: &regex::Captures<'_>| match it.get(2) {
        None => it[0].to_owned(),
        Some(_) => {
            read_variable(&it[1]).unwrap_or_else(|| missing.insert(it[1].to_owned()).clone())
        }
    });
    missing.map_or(Ok(expanded.into_owned()), Err)
}

fn parse_target_file(
    name: &str,
    text: &str,
    build: &ServerBuild,
    has_client: bool,
) -> Result<TargetFile, LoadError> {
    secrets::note_labels(text);
    let read = if has_client { read_without_client } else { read };
    let read = read(name, text, &read_variable);
    let mut description = read?;
    match (&mut description.client, build.etcd_reads) {
        (Some(ClientSection::Etcd(own, _)), Some(reads)) => *own = reads,
        (_, Some(_)) => return Err(LoadError::NotEtcd { file: name.to_owned() }),
        (_, None) => {}
    }
    Ok(description)
}

/// Writes the target's files to a temporary folder that lives as long as the target and its
/// clients.
fn unpack(built_in: &BuiltIn) -> io::Result<Programs> {
    let folder = tempfile::Builder::new().prefix("whitewater-target-").tempdir()?;
    for (name, text) in built_in.programs {
        std::fs::write(folder.path().join(name), text)?;
    }
    Ok(Programs::own(folder))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Target;

    #[test]
    fn every_built_in_target_loads() {
        for built_in in &BUILT_IN {
            let target = find(built_in.name, &ServerBuild::default(), false)
                .unwrap_or_else(|error| panic!("{error}"));
            assert_eq!(target.name(), built_in.name);
            assert!(target.profile().offers.has(crate::OperationKind::Cas), "{}", built_in.name);
        }
    }

    /// Real log lines: some report corruption, others a routine repair after a crash.
    #[test]
    fn panic_patterns_match_corruption_but_not_routine_repairs() {
        for (name, line, is_panic) in [
            (
                "etcd",
                r#""msg":"failed to read WAL, cannot be repaired","error":"walpb: crc mismatch""#,
                true,
            ),
            ("etcd", "etcdserver: read wal error (wal: crc mismatch) and cannot be repaired", true),
            (
                "etcd",
                "panic: tocommit(9) is out of range [lastIndex(8)]. Was the raft log corrupted, …",
                true,
            ),
            ("etcd", r#""msg":"alarm raised","alarm":"CORRUPT","from":"8e9e05c52164694d""#, true),
            ("etcd", "etcdserver: alarm CORRUPT raised by peer 8e9e05c52164694d", true),
            ("etcd", "etcdmain: 8e9e05c52164694d found data inconsistency with peers", true),
            ("etcd", r#""msg":"alarm raised","alarm":"NOSPACE","from":"8e9e05c52164694d""#, false),
            ("etcd", r#""msg":"repaired WAL","error":"unexpected EOF""#, false),
            ("etcd", r#""msg":"failed to read a snap file","error":"snap: crc mismatch""#, false),
            ("nats", "[ERR] RAFT [x - S-R5F-y] Critical write error: short write", true),
            (
                "nats",
                "[ERR] JetStream failed to store a msg on stream '$G > KV_b': short write",
                true,
            ),
            ("nats", "[WRN] RAFT [x - S-R5F-y] Corrupt WAL, will truncate", false),
            ("nats", "[WRN] Recovering stream state from index errored: corrupt state file", false),
        ] {
            let panics = find(name, &ServerBuild::default(), false).unwrap().profile().panics;
            let fits = |pattern: &String| regex::Regex::new(pattern).unwrap().is_match(line);
            assert_eq!(panics.iter().any(fits), is_panic, "{name}: {line}");
        }
    }

    #[test]
    fn the_extension_of_a_target_file_may_be_upper_case() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("Store.TOML");
        std::fs::write(&file, template_for("http").unwrap()).unwrap();
        assert_eq!(
            find(file.to_str().unwrap(), &ServerBuild::default(), false).unwrap().name(),
            "Store"
        );
    }

    #[test]
    fn an_unknown_target_name_lists_the_valid_ones() {
        let error = find("etdc", &ServerBuild::default(), false).unwrap_err().to_string();
        assert!(error.contains("unknown target `etdc`: use one of bundled, etcd"), "{error}");
        let error =
            find("/nowhere/x.toml", &ServerBuild::default(), false).unwrap_err().to_string();
        assert!(error.contains("read /nowhere/x.toml"), "{error}");
    }

    /// Uncomments the TOML lines of a template and leaves its prose alone.
    fn uncommented(text: &str) -> String {
        let is_key = |line: &str| {
            let word = line.split(['=', ' ']).next().unwrap_or_default();
            line.starts_with('[')
                || line.contains(" = ") && word.chars().all(|c| c == '_' || c.is_ascii_lowercase())
        };
        let lines = text.lines().map(|line| match line.strip_prefix("# ") {
            Some(rest) if is_key(rest) => rest.to_owned(),
            _ => line.to_owned(),
        });
        lines.collect::<Vec<_>>().join("\n")
    }

    #[test]
    fn every_template_parses_with_and_without_its_commented_out_keys() {
        for (kind, text) in TEMPLATES {
            let none = |_: &str| None;
            read(kind, text, &none).unwrap_or_else(|error| panic!("{kind}: {error}"));
            let whole = uncommented(text);
            assert_ne!(whole, text, "{kind}");
            read(kind, &whole, &none).unwrap_or_else(|error| panic!("{kind}: {error}\n{whole}"));
        }
        assert!(template_for("htpt").is_none());
    }
}
