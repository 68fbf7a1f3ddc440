//! Rewrites the paths in a copied file, so that they lead to a revision instead of the user's checkout.
//!
//! Otherwise a copied `pip` would install into the user's environment, and an editable install would run today's code.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use regex::bytes::{Captures, Regex};

pub(super) struct Relocation {
    /// The canonical path of each original folder, and that of its copy.
    folders: Vec<(PathBuf, PathBuf)>,
    /// Matches an absolute path, and the bytes before it that show that it is not the end of another.
    mention: Regex,
}

impl Relocation {
    pub(super) fn new(folders: Vec<(PathBuf, PathBuf)>) -> Self {
        // Only a known folder can have a space in its name, because nothing shows where another path ends.
        let known = folders.iter().map(|it| regex::escape(&it.0.to_string_lossy()) + "|");
        let pattern = format!(
            r"(?-u)(^|[\s=:;,'\x22(\[!]|\s-[A-Z]|file://)((?u:{}/)[\w./+@~\x80-\xff-]*)",
            String::from_iter(known)
        );
        Self { folders, mention: Regex::new(&pattern).expect("the paths are escaped") }
    }

    /// The copy of a canonical path, if it has one.
    pub(super) fn copy_of(&self, real: &Path) -> Option<PathBuf> {
        self.folders.iter().find_map(|(from, to)| Some(joined(to, real.strip_prefix(from).ok()?)))
    }

    /// The same for a path that may lead through links, as it does if the user's home is one, and that may not exist.
    fn moved(&self, path: &Path) -> Option<PathBuf> {
        // Once it is inside, it is left as it is. The revision has its own links there.
        let prefixes = Vec::from_iter(path.ancestors()).into_iter().rev();
        let (prefix, copy) = prefixes
            .map_while(|it| Some((it, it.canonicalize().ok()?)))
            .find_map(|(prefix, real)| Some((prefix, self.copy_of(&real)?)))?;
        Some(joined(&copy, path.strip_prefix(prefix).ok()?))
    }

    pub(super) fn rewrite(&self, text: Vec<u8>) -> Vec<u8> {
        // A path of another length would corrupt a binary file.
        if text.contains(&0) {
            return text;
        }
        let replace = |found: &Captures<'_>| {
            // `http://app` has nothing to do with a checkout in `/app`.
            let path = Some(&found[2]).filter(|it| !it.starts_with(b"//"));
            let Some(moved) = path.and_then(|it| self.moved(OsStr::from_bytes(it).as_ref())) else {
                return found[0].to_vec();
            };
            // A script may append a name to it.
            let slash = if found[2].ends_with(b"/") { "/" } else { "" };
            [&found[1], moved.as_os_str().as_bytes(), slash.as_bytes()].concat()
        };
        self.mention.replace_all(&text, replace).into_owned()
    }
}

/// Unlike `join`, this adds no slash for an empty path.
fn joined(folder: &Path, rest: &Path) -> PathBuf {
    folder.components().chain(rest.components()).collect()
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn only_paths_that_lead_into_the_checkout_are_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let top = folder.path().canonicalize().unwrap();
        let (source, alias) = (top.join("my src"), top.join("alias"));
        fs::create_dir(&source).and_then(|()| symlink(&source, &alias)).unwrap();
        let relocation = Relocation::new(vec![(source.clone(), "/new".into())]);
        let moved = |text: &str| String::from_utf8(relocation.rewrite(text.into())).unwrap();
        for path in [source.to_str().unwrap(), alias.to_str().unwrap()] {
            for text in ["#!%/.venv/bin/python", "%\n", "cc -I%/a '%'", "A=%/a:%/", "file://%/a"] {
                assert_eq!(moved(&text.replace('%', path)), text.replace('%', "/new"));
            }
            for text in ["/usr%/a", ".%", "%-old", "%2", "${HOME}%", "\0 %", "http:/%"] {
                let text = text.replace('%', path);
                assert_eq!(moved(&text), text);
            }
        }
    }
}
