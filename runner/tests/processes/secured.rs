//! A server that is only a queue, and that needs TLS, a captured token, a shared service and a shared folder.

use std::fs;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, SigningKey,
};

use crate::harness::{Bench, processes, small_cluster};
use crate::misbehaviour::has_python;

/// Removes the version from a certificate without extensions, and signs it again.
fn as_version_1(certificate: &[u8], ca: &KeyPair) -> String {
    // Returns the content of a DER element, and what follows it.
    fn split(der: &[u8]) -> (&[u8], &[u8]) {
        let (length, rest) = if der[1] < 0x80 {
            der[1..].split_at(1)
        } else {
            der[2..].split_at(usize::from(der[1] - 0x80))
        };
        rest.split_at(length.iter().fold(0, |sum, byte| sum * 256 + usize::from(*byte)))
    }
    let element = |tag: u8, content: &[u8]| {
        let header = match u16::try_from(content.len()).unwrap().to_be_bytes() {
            [0, low @ ..0x80] => vec![tag, low],
            [0, low] => vec![tag, 0x81, low],
            [high, low] => vec![tag, 0x82, high, low],
        };
        [&header, content].concat()
    };
    let (fields, rest) = split(split(certificate).0);
    let (signed, algorithm) = (element(0x30, split(fields).1), element(0x30, split(rest).0));
    let signature = element(3, &[vec![0], ca.sign(&signed).unwrap()].concat());
    let text = STANDARD.encode(element(0x30, &[signed, algorithm, signature].concat()));
    format!("-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n")
}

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
    let mut named = CertificateParams::default();
    named.distinguished_name.push(DnType::CommonName, "localhost");
    let named = named.signed_by(&key, &ca).unwrap();
    let file = include_str!("../targets/secured.toml");
    assert!(file.contains(from), "{from}");
    for (name, text) in [
        ("ca.pem", ca.pem()),
        ("cert.pem", own.signed_by(&key, &ca).unwrap().pem()),
        ("common-name.pem", named.pem()),
        ("version-1.pem", as_version_1(named.der(), ca.key())),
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
#[ignore = "in .ci/run"]
fn it_needs_no_script_and_leaves_no_process() {
    if !has_python() {
        return;
    }
    let bench = Bench::new();
    let file = target(&bench, ("", ""));
    let tried = bench.call(&format!("try {file} --nodes 2")).expect(0).stdout;
    for line in
        ["ok       --workload queue", "n2 leader in term 1234567", "ok       a leadership transfer"]
    {
        assert!(tried.contains(line), "{tried}");
    }
    let run =
        format!("--target {file} --nodes 2 --time 3s --clients 4 --rate 100 --faults transfer");
    bench.run_decided(&run).expect(0);
    assert_eq!(bench.record()["settings"]["workload"], "queue");
    assert_eq!(processes(&bench.path("runs").display().to_string()), [0; 0]);
    let refused = bench.call(&format!("run {run} --workload register")).expect(2).stderr;
    assert!(refused.contains("or use the workload `queue`"), "{refused}");
}

#[test]
#[ignore = "in .ci/run"]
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

#[test]
#[ignore = "in .ci/run"]
fn certificates_without_extensions_are_accepted_or_explained() {
    if !has_python() {
        return;
    }
    let _slots = small_cluster();
    for (server, change, exit, expected) in [
        ("common-name.pem", ("cert.pem", "version-1.pem"), 0, "ok       --workload queue"),
        ("common-name.pem", ("ca = ", "server_name = 'local', ca = "), 4, "not valid for name"),
        ("common-name.pem", ("ca.pem", "other.pem"), 4, "invalid peer certificate"),
        ("version-1.pem", ("", ""), 4, "is not X.509 version 3"),
        ("cert.pem", ("cert.pem", "other.pem"), 4, "does not match the key"),
    ] {
        let bench = Bench::new();
        let file = target(&bench, change);
        fs::rename(bench.path(server), bench.path("cert.pem")).unwrap();
        let output = bench.call(&format!("try {file} --nodes 2")).expect(exit).stdout;
        assert!(output.contains(expected), "{expected}: {output}");
    }
}
