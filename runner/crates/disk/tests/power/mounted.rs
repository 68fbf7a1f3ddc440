//! Mounts the emulated disk for a test. The mount helper is a second process of this test binary.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use whitewater_disk::{Disks, MetadataRules, mount_over};

const AS_HELPER: &str = "WHITEWATER_TEST_PART";

#[test]
fn acts_as_the_mount_helper() {
    if std::env::var_os(AS_HELPER).is_none() {
        return;
    }
    let folders: Vec<PathBuf> =
        std::env::args_os().skip_while(|it| it != "--").skip(1).map(PathBuf::from).collect();
    let exit = match mount_over(&folders, std::io::stdin()) {
        Ok(()) => 0,
        Err(error) => {
            eprintln!("{error}");
            1
        }
    };
    std::process::exit(exit);
}

/// Mounts the folder as the disk of node 1, or reports that the test is skipped.
pub(crate) fn mount(folder: &Path) -> Option<Disks> {
    let mut mounter = Command::new("/proc/self/exe");
    mounter.env(AS_HELPER, "1").args([
        "mounted::acts_as_the_mount_helper",
        "--exact",
        "--nocapture",
        "--",
    ]);
    match Disks::mount(mounter, &BTreeMap::from([(1, folder.to_owned())]), MetadataRules::Journaled)
    {
        Ok(disks) => Some(disks),
        Err(error) => {
            eprintln!("skipped: {error}");
            None
        }
    }
}

/// A command that runs a Python script in the mounted folder.
pub(crate) fn command(disks: &Disks, folder: &Path, script: &str) -> Command {
    let namespaces: Vec<PathBuf> = disks.namespaces().collect();
    let mut command = Command::new("nsenter");
    match &namespaces[..] {
        [mounts] => command.arg(format!("--mount={}", mounts.display())),
        [user, mounts] => command
            .arg(format!("--user={}", user.display()))
            .arg("--preserve-credentials")
            .arg(format!("--mount={}", mounts.display())),
        other => panic!("{other:?}"),
    };
    let script = format!("import os; os.chdir({:?})\n{script}", folder.display().to_string());
    command.args(["python3", "-c", &script]);
    command
}
