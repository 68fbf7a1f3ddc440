//! A server that is only a queue, and that needs TLS, a captured token, a shared service and a shared folder.

use std::fs;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

use crate::harness::{Bench, processes, small_cluster};
use crate::misbehaviour::has_python;

/// Writes the target file with one change, and the files that it needs. Returns the file's path.
fn target(bench: &Bench, (from, to): (&str, &str)) -> String {
    let mut ca = CertificateParams::default();
    ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    ca.distinguished_name.push(DnType::CommonName, "test CA");
    ca.key_usages.push(rcgen::KeyUsagePurpose::KeyCertSign);
    let ca = CertifiedIssuer::self_signed(ca, KeyPair::generate().unwrap()).unwrap();
    let key = KeyPair::generate().unwrap();
    let mut own = CertificateParams::new(["localhost".to_owned()]).unwrap();
    own.use_authority_key_identifier_extension = true;
    let file = include_str!("../targets/secured.toml");
    assert!(file.contains(from), "{from}");
    for (name, text) in [
        ("ca.pem", ca.pem()),
        ("cert.pem", own.signed_by(&key, &ca).unwrap().pem()),
        ("key.pem", key.serialize_pem()),
        (
            "other.pem",
            rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap().cert.pem(),
        ),
        ("secured.py", include_str!("../targets/secured.py").into()),
        ("t.toml", file.replace(from, to)),
    ] {
        fs::write(bench.path(name), text).unwrap();
    }
    bench.path("t.toml").display().to_string()
}

#[test]
fn it_needs_no_script_and_leaves_no_process() {
    if !has_python() {
        return;
    }
    let bench = Bench::new();
    let file = target(&bench, ("", ""));
    let slots = small_cluster();
    let tried = bench.call(&format!("try {file} --nodes 2")).expect(0).stdout;
    for line in
        ["ok       --workload queue", "n2 leader in term 1234567", "ok       a leadership transfer"]
    {
        assert!(tried.contains(line), "{tried}");
    }
    let run =
        format!("--target {file} --nodes 2 --time 3s --clients 4 --rate 100 --faults transfer");
    // The run takes its own slot, and would wait forever behind a test that needs this one.
    drop(slots);
    bench.run_decided(&run).expect(0);
    assert_eq!(bench.record()["settings"]["workload"], "queue");
    assert_eq!(processes(&bench.path("runs").display().to_string()), [0; 0]);
    let refused = bench.call(&format!("run {run} --workload register")).expect(2).stderr;
    assert!(refused.contains("or use --workload queue"), "{refused}");
}

#[test]
fn try_names_each_mistake() {
    if !has_python() {
        return;
    }
    let _slots = small_cluster();
    let cases = [
        (("\"none\"", "\"stack\""), 2, "`dequeue` should return 1"),
        (("\"none\"", "\"stays\""), 2, "WRONG    a leadership transfer"),
        (("ca.pem", "other.pem"), 4, "invalid peer certificate"),
        (("ca = ", "server_name = 'other', ca = "), 4, "not valid for name"),
        (("ca.pem", "key.pem"), 4, "it has no certificate in PEM format"),
        (("\"/token\"", "\"/tokn\""), 4, "could not capture `token`"),
        (("/init", "/init/{setup.token}"), 4, "which no setup request has captured yet"),
        (
            ("import socket,", "exit('no license'); import socket,"),
            4,
            "`names` ended with exit code 1",
        ),
        (("\"none\"", "\"{setup.token}\""), 2, "not in what starts a node"),
    ];
    for (change, exit, expected) in cases {
        let bench = Bench::new();
        let outcome = bench.call(&format!("try {} --nodes 2", target(&bench, change))).expect(exit);
        let output = outcome.stdout + &outcome.stderr;
        assert!(output.contains(expected), "{expected}: {output}");
    }
}
