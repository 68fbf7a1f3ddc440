//! Resolves one side of a comparison from a path or revision to an executable.
//!
//! A revision is built in a clone of our own, using the target's `[build]` section. The result is
//! kept in the user's cache for later comparisons. The user's repository is only read.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use whitewater_engine::store::removal::remove_tree;
use whitewater_processes::Spawner;
use whitewater_target::internal::build_output;
use whitewater_target::{BUNDLED, ServerBuild, build_in_folder, by_name, run_build};

use super::untracked::{Places, Provided, UntrackedFiles};
use crate::campaign::git::{self, PrivateClone};
use crate::console::exit::SetupError;
use crate::console::progress::Verbosity;
use crate::console::run_options::{absolute_path, check_executable};
use crate::console::task_progress::TaskProgress;

/// Enough for a cold build of the bundled server on a small machine.
const BUILD_WITHIN: Duration = Duration::from_secs(3600);
const PROGRAM: &str = "whitewater";
/// The clone inside a build's folder.
const SOURCE: &str = "source";
/// The version of the cache layout. Builds with another version are rebuilt.
const LAYOUT: &[u8] = b"4";
/// The file in a build's folder that holds the executable's path. It is written last.
const BUILT: &str = "built";
/// The file in a build's folder that holds the path of the user's target file.
const ORIGINAL: &str = "original";
/// The file in a build's folder that lists the untracked files that it was given.
const PROVIDED: &str = "untracked.json";
/// The most untracked files that an error names.
const NAMES_SHOWN_MAX: usize = 8;

/// Resolves names to executables, and caches builds.
pub(super) struct BuildCache {
    pub(super) target: String,
    /// The folder in which revisions are resolved: that of the target file, or the current one.
    pub(super) here: PathBuf,
    /// Whether the bundled server is built for line coverage. A target file's build is up to its author.
    pub(super) needs_line_tables: bool,
    builds: PathBuf,
    runs_dir: PathBuf,
    spawner: Spawner,
}

/// A side's executable and its origin.
pub(super) struct ResolvedSide {
    pub(super) program: PathBuf,
    /// The commit, if the executable was built from one.
    pub(super) revision: Option<String>,
    /// The copy of the target file in the revision's clone. Its relative paths refer to that
    /// revision's files.
    pub(super) target_file: Option<PathBuf>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum BuildSource {
    Program(PathBuf),
    Revision(String),
}

impl BuildCache {
    pub(super) fn new(target: &str, runs_dir: &Path, spawner: Spawner) -> Self {
        let set =
            |name: &str| std::env::var_os(name).filter(|it| !it.is_empty()).map(PathBuf::from);
        let cache = set("XDG_CACHE_HOME").or_else(|| Some(set("HOME")?.join(".cache")));
        let cache = cache.map_or_else(|| runs_dir.to_owned(), |cache| cache.join(PROGRAM));
        Self {
            runs_dir: runs_dir.into(),
            ..Self::with_builds(target, absolute_path(&cache.join("builds")), spawner)
        }
    }

    pub(super) fn with_builds(target: &str, builds: PathBuf, spawner: Spawner) -> Self {
        let file = std::path::absolute(target).unwrap_or_default();
        let here = match file.is_file() {
            true => file.parent().unwrap_or(Path::new("/")).to_owned(),
            false => std::env::current_dir().unwrap_or_default(),
        };
        Self {
            target: target.to_owned(),
            here,
            needs_line_tables: false,
            builds,
            runs_dir: PathBuf::new(),
            spawner,
        }
    }

    pub(super) fn holds(&self, file: &Path) -> bool {
        file.starts_with(&self.builds)
    }

