//! Stops a build for another operating system with one error. Every crate that needs Linux depends on this one.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if std::env::var("CARGO_CFG_TARGET_OS").is_ok_and(|system| system != "linux") {
        println!(
            "cargo::error=Whitewater runs only on Linux. On a Mac or on Windows, use the development \
             container in its repository (.devcontainer/) or WSL 2; see docs/laptops.md.\n\
             cargo::error=If your tests depend on Whitewater, keep the other tests working here: move the dependency \
             to [target.'cfg(target_os = \"linux\")'.dev-dependencies], and start each file of chaos tests with \
             #![cfg(target_os = \"linux\")]"
        );
    }
}
