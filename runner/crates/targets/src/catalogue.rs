//! Finds target files: the built-in targets, the templates for `whitewater init`, and files given
//! by path.

use std::io;
use std::path::{Path, PathBuf};

use super::description::{ClientSection, TargetFile, read, read_without_client};
use super::third_party::{Programs, ThirdPartyTarget};
use super::{ServerBuild, build};
use whitewater_checker::text_of;
use whitewater_processes::Spawner;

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
    BUILT_IN.iter().map(|finished| finished.name)
}

/// The commented template for each kind of client.
const TEMPLATES: [(&str, &str); 7] = [
    ("http", include_str!("../kinds/http.toml")),
    ("resp", include_str!("../kinds/resp.toml")),
    ("shim", include_str!("../kinds/shim.toml")),
    ("command", include_str!("../kinds/command.toml")),
    ("etcd", include_str!("../kinds/etcd.toml")),
    ("postgres", include_str!("../kinds/postgres.toml")),
    ("maelstrom", include_str!("../kinds/maelstrom.toml")),
];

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
) -> Result<ThirdPartyTarget, String> {
    if let Some(finished) = BUILT_IN.iter().find(|finished| finished.name == name) {
        let file = format!("{name}.toml");
        let description = parse_target_file(&file, finished.text, build, has_client)?;
        let programs = unpack(finished)
            .map_err(|error| format!("could not unpack the files of target {name}: {error}"))?;
        return Ok(ThirdPartyTarget::new(name, description, programs, build.clone()));
    }
    let path = Path::new(name);
    if path.extension().is_none_or(|extension| !extension.eq_ignore_ascii_case("toml")) {
        let known: Vec<&str> = super::names().collect();
        return Err(format!(
            "unknown target `{name}`: use one of {}, or the path of a .toml target file",
            known.join(", ")
        ));
    }
    let text = text_of(path).map_err(|error| format!("could not read {name}: {error}"))?;
    let description = parse_target_file(name, &text, build, has_client)?;
    let path = std::path::absolute(path)
        .map_err(|error| format!("could not resolve the path {name}: {error}"))?;
    let folder = path.parent().unwrap_or(Path::new("/")).to_owned();
    let stem = path.file_stem().map(|stem| stem.to_string_lossy().into_owned()).unwrap_or_default();
    let mut build = build.clone();
    if let (Some(wanted), None) = (&description.build, &build.program) {
        let spawner =
            Spawner::new().map_err(|error| format!("could not start a thread: {error}"))?;
        build.program = Some(build::build(&spawner, wanted, &folder)?);
    }
    Ok(ThirdPartyTarget::new(&stem, description, Programs::beside(&folder), build))
}

/// Loads a target from the content of a target file.
pub(super) fn from_text(
    name: &str,
    text: &str,
    build: &ServerBuild,
    has_client: bool,
) -> Result<ThirdPartyTarget, String> {
    let mut description = parse_target_file("the test's Server", text, build, has_client)?;
    if description.build.is_some() {
        let warning = "[build] has no effect, because `Server::new` names the program to run";
        description.warnings.push(warning.to_owned());
    }
    let here = std::env::current_dir()
        .map_err(|error| format!("could not find the current folder: {error}"))?;
    Ok(ThirdPartyTarget::new(name, description, Programs::beside(&here), build.clone()))
}

/// Runs the `[build]` command of the target file `name` in the folder `here`, typically a checkout
/// of another revision.
///
/// # Errors
/// Returns a message if the file has no `[build]` section or the build fails.
pub fn build_in_folder(spawner: &Spawner, name: &str, here: &Path) -> Result<PathBuf, String> {
    let text =
        text_of(Path::new(name)).map_err(|error| format!("could not read {name}: {error}"))?;
    match parse_target_file(name, &text, &ServerBuild::default(), false)?.build {
        Some(wanted) if wanted.program.is_absolute() => Err(format!(
            "[build] program {} is an absolute path, so every revision would use the same file; \
             make it relative to the folder of {name}",
            wanted.program.display()
        )),
        Some(wanted) => build::build(spawner, &wanted, here),
        None => Err(format!(
            "{name} has no [build] section; add one with `command` and `program` so that each \
             revision can be built"
        )),
    }
}

fn parse_target_file(
    name: &str,
    text: &str,
    build: &ServerBuild,
    has_client: bool,
) -> Result<TargetFile, String> {
    let read = if has_client { read_without_client } else { read };
    let read = read(name, text, &|variable| std::env::var(variable).ok());
    let mut description = read.map_err(|flaw| flaw.to_string())?;
    match (&mut description.client, build.etcd_reads) {
        (Some(ClientSection::Etcd(own)), Some(reads)) => *own = reads,
        (_, Some(_)) => {
            return Err(format!(
                "--etcd-reads applies only to targets with [client.etcd], and {name} has none"
            ));
        }
        (_, None) => {}
    }
    Ok(description)
}

/// Writes the target's files to a temporary folder that lives as long as the target and its
/// clients.
fn unpack(finished: &BuiltIn) -> io::Result<Programs> {
    let folder = tempfile::Builder::new().prefix("whitewater-target-").tempdir()?;
    for (name, text) in finished.programs {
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
        for finished in &BUILT_IN {
            let target = find(finished.name, &ServerBuild::default(), false)
                .unwrap_or_else(|error| panic!("{error}"));
            assert_eq!(target.name(), finished.name);
            assert!(target.profile().offers.has(crate::OperationKind::Cas), "{}", finished.name);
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
        let error = find("etdc", &ServerBuild::default(), false).unwrap_err();
        assert!(error.contains("unknown target `etdc`: use one of bundled, etcd"), "{error}");
        let error = find("/nowhere/x.toml", &ServerBuild::default(), false).unwrap_err();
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
            read(kind, text, &none).unwrap_or_else(|flaw| panic!("{kind}: {flaw}"));
            let whole = uncommented(text);
            assert_ne!(whole, text, "{kind}");
            read(kind, &whole, &none).unwrap_or_else(|flaw| panic!("{kind}: {flaw}\n{whole}"));
        }
        assert!(template_for("htpt").is_none());
    }
}