    /// Replaces the target file of a cached revision, which the run of a comparison names, with the user's own.
    pub(super) fn in_checkout(self) -> Self {
        let own = || {
            let inside = Path::new(&self.target).strip_prefix(&self.builds).ok()?;
            if let Ok(path) =
                fs::read_to_string(self.builds.join(inside.iter().next()?).join(ORIGINAL))
            {
                return Some(path.into());
            }
            // The stored runs of earlier releases name a worktree of the user's repository.
            let shared = git::query(
                &self.here,
                &["rev-parse", "--path-format=absolute", "--git-common-dir"],
            )
            .ok()?;
            Some(Path::new(&shared).parent()?.join(PathBuf::from_iter(inside.iter().skip(2))))
        };
        match own().filter(|it| it.is_file()) {
            Some(file) => Self {
                runs_dir: self.runs_dir,
                ..Self::with_builds(&file.to_string_lossy(), self.builds, self.spawner)
            },
            None => self,
        }
    }

    /// Resolves a name as a file, a git revision or a program on PATH, in that order.
    pub(super) fn find(&self, flag: &str, name: &str) -> Result<BuildSource, SetupError> {
        let file = Path::new(name);
        if file.is_file() {
            check_executable(flag, file, &self.target)?;
            return Ok(BuildSource::Program(absolute_path(file)));
        }
        let commit = format!("{name}^{{commit}}");
        let words = ["rev-parse", "--verify", "--quiet", "--end-of-options", &commit];
        // The built-in third-party targets have no build instructions.
        let is_built = self.target == BUNDLED || Path::new(&self.target).is_file();
        let reason = match is_built.then(|| git::query(&self.here, &words)) {
            Some(Ok(revision)) => return Ok(BuildSource::Revision(revision)),
            Some(Err(why)) if why.is_denial() => git::shallow_hint(&self.here).map(Into::into),
            Some(Err(why)) => Some(why.to_string()),
            None => None,
        };
        which::which(name).map(BuildSource::Program).map_err(|_| {
            SetupError::Usage(format!(
                "{flag} {name}: not an executable, and not a git revision in {}{}",
                self.here.display(),
                reason.map(|it| format!("; {it}")).unwrap_or_default()
            ))
        })
    }

    /// Returns the side's executable, and builds it first if it is not cached.
    pub(super) fn side(&self, found: BuildSource, quiet: bool) -> anyhow::Result<ResolvedSide> {
        let revision = match found {
            BuildSource::Program(program) => {
                return Ok(ResolvedSide { program, revision: None, target_file: None });
            }
            BuildSource::Revision(revision) => revision,
        };
        let short = revision.get(..12).unwrap_or(&revision);
        let _work =
            TaskProgress::start(&format!("building {short}"), Verbosity { json: false, quiet });
        let _lock = self.lock()?;
        let folder = self.builds.join(format!("{short}-{:08x}", self.recipe()));
        let build = || {
            if cached_program(&folder).is_none() {
                self.clone_to(&folder)?.check_out(&revision)?;
            }
            self.build(&folder, &revision, quiet)
        };
        let built = build();
        // Another target's executable may need other files of its revision.
        if self.target == BUNDLED {
            let _ = remove_tree(&folder.join(SOURCE));
        }
        Ok(built.map_err(|why| {
            SetupError::Usage(format!("could not build revision {short}: {why:#}"))
        })?)
    }

    /// Another comparison may be building the same revision.
    fn lock(&self) -> anyhow::Result<File> {
        fs::create_dir_all(&self.builds)
            .with_context(|| format!("create {}", self.builds.display()))?;
        let lock = File::create(self.builds.join("lock")).context("open the build lock")?;
        lock.lock().context("wait for another build").map(|()| lock)
    }

    /// How many times each node switches builds in a rolling comparison: twice, or once if it
    /// cannot be downgraded. etcd refuses to start with an older minor version once all members
    /// have been upgraded.
    pub(super) fn swaps(&self, a: &Path, b: &Path) -> Result<u32, SetupError> {
        let version = |program: &Path| {
            let build = ServerBuild { program: Some(program.to_owned()), ..ServerBuild::default() };
            by_name(&self.target, &build).ok()?.minor_version(&self.spawner, program)
        };
        match (version(a), version(b)) {
            (Some(a), Some(b)) if a < b => Ok(1),
            (Some(a), Some(b)) if a > b => Err(SetupError::Usage(format!(
                "--rolling: etcd {}.{} cannot join a cluster of version {}.{}; pass the older \
                 version as --a",
                b.0, b.1, a.0, a.1
            ))),
            _ => Ok(2),
        }
    }

