//! Tests of validation and precedence in whitewater.toml.

use super::*;

fn read(text: &str) -> Result<Configuration, FileError> {
    Configuration::parse(Path::new("ci/whitewater.toml"), text)
}

fn scenarios(text: &str, profile: &str, variables: &[(&str, &str)]) -> Vec<Scenario> {
    let configuration = read(text).unwrap();
    let variable = |name: &str| {
        variables.iter().find(|(it, _)| *it == name).map(|(_, text)| (*text).to_owned())
    };
    let flags = [("server", "flag/server".to_owned())].into();
    configuration.scenarios(&configuration.profile(profile).unwrap(), &flags, &variable).unwrap()
}

/// Uncomments the lines that are TOML, not prose.
fn uncommented(text: &str) -> String {
    let lines = text.lines().map(|line| match line.strip_prefix("# ") {
        Some(rest) if rest.starts_with('[') || rest.split(' ').nth(1) == Some("=") => rest,
        _ => line,
    });
    lines.collect::<Vec<_>>().join("\n")
}

#[test]
fn the_template_is_valid_with_and_without_its_commented_lines() {
    let names = |text: &str| {
        let configuration = read(text).unwrap();
        (configuration.scenarios.len(), configuration.targets.len(), configuration.known.len())
    };
    assert_eq!(names(TEMPLATE), (1, 0, 0));
    assert_eq!(names(&uncommented(TEMPLATE)), (3, 1, 1));
}

#[test]
fn errors_show_the_line_a_caret_and_a_hint() {
    let cases: [(&str, &[&str]); 12] = [
        (
            "[scenarios.a]\nfualts = ['kill']",
            &["ci/whitewater.toml, line 2: unknown key `fualts`", "^^^^^^", "`faults`?"],
        ),
        (
            "[scenarios.a]\nfaults = ['kil']",
            &["line 2: invalid value `kil`", "did you mean `kill`?"],
        ),
        (
            "[scenarios.a]\nnodes = 0",
            &["line 2: invalid value `0` for `nodes`: 0 is not in 1..=15"],
        ),
        ("[scenarios.a]\noperation-deadline = '1s'", &["did you mean `operation_deadline`?"]),
        ("[scenarios.a]\nseed = 1", &["unknown key `seed`"]),
        ("[defaults]\nexpect = 'violation'\n[scenarios.a]", &["unknown key `expect`"]),
        ("[scenario.a]", &["line 1: unknown key `scenario`", "`scenarios`?"]),
        ("[scenarios.canary]", &["the scenario name `canary` is reserved"]),
        ("", &["no scenarios are defined", "[scenarios.kills]"]),
        (
            "[scenarios.kills]\n[profiles.x]\nscenarios = ['kill']",
            &["line 3: unknown scenario `kill`", "did you mean `kills`?"],
        ),
        ("[scenarios.a]\n[profiles.x]\ntime_budget = 60", &["line 3", "such as \"60m\""]),
        (
            "[scenarios.a]\n[[known]]\nsignature = 'a/b'\nowner = 'o'\nlink = 'l'\nexpires = 'soon'",
            &["`soon` is not a valid date", "2027-01-31"],
        ),
    ];
    for (text, fragments) in cases {
        let message = read(text).unwrap_err().to_string();
        for word in fragments {
            assert!(message.contains(word), "`{word}` is not in\n{message}");
        }
    }
    let dated = |day: &str| {
        let known = "signature = 'a/b'\nowner = 'o'\nlink = 'l'";
        read(&format!("[scenarios.a]\n[[known]]\n{known}\nexpires = {day}"))
            .map(|read| read.known[0].expires.clone())
    };
    assert_eq!(
        dated("2027-01-31").unwrap(),
        dated("'2027-01-31'").unwrap(),
        "an unquoted TOML date is accepted"
    );
    for wrong in ["20270131", "2027-01-31T00:00:00Z", "[2027]"] {
        let message = dated(wrong).unwrap_err().to_string();
        assert!(message.contains("line 6") || message.contains("line 2"), "{message}");
        assert!(message.contains("2027-01-31"), "{message}");
    }
    let missing = read("[scenarios.a]\n[[known]]\nsignature = 'a/b'\nowner = 'o'\nlink = 'l'");
    assert!(missing.unwrap_err().to_string().contains("the key `expires` is missing"));
}

