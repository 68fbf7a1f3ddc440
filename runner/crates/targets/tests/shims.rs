//! Tests the Python programs of the built-in targets against mock servers.

use std::path::Path;
use std::process::Command;

#[test]
fn the_python_programs_interpret_server_responses() {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    for name in ["mariadb.py", "nats.py", "pysyncobj.py"] {
        let mut python = Command::new("python3");
        python.env("PYTHONPATH", here.join("builtin")).env("PYTHONDONTWRITEBYTECODE", "1");
        let Ok(output) = python.arg(here.join("tests/shims").join(name)).output() else {
            println!("skipped: python3 is not installed");
            return;
        };
        let stderr = String::from_utf8(output.stderr).unwrap();
        assert!(output.status.success(), "{name}: {}\n{stderr}", output.status);
    }
}