    /// The argument with which cargo keeps the bundled server's line tables, if they are needed.
    fn line_tables(&self) -> Option<String> {
        (self.needs_line_tables && self.target == BUNDLED)
            .then(|| format!("--config=profile.{}.debug=\"line-tables-only\"", profile()))
    }

    /// A cache key for the build settings.
    fn recipe(&self) -> u32 {
        let described = fs::read(&self.target).unwrap_or_default();
        crc32fast::hash(
            &[
                LAYOUT,
                self.here.as_os_str().as_encoded_bytes(),
                profile().as_bytes(),
                described.as_slice(),
                self.line_tables().unwrap_or_default().as_bytes(),
            ]
            .concat(),
        )
    }

    fn clone_to(&self, folder: &Path) -> Result<PrivateClone, git::GitError> {
        // Remove the remains of an interrupted build.
        let _ = remove_tree(folder);
        PrivateClone::create(&self.here, &folder.join(SOURCE))
    }

    /// Builds the revision that is checked out in `folder`, unless its build is current.
    fn build(&self, folder: &Path, revision: &str, quiet: bool) -> anyhow::Result<ResolvedSide> {
        let (program, target_file) = match cached_program(folder) {
            _ if self.target != BUNDLED => {
                let below = git::query(&self.here, &["rev-parse", "--show-prefix"])?;
                let name = Path::new(&self.target).file_name().unwrap_or_default();
                let file = folder.join(SOURCE).join(below).join(name);
                (self.build_target(folder, &file, quiet)?, Some(file))
            }
            Some(program) => (program, None),
            None => (self.build_bundled(folder)?, None),
        };
        fs::write(folder.join(BUILT), program.as_os_str().as_encoded_bytes())
            .with_context(|| format!("write into {}", folder.display()))?;
        Ok(ResolvedSide { program, revision: Some(revision.into()), target_file })
    }

    fn untracked_files(&self, source: &Path) -> anyhow::Result<UntrackedFiles> {
        let checkout = PathBuf::from(git::query(&self.here, &["rev-parse", "--show-toplevel"])?);
        // Our own output may be redirected into the checkout.
        let own =
            [&*self.builds, &self.runs_dir, "/proc/self/fd/1".as_ref(), "/proc/self/fd/2".as_ref()];
        // The program may be a link, or not exist yet.
        let program = build_output(&self.target).and_then(|path| {
            path.ancestors()
                .find_map(|it| Some(it.parent()?.canonicalize().ok()?.join(it.file_name()?)))
        });
        UntrackedFiles::list(&Places {
            checkout: &checkout,
            here: &self.here.canonicalize()?,
            program,
            own: own.into_iter().flat_map(Path::canonicalize).collect(),
            submodules: git::submodules(source)?.iter().map(|it| checkout.join(it)).collect(),
        })
    }

    /// `file` is the place of the target file in the revision.
    fn build_target(&self, folder: &Path, file: &Path, quiet: bool) -> anyhow::Result<PathBuf> {
        let source = folder.join(SOURCE);
        let untracked = self.untracked_files(&source)?;
        let list = fs::read(folder.join(PROVIDED)).unwrap_or_default();
        let mut provided: Vec<Provided> = serde_json::from_slice(&list).unwrap_or_default();
        let mut build = || -> anyhow::Result<PathBuf> {
            if let Some(program) =
                cached_program(folder).filter(|_| untracked.are_in(&source, &provided))
            {
                return Ok(program);
            }
            let _ = fs::remove_file(folder.join(BUILT));
            // A bisection warns only once.
            for what in untracked.warnings.iter().filter(|_| list.is_empty()) {
                Verbosity { json: false, quiet }
                    .warn(&format!("a revision is built without the untracked {what}"));
            }
            let work_dir = file.parent().unwrap_or(&source);
            // In this revision, the target file may be missing, or be a link.
            fs::create_dir_all(work_dir)?;
            let _ = fs::remove_file(file);
            fs::copy(&self.target, file).context("copy the target file")?;
            fs::write(
                folder.join(ORIGINAL),
                absolute_path(Path::new(&self.target)).as_os_str().as_encoded_bytes(),
            )?;
            // Without a build, the revision itself must have the server. An untracked one would be today's.
            if build_output(&self.target).is_none() {
                build_in_folder(&self.spawner, &self.target, work_dir)
                    .map_err(anyhow::Error::msg)?;
            }
            untracked.copy_to(&source, &mut provided)?;
            build_in_folder(&self.spawner, &self.target, work_dir)
                .map_err(|why| anyhow::anyhow!("{why}{}", untracked_note(&untracked.names)))
        };
        let built =
            build().and_then(|it| Ok(untracked.link_into(&source, &mut provided).map(|()| it)?));
        fs::write(folder.join(PROVIDED), serde_json::to_vec(&provided)?)?;
        built
    }