#[test]
fn a_known_entry_that_never_expires_is_passed_to_every_run_but_the_controls() {
    let text = "[scenarios.a]\nknown = ['terms']\n[scenarios.b]\nexpect = 'violation'\n\
                [[known]]\nsignature = 'processes/panic'\nreason = 'old'\nowner = 'ada'\n\
                [[known]]\nsignature = 'a/b'\nreason = 'new'\nexpires = 2027-01-31";
    let configuration = read(text).unwrap();
    let scenarios = configuration.scenarios(&Profile::default(), &Flags::new(), &|_| None).unwrap();
    let expected = ["--known=terms", "--known=processes/panic=old, owner ada"];
    assert_eq!(scenarios[0].run_args(false), expected);
    assert_eq!(scenarios[1].run_args(false), ["--expect=violation"]);
    let [tracked] = &configuration.known[..] else { panic!("{:?}", configuration.known) };
    assert!(tracked.covers("a/b/c", "2027-01-31") && !tracked.covers("a/b", "2027-02-01"));
}

const LAYERS: &str = "
[defaults]
target = 'mine'
nodes = 3
clients = 4
keys = 5
rate = 6
[targets.mine]
target = 'mine.toml'
repository = '.'
clients = 40
keys = 50
rate = 60
[scenarios.a]
keys = 500
rate = 600
[scenarios.old]
server = 'old'
expect = 'violation'
[profiles.x]
rate = 6000
time = '7s'
";

#[test]
fn precedence_is_flag_environment_profile_scenario_target_defaults() {
    let of = scenarios(LAYERS, "x", &[("WHITEWATER_TIME", "8s"), ("WHITEWATER_SERVER", "other")]);
    let a = &of[0];
    let all = ["nodes", "clients", "keys", "rate", "time", "server"].map(|key| a.text(key));
    assert_eq!(all, ["3", "40", "500", "6000", "8s", "flag/server"].map(Some));
    assert_eq!(a.settings["rate"].origin, SettingSource::File { line: 21 });
    assert_eq!(a.settings["time"].origin.to_string(), "WHITEWATER_TIME");
    assert_eq!(a.settings["server"].origin, SettingSource::Flag);
    assert_eq!(a.time(), std::time::Duration::from_secs(8));
    // Paths are relative to the file's folder.
    assert_eq!(a.text("target"), Some("ci/mine.toml"));
    assert_eq!(a.repository.as_deref(), Some(Path::new("ci/.")));
    let without = scenarios(LAYERS, "nightly", &[]);
    assert_eq!(
        without[0].text("rate"),
        Some("600"),
        "an undefined default profile overrides nothing"
    );
    assert_eq!(without[0].time(), std::time::Duration::from_secs(60), "the default of `run`");
}

#[test]
fn overrides_do_not_apply_to_controls() {
    let of = scenarios(LAYERS, "x", &[("WHITEWATER_TIME", "8s")]);
    let old = &of[1];
    assert_eq!((old.name.as_str(), old.expect()), ("old", Some("violation")));
    assert_eq!((old.text("server"), old.text("time")), (Some("ci/old"), None));
    assert!(
        old.run_args(false).contains(&"--expect=violation".to_owned()),
        "{:?}",
        old.run_args(false)
    );
}

#[test]
fn only_server_flags_remain_with_a_stored_plan() {
    let words = scenarios(LAYERS, "x", &[])[0].run_args(true);
    assert_eq!(words, ["--server=flag/server", "--target=ci/mine.toml"]);
}

#[test]
fn an_invalid_environment_value_names_its_variable() {
    let configuration = read(LAYERS).unwrap();
    let variable = |name: &str| (name == "WHITEWATER_NODES").then(|| "many".to_owned());
    let profile = configuration.profile("x").unwrap();
    let message =
        configuration.scenarios(&profile, &Flags::new(), &variable).unwrap_err().to_string();
    assert!(message.starts_with("WHITEWATER_NODES: invalid value `many` for `nodes`"), "{message}");
    let message = configuration.profile("y").unwrap_err().to_string();
    assert!(message.contains("ci/whitewater.toml has no profile `y`"), "{message}");
}

#[test]
fn the_schema_describes_every_flag() {
    let schema = schema();
    let of = |table: &str, key: &str| {
        schema["properties"][table]["additionalProperties"]["properties"][key].clone()
    };
    assert!(of("scenarios", "time")["description"].as_str().unwrap().contains("fault phase"));
    assert_eq!(of("scenarios", "time")["default"], "60s");
    let faults = of("scenarios", "faults");
    assert!(faults["anyOf"][1]["items"]["enum"].as_array().unwrap().contains(&"kill".into()));
    assert!(of("targets", "repository").is_object() && of("targets", "expect").is_null());
    assert!(of("profiles", "time_budget").is_object() && of("scenarios", "seed").is_null());
}

#[test]
fn the_default_repository_is_that_of_the_target_file_or_else_of_the_configuration() {
    let text = "[scenarios.own]\ntarget = 'store/t.toml'\n[scenarios.built-in]\ntarget = 'etcd'\n";
    let repositories = scenarios(text, "nightly", &[]).into_iter().map(|it| it.repository.unwrap());
    assert_eq!(Vec::from_iter(repositories), ["./ci/store", "./ci"].map(Path::new));
}
