//! Stops a build for any system other than Linux with a clear message, before a dependency fails
//! with an obscure one.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if std::env::var("CARGO_CFG_TARGET_OS").is_ok_and(|system| system != "linux") {
        println!(
            "cargo::error=Whitewater runs only on Linux. On a Mac or on Windows, use the development \
             container in its repository (.devcontainer/) or WSL 2; see docs/laptops.md.\n\
             cargo::error=To check a history on any system, use `cargo run -p whitewater-checker \
             --example check -- FILE`"
        );
    }
}
