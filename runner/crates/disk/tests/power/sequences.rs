//! Generates random sequences of file operations, as commands for `driver.py`.

use chacha20::ChaCha8Rng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

/// There are few names, so that operations collide. Any of them can come to name a directory.
const FILES: [&str; 7] = ["a", "a", "b", "b", "c", "d/a", "e/a"];
const DIRECTORIES: [&str; 4] = ["d", "e", "d/e", "c"];

/// Returns the commands for a seed. They refer to open files by slot number, and some of them fail.
pub(crate) fn generate(seed: u64) -> Vec<String> {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let mut script = "mkdir d; open 0 a CREAT; open 1 b CREAT; open 2 d/a CREAT".to_owned();
    // Half of the sequences leave the names alone, to go deeper into the contents of the files.
    let name_share = if rng.random() { 0.4 } else { 0.0 };
    let steps = rng.random_range(10..60);
    let last_commit = steps - rng.random_range(1..10);
    for step in 0..steps {
        let commands = if step == last_commit {
            "commit".to_owned()
        } else if step < last_commit && rng.random_bool(0.1) {
            sync(&mut rng)
        } else if rng.random_bool(name_share) {
            change_names(&mut rng)
        } else {
            change_contents(&mut rng)
        };
        script += &format!("; {commands}");
        if rng.random_bool(0.3) {
            script += &format!("; inspect {}", rng.random_range(0..3));
        }
    }
    script.split("; ").map(str::to_owned).collect()
}

/// A length or offset that is small, page-aligned, or a few pages large.
fn size(rng: &mut ChaCha8Rng) -> u64 {
    match rng.random_range(0..3) {
        0 => rng.random_range(1..300),
        1 => 4_096 * rng.random_range(1..4),
        _ => rng.random_range(1..14_000),
    }
}

fn sync(rng: &mut ChaCha8Rng) -> String {
    let (slot, length) = (rng.random_range(0..3), size(rng));
    let path = FILES.choose(rng).unwrap();
    match rng.random_range(0..6) {
        0 => "commit".to_owned(),
        1 => format!("fdatasync {slot}"),
        2 => format!("open {slot} {path} CREAT DSYNC; write {slot} 0 {length}"),
        3 => format!("mmap {slot} 0 {length} msync"),
        _ => format!("fsync {slot}"),
    }
}

fn change_contents(rng: &mut ChaCha8Rng) -> String {
    let (slot, length) = (rng.random_range(0..3), size(rng));
    let offset = if rng.random_bool(0.3) { 0 } else { size(rng) };
    let path = FILES.choose(rng).unwrap();
    match rng.random_range(0..20) {
        0..4 => format!("write {slot} {offset} {length}"),
        4..8 => format!("write {slot} end {length}"),
        8..11 => format!("truncate {slot} {offset}"),
        11 => format!("fallocate {slot} {offset} {length} extend"),
        12..14 => {
            let mode = ["keep", "punch", "zero"].choose(rng).unwrap();
            format!("fallocate {slot} {offset} {length} {mode}")
        }
        14 => format!("mmap {slot} {offset} {length}"),
        15 => {
            format!("direct {slot} {} {}", offset / 4_096 * 4_096, length.next_multiple_of(4_096))
        }
        16 => format!("open {slot} {path} CREAT APPEND; lock {slot}"),
        17 => format!("open {slot} {path} CREAT TRUNC"),
        _ => format!("open 3 {path} CREAT TRUNC; write 3 0 {length}; close 3"),
    }
}

fn change_names(rng: &mut ChaCha8Rng) -> String {
    let (slot, length) = (rng.random_range(0..3), size(rng));
    let [path, other] = [(); 2].map(|()| FILES.choose(rng).unwrap());
    let [directory, second] = [(); 2].map(|()| DIRECTORIES.choose(rng).unwrap());
    let flag = ["plain", "plain", "noreplace", "exchange"].choose(rng).unwrap();
    match rng.random_range(0..18) {
        0..2 => format!("rename {path} {other} {flag}"),
        2 => "rename a b exchange".to_owned(),
        3..5 => format!("rename {directory} {second} {flag}"),
        5 => format!("open 3 new CREAT; write 3 0 {length}; close 3; rename new {path} {flag}"),
        6..8 => format!("unlink {path}"),
        8..10 => format!("link {slot} {path}"),
        10 => {
            format!("tmpfile {slot}; write {slot} 0 {length}; inspect {slot}; link {slot} {path}")
        }
        11 => format!("mkdir {directory}"),
        12 => format!("unlink {directory}/a; rmdir {directory}"),
        13 => format!("symlink {path}"),
        14 => format!(
            "chmod {} {}",
            [path, directory].choose(rng).unwrap(),
            rng.random_range(0o700..0o777)
        ),
        15 => format!("setxattr {} user.{slot}", [path, directory].choose(rng).unwrap()),
        16 => format!("removexattr {path} user.{slot}"),
        _ => format!("open {slot} {path} CREAT EXCL"),
    }
}
