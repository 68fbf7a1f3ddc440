//! Validates junit.xml against the rules shared by two schemas: Ant's JUnit.xsd
//! (<https://github.com/windyroad/JUnit-Schema>) and the Jenkins xunit plugin's junit-10.xsd
//! (<https://github.com/jenkinsci/xunit-plugin>, in
//! `src/main/resources/org/jenkinsci/plugins/xunit/types/model/xsd`).
//!
//! The rules cover elements, their order, required attributes and value types. To validate against
//! a schema itself, run `xmllint --schema JUnit.xsd junit.xml`.

use whitewater_checker::store::objectives::{MeasuredObjective, NotMeasured, Outcomes};

use crate::sample::{SHAPES, Shape};
use crate::{OPERATIONS, Reported};

/// An element with its allowed children, in order, and its required attributes.
struct Rule {
    name: &'static str,
    children: Vec<&'static str>,
    attributes: Vec<&'static str>,
}

const RULES: &str = "\
testsuites: testsuite:
testsuite: properties testcase system-out system-err: id package name timestamp hostname tests failures errors skipped time
properties: property:
property:: name value
testcase: skipped error failure: name classname time
skipped:: message
error:: type message
failure:: type message
system-out::
system-err::";

fn rules() -> Vec<Rule> {
    let rule = |line: &'static str| {
        let mut parts = line.split(':').map(|words| words.split_whitespace().collect::<Vec<_>>());
        let [name, children, attributes] = [(); 3].map(|()| parts.next().unwrap());
        Rule { name: name[0], children, attributes }
    };
    RULES.lines().map(rule).collect()
}