    fn build_bundled(&self, folder: &Path) -> anyhow::Result<PathBuf> {
        // Builds share one Cargo target directory. Only the executables are cached.
        let shared = self.builds.join("target");
        let words = [
            "cargo",
            "build",
            "--locked",
            "--bin",
            PROGRAM,
            "--profile",
            profile(),
            "--target-dir",
        ];
        let words = words
            .into_iter()
            .map(str::to_owned)
            .chain([shared.display().to_string()])
            .chain(self.line_tables());
        let made = shared.join(if profile() == "dev" { "debug" } else { profile() }).join(PROGRAM);
        let (source, program) = (folder.join(SOURCE), folder.join(PROGRAM));
        run_build(&self.spawner, &words.collect::<Vec<_>>(), &made, BUILD_WITHIN, &source)
            .map_err(anyhow::Error::msg)?;
        fs::copy(made, &program).context("cache the executable").map(|_| program)
    }

    pub(super) fn reused_clone(&self, name: &str) -> Result<ReusedClone, SetupError> {
        let folder = self.builds.join(name);
        let clone = self.clone_to(&folder).map_err(|it| SetupError::Environment(it.to_string()))?;
        Ok(ReusedClone { clone, folder })
    }

    /// Builds a revision in that clone. What earlier builds have left there makes it faster.
    pub(super) fn build_in(
        &self,
        tree: &ReusedClone,
        revision: &str,
        quiet: bool,
    ) -> anyhow::Result<ResolvedSide> {
        let _lock = self.lock()?;
        let _ = fs::remove_file(tree.folder.join(BUILT));
        tree.clone.check_out(revision)?;
        self.build(&tree.folder, revision, quiet)
    }
}

/// A clone in which one revision after another is built. It is removed when this is dropped.
pub(super) struct ReusedClone {
    pub(super) clone: PrivateClone,
    folder: PathBuf,
}

impl Drop for ReusedClone {
    fn drop(&mut self) {
        // What cannot be removed only wastes space.
        let _ = remove_tree(&self.folder);
    }
}

/// A new source file that the user has not added to git yet can break the build of an old revision.
fn untracked_note(names: &[PathBuf]) -> String {
    if names.is_empty() {
        return String::new();
    }
    let mut shown =
        Vec::from_iter(names.iter().take(NAMES_SHOWN_MAX).map(|it| it.display().to_string()));
    shown.extend((names.len() > NAMES_SHOWN_MAX).then(|| "and more".into()));
    format!(
        "\n  note: the revision also got your untracked files ({}); `git add` keeps one out",
        shown.join(", ")
    )
}

/// The executable of a completed build, if there is one.
fn cached_program(folder: &Path) -> Option<PathBuf> {
    let program = PathBuf::from(fs::read_to_string(folder.join(BUILT)).ok()?);
    program.is_file().then_some(program)
}

/// The Cargo profile of this executable. Revisions use the same one, so that they can be compared
/// with it.
fn profile() -> &'static str {
    let program = std::env::current_exe().unwrap_or_default();
    match program.parent().and_then(Path::file_name).and_then(|name| name.to_str()) {
        Some("debug" | "deps") => "dev",
        Some("dist") => "dist",
        _ => "release",
    }
}
