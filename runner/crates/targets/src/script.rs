//! Finds the server's own file in a command. In `python3 store.py`, that is the script and not the first word.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};

use whitewater_processes::Launch;

/// The files that an interpreter runs. A fixed list keeps a configuration file from being taken for the server.
const EXTENSIONS: [&str; 17] = [
    "py", "pyz", "js", "mjs", "cjs", "ts", "rb", "pl", "sh", "jar", "java", "dll", "lua", "php",
    "exs", "clj", "escript",
];

/// Without one of these before it, a script is only an argument of the server, such as a hook.
const INTERPRETERS: &str = "python pypy uv coverage node nodejs deno bun npx tsx ruby perl sh bash dash java dotnet mono \
                            lua luajit php elixir mix clojure clj bb escript";

fn is_interpreter(word: &Path) -> bool {
    let name = word.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
    let mut parts = name.split(|it: char| !it.is_ascii_alphabetic());
    script_extension(word).is_none()
        && parts.any(|part| INTERPRETERS.split(' ').any(|it| it == part))
}

fn script_extension(word: &Path) -> Option<&OsStr> {
    // A flag or a class path may end in the same way.
    let text = word.to_string_lossy();
    let is_file = !text.starts_with('-') && !text.contains(".jar:");
    word.extension().filter(|own| is_file && EXTENSIONS.iter().any(|it| own == it))
}

/// The position of the word that another build takes the place of: a script of its kind, or else the first word.
pub fn replaced_word<'a>(words: impl Iterator<Item = &'a Path>, build: &Path) -> usize {
    let kind = script_extension(build);
    let mut run = words.enumerate().skip_while(|it| !is_interpreter(it.1));
    run.find(|it| kind.is_some() && script_extension(it.1) == kind).map_or(0, |it| it.0)
}

fn words(launch: &Launch) -> impl Iterator<Item = &Path> {
    [&*launch.program].into_iter().chain(launch.arguments.iter().map(Path::new))
}

/// Makes a command run another build of its server. Returns the file that it ran before.
pub fn replace_server(launch: &mut Launch, build: &Path) -> PathBuf {
    match replaced_word(words(launch), build) {
        0 => std::mem::replace(&mut launch.program, build.into()),
        at => std::mem::replace(&mut launch.arguments[at - 1], build.into()).into(),
    }
}

/// The program or script of a command that is in `folder`, and so needs no build.
pub(crate) fn server_in(folder: &Path, words: &[String]) -> Option<PathBuf> {
    let words = || words.iter().map(|it| Path::new(it.trim_start_matches("{here}/")));
    let own = words().enumerate().filter(|(at, it)| *at == replaced_word(words(), it));
    own.filter(|it| it.1.is_relative()).map(|it| folder.join(it.1)).find(|it| it.is_file())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_replaces_the_script_and_anything_else_the_first_word() {
        for (command, build, replaced) in [
            ("python3 -u store.py plugin.py", "new.py", 2),
            ("python3 store.py", "/opt/python3.12", 0),
            ("./store.py --hook x.py", "new.py", 0),
            ("java -javaagent:a.jar -jar store.jar", "new.jar", 3),
            ("sh start.sh store.js", "new.js", 2),
            ("store --on-leader hook.sh", "wrapper.sh", 0),
        ] {
            let words = command.split(' ').map(Path::new);
            assert_eq!(replaced_word(words, Path::new(build)), replaced, "{command}");
        }
    }

    #[test]
    fn a_configuration_file_is_not_the_server() {
        let folder = tempfile::tempdir().unwrap();
        let [script, _] = ["store.py", "store.yml"].map(|name| {
            std::fs::write(folder.path().join(name), "").unwrap();
            folder.path().join(name)
        });
        let found = |words: [&str; 2]| server_in(folder.path(), &words.map(Into::into));
        assert_eq!(found(["{here}/env/bin/python", "{here}/store.py"]), Some(script));
        assert_eq!(found(["/bin/sh", "store.yml"]), None);
    }
}
