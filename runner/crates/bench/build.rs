//! Records the build profile for the benchmark's output. A `dist` build is about 10% faster than
//! `release`, so the two must not be compared by mistake.

use std::path::Path;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    // The path is TARGET_DIR/PROFILE/build/PACKAGE-HASH/out. Cargo's PROFILE variable is `release`
    // for both profiles.
    let out = std::env::var("OUT_DIR").unwrap_or_default();
    let profile = Path::new(&out).ancestors().nth(3).and_then(|folder| folder.file_name());
    let profile = profile.unwrap_or_default().to_string_lossy();
    println!("cargo::rustc-env=WHITEWATER_PROFILE={profile}");
}
