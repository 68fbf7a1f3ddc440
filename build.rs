//! Stops a build for any system other than Linux with a clear message, before a dependency fails
//! with an obscure one.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if std::env::var("CARGO_CFG_TARGET_OS").is_ok_and(|system| system != "linux") {
        println!(
            "cargo::error=Whitewater builds only for Linux, because it controls servers through \
             /proc and parent-death signals. Build it on Linux, or in a container or virtual \
             machine. To check a history on any system, use `cargo run -p whitewater-checker \
             --example check -- FILE`"
        );
    }
}
