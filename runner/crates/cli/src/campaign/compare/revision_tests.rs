//! Builds revisions of real git repositories, in the forms that users and CI systems have.

use std::fs;
use std::process::Command;

use whitewater_processes::Spawner;
use whitewater_processes::internal::remove_git_variables;

use super::side::BuildCache;

/// The revision `v1` has `old`, and the checkout has `new` instead. A build runs `../build.sh`.
const HISTORY: &str = r#"
git init -q repo; cd repo
printf "ports = ['x']\ncommand = 'x'\n[client.etcd]\n[build]\nprogram = 'bin/out'\n" >t.toml
echo "command = ['sh', '-c', 'mkdir -p bin; sh -e $TOP/build.sh >bin/out']" >>t.toml
echo one >old; git add .; git commit -qm one; git tag -am one v1
git rm -q old; echo two >new; git add .; git commit -qm two
"#;

struct Repositories(tempfile::TempDir);

impl Repositories {
    fn new(build: &str) -> Self {
        let all = Self(tempfile::tempdir().unwrap());
        fs::write(all.0.path().join("build.sh"), build).unwrap();
        all.shell(HISTORY);
        all
    }

    fn shell(&self, script: &str) -> String {
        let git = r#"git() { command git -c user.name=t -c user.email=t@t -c protocol.file.allow=always "$@"; }"#;
        let mut command = Command::new("sh");
        remove_git_variables(&mut command);
        command.args(["-ec", &format!("{git}\n{script}")]).env("GIT_CONFIG_GLOBAL", "/dev/null");
        let output = command.current_dir(&self.0).env("TOP", self.0.path()).output().unwrap();
        assert!(output.status.success(), "{script}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    fn cache(&self, checkout: &str) -> BuildCache {
        let spawner = Spawner::through(&["sh", "-c", "shift 3; exec \"$@\""]).unwrap();
        let target = self.0.path().join(checkout).join("t.toml");
        BuildCache::with_builds(target.to_str().unwrap(), self.0.path().join("cache"), spawner)
    }

    /// Returns what the build printed, and asserts that it changed nothing outside the cache.
    fn build(&self, checkout: &str, name: &str) -> Result<String, String> {
        let files = || self.shell("find . -name cache -prune -o -type f -exec cksum {} + | sort");
        let (before, cache) = (files(), self.cache(checkout));
        let side = cache.side(cache.find("--a", name).map_err(|it| it.to_string())?, true);
        assert_eq!(files(), before);
        side.map(|it| fs::read_to_string(it.program).unwrap()).map_err(|it| it.to_string())
    }
}

#[test]
fn a_revision_gets_untracked_files_but_no_tracked_one_and_no_earlier_output() {
    let all = Repositories::new("echo * bin/*; cat local; echo changed >>notes");
    all.shell(
        "cd repo; mkdir bin tagged; touch bin/out bin/stale tagged/CACHEDIR.TAG staged notes",
    );
    all.shell("cd repo; git add staged; echo first >local");
    assert_eq!(all.build("repo", "v1").unwrap(), "bin local notes old t.toml bin/out\nfirst\n");
    assert_eq!(all.shell("cd cache/*/source; echo *"), "bin local notes old t.toml tagged\n");
    all.shell("echo edited >repo/local");
    assert_eq!(all.build("repo", "v1").unwrap(), "bin local notes old t.toml bin/out\nedited\n");
    all.shell("rm repo/local");
    assert!(all.build("repo", "v1").unwrap_err().contains("your untracked files (notes)"));
}

#[test]
fn without_a_build_the_server_must_be_a_file_of_the_revision() {
    let all = Repositories::new("");
    all.shell("cd repo; sed -i '/build/,$d' t.toml; echo today >x");
    assert!(all.build("repo", "v1").unwrap_err().contains("has no [build] section"));
    all.shell("cd repo; git add x; git commit -qm x; echo tomorrow >x");
    assert_eq!(all.build("repo", "HEAD").unwrap(), "today\n");
}

#[test]
fn an_untracked_file_that_names_the_checkout_leads_to_the_revision() {
    let all = Repositories::new("sh env/install; cat env/link/old; touch env/link/made");
    all.shell(r#"cd -P repo; mkdir env; echo "cat $PWD/old; touch $PWD/env/new" >env/install; ln -s $PWD env/link"#);
    assert_eq!(all.build("repo", "v1").unwrap(), "one\none\n");
}

#[test]
fn a_shared_folder_behind_a_link_is_copied_too() {
    let all = Repositories::new("sh env/install; ls env/");
    all.shell(
        r#"cd -P .; mkdir shared; ln -s ../shared repo/env; ln -s repo alias; ln -s .. repo/up
        echo "cat $PWD/alias/old; touch $PWD/shared/one $PWD/repo/env/two" >shared/install"#,
    );
    assert_eq!(all.build("repo", "v1").unwrap(), "one\ninstall\none\ntwo\n");
}

#[test]
fn a_submodule_that_git_has_left_behind_does_not_replace_the_revisions() {
    let all = Repositories::new("echo vendor/* vendor/lib/*");
    all.shell("git clone -q repo lib; cd repo; git submodule -q add ../lib vendor/lib; git commit -qm lib; git tag v2
        git checkout -q HEAD~1 2>/dev/null; touch vendor/local; test -f vendor/lib/new");
    assert_eq!(all.build("repo", "v2").unwrap(), "vendor/lib vendor/local vendor/lib/*\n");
}

#[test]
fn every_kind_of_checkout_can_be_built() {
    let all = Repositories::new("git checkout -qf; git describe; cat old; git tag built");
    all.shell("git -C repo config uploadpack.allowFilter true");
    for (checkout, script) in [
        ("linked", "git -C repo worktree add -q ../linked"),
        ("of-bare", "git clone -q --bare repo bare; git -C bare worktree add -q ../of-bare"),
        ("partial", "git clone -q --filter=blob:none file://$TOP/repo partial"),
        ("sparse", "git clone -q repo sparse; git -C sparse sparse-checkout set --no-cone t.toml"),
        ("outer/inner", "git init -q outer; git -C outer submodule -q add ../repo inner"),
        (
            "ci",
            "git clone -q --depth 1 file://$TOP/repo ci; git -C ci fetch -q --depth 1 origin tag v1",
        ),
    ] {
        all.shell(script);
        assert_eq!(all.build(checkout, "v1").as_deref(), Ok("v1\none\n"), "{checkout}");
    }
    assert!(all.build("ci", "HEAD~1").unwrap_err().contains("git fetch --unshallow"));
}

#[test]
fn a_refusal_has_the_reason_of_git() {
    let all = Repositories::new("");
    all.shell("cd repo; rm -f .git/objects/$(git rev-parse v1:old | sed 's,..,&/,')");
    let error = all.build("repo", "v1").unwrap_err();
    assert!(error.contains("git reset") && error.contains("old"), "{error}");
    all.shell("echo '[broken' >>repo/.git/config");
    assert!(all.build("repo", "v1").unwrap_err().contains(".git/config"));
}

#[test]
fn the_target_file_of_a_revision_leads_back_to_the_users_worktree() {
    let all = Repositories::new("");
    all.shell("git -C repo worktree add -q ../linked");
    all.build("linked", "v1").unwrap();
    let cached = all.cache(all.shell("echo cache/*/source").trim());
    assert_eq!(cached.in_checkout().here, all.0.path().join("linked"));
}