/// The first schema violation in a document.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SchemaError {
    #[error("no XML declaration")]
    NoDeclaration,
    #[error("a tag without an end")]
    UnterminatedTag,
    #[error("an unmatched end tag")]
    UnmatchedEndTag,
    #[error("</{name}> closes <{open}>")]
    WrongEndTag { name: String, open: &'static str },
    #[error("unknown element <{name}>")]
    UnknownElement { name: String },
    #[error("<{name}> in <{parent}>")]
    WrongParent { name: &'static str, parent: &'static str },
    #[error("<{name}> too late in <{parent}>")]
    WrongOrder { name: &'static str, parent: &'static str },
    #[error("a case with two results")]
    TwoResults,
    #[error("<{name}> has {found:?}, wanted {wanted:?}")]
    WrongAttributes { name: &'static str, found: Vec<String>, wanted: Vec<&'static str> },
    #[error("<{element}> has {name}=\"{value}\"")]
    WrongValue { element: String, name: &'static str, value: String },
    #[error("never closed")]
    Unclosed,
}

/// Validates a document and describes the first problem.
pub(crate) fn validate(xml: &str) -> Result<(), SchemaError> {
    let text = xml
        .strip_prefix("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n")
        .ok_or(SchemaError::NoDeclaration)?;
    let rules = rules();
    let mut open: Vec<(&Rule, usize, usize)> = Vec::new();
    for piece in text.split('<').skip(1) {
        let (tag, _) = piece.split_once('>').ok_or(SchemaError::UnterminatedTag)?;
        if let Some(name) = tag.strip_prefix('/') {
            let (rule, ..) = open.pop().ok_or(SchemaError::UnmatchedEndTag)?;
            if rule.name != name {
                return Err(SchemaError::WrongEndTag { name: name.into(), open: rule.name });
            }
            continue;
        }
        let name = tag.split([' ', '/']).next().unwrap_or_default();
        let rule = rules.iter().find(|rule| rule.name == name);
        let rule = rule.ok_or(SchemaError::UnknownElement { name: name.into() })?;
        if let Some((parent, last_child, count)) = open.last_mut() {
            let at = parent.children.iter().position(|child| *child == name);
            let at = at.ok_or(SchemaError::WrongParent { name: rule.name, parent: parent.name })?;
            if at < *last_child {
                return Err(SchemaError::WrongOrder { name: rule.name, parent: parent.name });
            }
            (*last_child, *count) = (at, *count + 1);
            if parent.name == "testcase" && *count > 1 {
                return Err(SchemaError::TwoResults);
            }
        }
        let found: Vec<&str> =
            tag.split("=\"").filter_map(|part| part.rsplit([' ', '"']).next()).collect();
        let found = &found[..found.len() - 1];
        if found != rule.attributes {
            return Err(SchemaError::WrongAttributes {
                name: rule.name,
                found: found.iter().map(ToString::to_string).collect(),
                wanted: rule.attributes.clone(),
            });
        }
        values(name, tag)?;
        if !tag.ends_with('/') {
            open.push((rule, 0, 0));
        }
    }
    if open.is_empty() { Ok(()) } else { Err(SchemaError::Unclosed) }
}

/// Checks attribute types: integers, decimals, timestamps without a zone, and non-empty names.
fn values(element: &str, tag: &str) -> Result<(), SchemaError> {
    for name in
        ["id", "tests", "failures", "errors", "skipped", "time", "timestamp", "hostname", "name"]
    {
        let Some((_, rest)) = tag.split_once(&format!(" {name}=\"")) else { continue };
        let value = rest.split('"').next().unwrap_or_default();
        let digits =
            |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
        let is_right = match name {
            "time" => value.split('.').count() <= 2 && value.split('.').all(digits),
            "timestamp" => {
                let shape: String =
                    value.chars().map(|c| if c.is_ascii_digit() { '0' } else { c }).collect();
                shape == "0000-00-00T00:00:00"
            }
            // An XML token must not be empty after trimming.
            "hostname" | "name" => !value.trim().is_empty(),
            _ => digits(value),
        };
        if !is_right {
            return Err(SchemaError::WrongValue {
                element: element.into(),
                name,
                value: value.into(),
            });
        }
    }
    Ok(())
}

fn attribute(xml: &str, name: &str) -> usize {
    let suite = xml.split("<testsuite ").nth(1).unwrap();
    suite.split(&format!(" {name}=\"")).nth(1).unwrap().split('"').next().unwrap().parse().unwrap()
}

#[test]
fn every_shape_passes_both_schemas() {
    for (shape, name) in SHAPES {
        let xml = Reported::new(shape, OPERATIONS).read("junit.xml");
        validate(&xml).unwrap_or_else(|error| panic!("{name}: {error}\n{xml}"));
        for (count, element) in [
            ("tests", "testcase"),
            ("failures", "failure"),
            ("errors", "error"),
            ("skipped", "skipped"),
        ] {
            let found = xml.matches(&format!("<{element} ")).count();
            assert_eq!(attribute(&xml, count), found, "{name}: {count}");
        }
        assert!(xml.contains("<property name=\"seed\" value=\"1592622906\"/>"), "{name}");
        assert!(xml.contains("timestamp=\"2026-11-24T06:40:00\""), "{name}");
    }
}

#[test]
fn schema_violations_are_rejected() {
    let xml = Reported::new(Shape::StaleRead, OPERATIONS).read("junit.xml");
    let broken = [
        ("<testsuites>", "<testsuites name=\"x\">"),
        (" errors=\"0\" skipped", " disabled=\"0\" errors=\"0\" skipped"),
        ("<properties>", "<system-out></system-out><properties>"),
        (" hostname=\"bench-7\"", ""),
        ("</failure>", "</failure><skipped message=\"\"></skipped>"),
        ("<failure type=\"stale-read\"", "<failure"),
        ("<testcase ", "<testcase status=\"x\" "),
        (" hostname=\"bench-7\"", " hostname=\"\""),
        ("06:40:00\"", "06:40:00Z\""),
        (" skipped=\"", " skipped=\"-"),
        (" time=\"0\"", " time=\"1,000\""),
    ];
    for (from, to) in broken {
        assert!(xml.contains(from), "{from} in {xml}");
        assert!(validate(&xml.replacen(from, to, 1)).is_err(), "{to} was not rejected");
    }
}

#[test]
fn failing_checks_come_first() {
    let reported = Reported::new(Shape::Panic, OPERATIONS);
    let cases = reported.read("junit.xml");
    assert!(cases.split("<testcase ").nth(1).unwrap().contains("<failure"), "{cases}");
    let table = reported.read("summary.md");
    let rows = table.split("|---|---|---|\n").nth(1).unwrap();
    assert!(rows.starts_with("| ✕ | no crash or panic"), "{rows}");
}

#[test]
fn an_objective_is_a_case_of_its_own_and_fails_where_it_is_missed() {
    let folder = tempfile::tempdir().unwrap();
    let mut record = crate::sample::write_run(folder.path(), Shape::Pass, OPERATIONS);
    let seen = |objective: &str, seen: &str| MeasuredObjective {
        objective: objective.to_owned(),
        seen: seen.to_owned(),
    };
    record.objectives = Outcomes {
        objectives_met: vec![seen("p99<1s", "61.2ms")],
        objectives_missed: vec![seen("served>=99%", "97.1%")],
        objectives_not_measured: vec![NotMeasured {
            objective: "failover_p95<3s".to_owned(),
            why: "no leader was lost and replaced".to_owned(),
        }],
    };
    std::fs::write(folder.path().join("run.json"), serde_json::to_vec(&record).unwrap()).unwrap();
    whitewater_reports::write_all(folder.path()).unwrap();
    let xml = crate::read(&folder.path().join("junit.xml"));
    validate(&xml).unwrap_or_else(|error| panic!("{error}\n{xml}"));
    let first = xml.split("<testcase ").nth(1).unwrap();
    assert!(first.starts_with("name=\"objective served&gt;=99%\""), "{first}");
    assert!(first.contains("<failure type=\"objective-missed\""), "{first}");
    assert!(first.contains("measured 97.1%"), "{first}");
    assert_eq!(attribute(&xml, "failures"), 1);
    let case = |name: &str| xml.split("<testcase ").find(|it| it.contains(name)).unwrap();
    assert!(case("failover_p95").contains("<skipped"), "{xml}");
    assert!(!case("p99&lt;1s").contains("<skipped") && !case("p99&lt;1s").contains("<failure"));
}
