//! Reads the user's git repository, and makes clones of it for everything that writes.

use std::ffi::OsStr;
use std::fs;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use whitewater_processes::internal::remove_git_variables;

/// These follow the user's settings in a clone, and so replace them.
const CLONE_SETTINGS: &str = "\
[core]
bare = false
fsmonitor = false
hooksPath = /dev/null
sparseCheckout = false
[gc]
auto = 0
[maintenance]
auto = false
[submodule]
recurse = false
";

#[derive(Debug, thiserror::Error)]
pub(crate) enum GitError {
    #[error("start git: {0}")]
    Start(io::Error),
    #[error("git {arguments}: {stderr}")]
    Failed { arguments: String, stderr: String, code: Option<i32> },
    #[error("write {}: {error}", path.display())]
    Write { path: PathBuf, error: io::Error },
}

impl GitError {
    /// Whether git has answered a question with "no", as opposed to refusing it.
    pub(crate) fn is_denial(&self) -> bool {
        matches!(self, Self::Failed { code: Some(1), stderr, .. } if stderr.is_empty())
    }
}

fn output_of(
    folder: &Path,
    words: &[&str],
    variables: &[(&str, &str)],
) -> Result<Vec<u8>, GitError> {
    let mut command = Command::new("git");
    remove_git_variables(&mut command);
    command.envs(variables.iter().copied()).arg("-C").arg(folder).args(words);
    let output = command.stdin(Stdio::null()).output().map_err(GitError::Start)?;
    if output.status.success() {
        return Ok(output.stdout);
    }
    let (stderr, code) = (text_of(output.stderr), output.status.code());
    Err(GitError::Failed { arguments: words.join(" "), stderr, code })
}

fn text_of(output: Vec<u8>) -> String {
    String::from_utf8_lossy(&output).trim_end_matches('\n').to_owned()
}

/// Runs a command that only reads the user's repository, and returns its output.
pub(crate) fn query(folder: &Path, words: &[&str]) -> Result<String, GitError> {
    query_bytes(folder, words).map(text_of)
}

/// Like [`query`], for file names, which need not be UTF-8.
pub(crate) fn query_bytes(folder: &Path, words: &[&str]) -> Result<Vec<u8>, GitError> {
    // Even a query would otherwise refresh the index, or download what a partial clone lacks.
    output_of(folder, words, &[("GIT_OPTIONAL_LOCKS", "0"), ("GIT_NO_LAZY_FETCH", "1")])
}

/// The paths of the submodules of the revision that is checked out in a [`PrivateClone`].
pub(crate) fn submodules(clone: &Path) -> Result<Vec<PathBuf>, GitError> {
    let entries = query_bytes(clone, &["--git-dir=.git", "ls-files", "-z", "--stage"])?;
    let own = entries.split(|it| *it == 0).filter(|it| it.starts_with(b"160000 "));
    let paths = own.filter_map(|it| it.splitn(2, |it| *it == b'\t').nth(1));
    Ok(paths.map(|it| OsStr::from_bytes(it).into()).collect())
}

/// Says how to get the rest of the history, if the repository lacks some.
pub(crate) fn shallow_hint(folder: &Path) -> Option<&'static str> {
    let is_shallow = query(folder, &["rev-parse", "--is-shallow-repository"]).ok()? == "true";
    is_shallow.then_some(
        "this clone is shallow, so it lacks part of the history; run `git fetch --unshallow`, or set \
         `fetch-depth: 0` in GitHub Actions or `GIT_DEPTH: 0` in GitLab CI",
    )
}

/// A repository of our own, which reads the objects of the user's.
pub(crate) struct PrivateClone {
    folder: PathBuf,
}

impl PrivateClone {
    /// Clones the repository that contains `original`, and checks nothing out.
    ///
    /// `git clone --shared` would not do: from a shallow repository it takes only what the branches reach, and it forgets where
    /// a partial clone gets its files. Both are common in CI.
    pub(crate) fn create(original: &Path, folder: &Path) -> Result<Self, GitError> {
        let failed = |error| GitError::Write { path: folder.to_owned(), error };
        let ask = |flag| query(original, &["rev-parse", flag]);
        let (theirs, ours) = (original.join(ask("--git-common-dir")?), folder.join(".git"));
        let format = format!("--object-format={}", ask("--show-object-format")?);
        fs::create_dir_all(folder).map_err(failed)?;
        output_of(
            folder,
            &["init", "--template=", &format],
            &[("GIT_DEFAULT_REF_FORMAT", "files")],
        )?;
        let clone = Self { folder: folder.to_owned() };
        // A checkout or a build may need the user's filters and remotes. A copy would put credentials into the cache.
        clone.git(&["config", "include.path", &theirs.join("config").to_string_lossy()])?;
        // Builds often take their version from `git describe`.
        let list = ["for-each-ref", "--format=%(objectname) %(refname)"];
        let kinds = ["refs/heads", "refs/remotes", "refs/replace", "refs/tags"];
        let references = query_bytes(original, &[&list[..], &kinds].concat())?;
        let fill = || {
            let objects = theirs.join("objects").canonicalize()?;
            fs::write(
                ours.join("objects/info/alternates"),
                objects.as_os_str().as_encoded_bytes(),
            )?;
            fs::write(ours.join("packed-refs"), references)?;
            if theirs.join("shallow").exists() {
                fs::copy(theirs.join("shallow"), ours.join("shallow"))?;
            }
            fs::write(
                ours.join("config"),
                fs::read_to_string(ours.join("config"))? + CLONE_SETTINGS,
            )
        };
        fill().map(|()| clone).map_err(failed)
    }

    pub(crate) fn git(&self, words: &[&str]) -> Result<String, GitError> {
        // If a build has removed `.git`, git must not go on to a repository above the cache, which may be the user's.
        output_of(&self.folder, words, &[("GIT_DIR", ".git"), ("GIT_WORK_TREE", ".")]).map(text_of)
    }

    pub(crate) fn check_out(&self, revision: &str) -> Result<(), GitError> {
        // Unlike `checkout`, `reset` fails if it cannot read a file's object.
        self.git(&["update-ref", "--no-deref", "HEAD", revision])?;
        self.git(&["reset", "--quiet", "--hard"]).map(drop)
    }
}
