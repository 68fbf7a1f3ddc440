//! Resolves one side of a comparison from a path or revision to an executable.
//!
//! A revision is built in its own git worktree, using the target's `[build]` section. The result is
//! kept in the user's cache for later comparisons.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use whitewater_processes::Spawner;
use whitewater_target::{BUNDLED, ServerBuild, build_in_folder, by_name, run_build};

use crate::console::exit::SetupError;
use crate::console::progress::Verbosity;
use crate::console::run_options::{absolute_path, check_executable};
use crate::console::task_progress::TaskProgress;
use crate::engine::machine::environment::{GitError, git};
use crate::engine::store::removal::remove_tree;

/// Enough for a cold build of the bundled server on a small machine.
const BUILD_WITHIN: Duration = Duration::from_secs(3600);
const PROGRAM: &str = "whitewater";
/// The worktree inside a build's folder.
const SOURCE: &str = "source";
/// The version of the cache layout. Builds with another version are rebuilt.
const LAYOUT: &[u8] = b"2";
/// The file in a build's folder that holds the executable's path. It is written last.
const BUILT: &str = "built";

/// Resolves names to executables, and caches builds.
pub(super) struct BuildCache {
    pub(super) target: String,
    /// The folder in which revisions are resolved: that of the target file, or the current one.
    pub(super) here: PathBuf,
    /// Whether the bundled server is built for line coverage. A target file's build is up to its author.
    pub(super) needs_line_tables: bool,
    builds: PathBuf,
    spawner: Spawner,
}

/// A side's executable and its origin.
pub(super) struct ResolvedSide {
    pub(super) program: PathBuf,
    /// The commit, if the executable was built from one.
    pub(super) revision: Option<String>,
    /// The copy of the target file in the revision's worktree. Its relative paths refer to that
    /// revision's files.
    pub(super) target_file: Option<PathBuf>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum BuildSource {
    Program(PathBuf),
    Revision(String),
}

#[derive(Debug, thiserror::Error)]
enum BuildError {
    #[error(transparent)]
    Git(#[from] GitError),
    #[error("copy the target file into the worktree: {0}")]
    CopyTargetFile(io::Error),
    /// The message of the target's build step.
    #[error("{0}")]
    Command(String),
    #[error("cache the executable: {0}")]
    Cache(io::Error),
}

impl BuildCache {
    pub(super) fn new(target: &str, runs_dir: &Path, spawner: Spawner) -> Self {
        let set =
            |name: &str| std::env::var_os(name).filter(|it| !it.is_empty()).map(PathBuf::from);
        let cache = set("XDG_CACHE_HOME").or_else(|| Some(set("HOME")?.join(".cache")));
        let cache = cache.map_or_else(|| runs_dir.to_owned(), |cache| cache.join(PROGRAM));
        Self::with_builds(target, cache.join("builds"), spawner)
    }

    pub(super) fn with_builds(target: &str, builds: PathBuf, spawner: Spawner) -> Self {
        let file = std::path::absolute(target).unwrap_or_default();
        let here = match file.is_file() {
            true => file.parent().unwrap_or(Path::new("/")).to_owned(),
            false => std::env::current_dir().unwrap_or_default(),
        };
        Self { target: target.to_owned(), here, needs_line_tables: false, builds, spawner }
    }

    pub(super) fn holds(&self, file: &Path) -> bool {
        file.starts_with(&self.builds)
    }

