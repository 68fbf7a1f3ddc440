//! Stops a build for another operating system with one error. Every crate that needs Linux depends on this one.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if std::env::var("CARGO_CFG_TARGET_OS").is_ok_and(|system| system != "linux") {
        println!(
            "cargo::error=Whitewater runs only on Linux. To keep your other tests working here, move the dependency \
             to [target.'cfg(target_os = \"linux\")'.dev-dependencies], and start each file of chaos tests with \
             #![cfg(target_os = \"linux\")]"
        );
    }
}
