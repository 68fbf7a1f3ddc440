//! Checks that `proto/generated` matches `proto/*.proto`. The generated code is committed so that a
//! normal build needs no protobuf compiler. Regenerate it with `WHITEWATER_GENERATE=1 cargo test -p
//! whitewater-proto`.

use std::fs;
use std::path::Path;

#[test]
fn generated_code_is_that_of_the_definitions() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let fresh = tempfile::tempdir().expect("a folder for the code");
    // Use `bytes::Bytes` for values, so that all peers' queues share an entry without copying.
    let compile = |files: &[&str], has_server| {
        let descriptors = protox::compile(files, [root.join("proto")]).expect("definitions");
        let builder = tonic_prost_build::configure().bytes(".").build_server(has_server);
        builder.out_dir(&fresh).compile_fds(descriptors).expect("code");
    };
    compile(&["kv.proto", "raft.proto", "admin.proto"], true);
    // Both of etcd's files have the same package, which names the output.
    compile(&["etcd_coordination.proto"], false);
    fs::rename(fresh.path().join("etcdserverpb.rs"), fresh.path().join("etcd_coordination.rs"))
        .expect("code");
    compile(&["etcd.proto"], false);
    let committed = root.join("proto/generated");
    for entry in fs::read_dir(&fresh).expect("the code") {
        let name = entry.expect("a file").file_name();
        let code = fs::read_to_string(fresh.path().join(&name)).expect("code");
        let path = committed.join(&name);
        if std::env::var_os("WHITEWATER_GENERATE").is_some() {
            fs::write(&path, code).expect("proto/generated can be written");
        } else {
            let is_same = fs::read_to_string(&path).is_ok_and(|text| text == code);
            assert!(
                is_same,
                "{name:?} does not match proto/*.proto: run this test with WHITEWATER_GENERATE=1"
            );
        }
    }
}