    /// Replaces the target file of a cached revision, which the run of a comparison names, with the user's own.
    pub(super) fn in_checkout(self) -> Self {
        let own = || {
            let inside = Path::new(&self.target).strip_prefix(&self.builds).ok()?;
            let shared =
                git(&self.here, &["rev-parse", "--path-format=absolute", "--git-common-dir"])
                    .ok()?;
            Some(Path::new(&shared).parent()?.join(PathBuf::from_iter(inside.iter().skip(2))))
        };
        match own().filter(|it| it.is_file()) {
            Some(file) => Self::with_builds(&file.to_string_lossy(), self.builds, self.spawner),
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
        if let Some(revision) = is_built.then(|| git(&self.here, &words).ok()).flatten() {
            return Ok(BuildSource::Revision(revision));
        }
        match which::which(name) {
            Ok(program) => Ok(BuildSource::Program(program)),
            Err(_) => Err(SetupError::Usage(format!(
                "{flag} {name}: not an executable, and not a git revision in {}",
                self.here.display()
            ))),
        }
    }

    /// Returns the side's executable, and builds it first if it is not cached.
    pub(super) fn side(&self, found: BuildSource, quiet: bool) -> anyhow::Result<ResolvedSide> {
        let revision = match found {
            BuildSource::Program(program) => {
                return Ok(ResolvedSide { program, revision: None, target_file: None });
            }
            BuildSource::Revision(revision) => revision,
        };
        fs::create_dir_all(&self.builds)
            .with_context(|| format!("create {}", self.builds.display()))?;
        let lock = File::create(self.builds.join("lock")).context("open the build lock")?;
        let short = revision.get(..12).unwrap_or(&revision);
        let work =
            TaskProgress::start(&format!("building {short}"), Verbosity { json: false, quiet });
        // Another comparison may be building the same revision.
        lock.lock().context("wait for another build")?;
        let folder = self.builds.join(format!("{short}-{:08x}", self.recipe()));
        let below = git(&self.here, &["rev-parse", "--show-prefix"]).map_err(|why| {
            SetupError::Usage(format!("could not find the server's git repository: {why}"))
        })?;
        let work_dir = folder.join(SOURCE).join(below);
        let name = Path::new(&self.target).file_name().filter(|_| self.target != BUNDLED);
        let description = name.map(|name| work_dir.join(name));
        let program = match cached_program(&folder) {
            Some(program) => program,
            None => {
                let built = self.build(&folder, &revision, &work_dir);
                let program = built.map_err(|why| {
                    SetupError::Usage(format!("could not build revision {short}: {why}"))
                })?;
                fs::write(folder.join(BUILT), program.as_os_str().as_encoded_bytes())
                    .with_context(|| format!("write into {}", folder.display()))?;
                program
            }
        };
        // Link only after the build, so that the build cannot write into the user's working copy.
        if description.is_some() {
            link_missing_files(&self.here, &work_dir)
                .with_context(|| format!("link into {}", work_dir.display()))?;
        }
        drop(work);
        Ok(ResolvedSide { program, revision: Some(revision), target_file: description })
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

    fn build(&self, folder: &Path, revision: &str, work_dir: &Path) -> Result<PathBuf, BuildError> {
        let source = folder.join(SOURCE);
        let shown = source.display().to_string();
        // Remove the remains of an interrupted build.
        let _ = remove_tree(folder);
        git(&self.here, &["worktree", "prune"])?;
        git(&self.here, &["worktree", "add", "--quiet", "--detach", "--force", &shown, revision])?;
        let built = self.build_checkout(folder, work_dir);
        // A target's executable may need other files of its worktree.
        if self.target == BUNDLED {
            git(&self.here, &["worktree", "remove", "--force", &shown])?;
        }
        built
    }

    /// Builds the revision that is checked out in `folder`.
    fn build_checkout(&self, folder: &Path, work_dir: &Path) -> Result<PathBuf, BuildError> {
        let source = folder.join(SOURCE);
        if self.target != BUNDLED {
            // The target file, and even its folder, may not exist in this revision.
            let name = Path::new(&self.target).file_name().unwrap_or_default();
            let described = fs::create_dir_all(work_dir)
                .and_then(|()| fs::copy(&self.target, work_dir.join(name)))
                .map_err(BuildError::CopyTargetFile);
            return described.and_then(|_| {
                build_in_folder(&self.spawner, &self.target, work_dir).map_err(BuildError::Command)
            });
        }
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
        run_build(&self.spawner, &words.collect::<Vec<_>>(), &made, BUILD_WITHIN, &source)
            .map_err(BuildError::Command)
            .and_then(|made| {
                let program = folder.join(PROGRAM);
                fs::copy(made, &program).map_err(BuildError::Cache)?;
                Ok(program)
            })
    }

    /// Adds a worktree with this name, in which one revision after another can be built.
    pub(super) fn worktree(&self, name: &str, revision: &str) -> anyhow::Result<Worktree> {
        let folder = self.builds.join(name);
        // Remove the remains of a command that was killed.
        drop(Worktree { repository: self.here.clone(), folder: folder.clone(), links: Vec::new() });
        let tree = Worktree { repository: self.here.clone(), folder, links: Vec::new() };
        let source = tree.source().display().to_string();
        git(&self.here, &["worktree", "add", "--quiet", "--detach", "--force", &source, revision])
            .map_err(|it| SetupError::Environment(it.to_string()))?;
        Ok(tree)
    }

    /// Builds a revision in that worktree. What earlier builds have left there makes it faster.
    pub(super) fn build_in(
        &self,
        tree: &mut Worktree,
        revision: &str,
    ) -> anyhow::Result<ResolvedSide> {
        // A build must not write into the user's working copy through them.
        tree.links.drain(..).try_for_each(fs::remove_file)?;
        git(&tree.source(), &["checkout", "--quiet", "--force", "--detach", revision])?;
        let work_dir = tree.source().join(git(&self.here, &["rev-parse", "--show-prefix"])?);
        let lock = File::create(self.builds.join("lock"))?;
        lock.lock()?;
        let program = self.build_checkout(&tree.folder, &work_dir)?;
        let name = Path::new(&self.target).file_name().filter(|_| self.target != BUNDLED);
        if name.is_some() {
            tree.links = link_missing_files(&self.here, &work_dir)?;
        }
        Ok(ResolvedSide {
            program,
            revision: Some(revision.into()),
            target_file: name.map(|it| work_dir.join(it)),
        })
    }
}

/// A git worktree that is removed when this is dropped.
pub(super) struct Worktree {
    repository: PathBuf,
    folder: PathBuf,
    links: Vec<PathBuf>,
}

impl Worktree {
    pub(super) fn source(&self) -> PathBuf {
        self.folder.join(SOURCE)
    }
}

impl Drop for Worktree {
    fn drop(&mut self) {
        // What cannot be removed only wastes space.
        let _ = remove_tree(&self.folder);
        let _ = git(
            &self.repository,
            &["worktree", "remove", "--force", &self.source().to_string_lossy()],
        );
    }
}

/// Symlinks into the worktree the files next to the target file that the revision lacks, such as a
/// virtual environment or a newer shim. Returns the links.
fn link_missing_files(here: &Path, work_dir: &Path) -> io::Result<Vec<PathBuf>> {
    let mut links = Vec::new();
    for entry in here.read_dir()? {
        let entry = entry?;
        let own = work_dir.join(entry.file_name());
        // Sharing these would make one side use the other's repository state or compiled modules.
        let is_own = [".git", "__pycache__"].iter().any(|name| entry.file_name() == *name);
        if !is_own && own.symlink_metadata().is_err() {
            symlink(entry.path(), &own)?;
            links.push(own);
        }
    }
    Ok(links)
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
