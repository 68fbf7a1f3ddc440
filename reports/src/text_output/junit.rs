//! Renders junit.xml with one suite per scenario and one case per check, so that CI names the
//! violated invariant.
//!
//! A violation is a `<failure>` and an error is an `<error>`. Undecided checks and those not
//! exercised are `<skipped>` with the reason, so that CI does not show them as passed. Each
//! objective is a case too, which fails if the objective was missed.
//!
//! Two schemas are in common use, and no library satisfies both. Ant's
//! (<https://github.com/windyroad/JUnit-Schema>, JUnit.xsd) requires a host, a time and outputs,
//! and allows no attributes on `testsuites`. The Jenkins xunit plugin's
//! (<https://github.com/jenkinsci/xunit-plugin>, junit-10.xsd) does not allow `disabled`. The
//! output is valid under both, which `reports/tests/reports/junit.rs` verifies.

use std::fmt::Write as _;

use whitewater_checker::Verdict;
use whitewater_checker::run::ranking;
use whitewater_checker::store::run_folder::REPORT;
use whitewater_history::analysis::{Analysis, CheckResult, CheckState, Finding};
use whitewater_history::internal::SharedSort;

use crate::explanation::isolation::evidence;
use crate::format::html::escape;
use crate::load::Run;
use crate::story::{Story, scenario, sorted};

/// The child element of a case that did not pass.
pub(crate) struct Ending {
    /// `failure`, `error` or `skipped`.
    element: &'static str,
    kind: String,
    pub(crate) message: String,
    text: String,
}

impl Ending {
    pub(crate) fn is_failure(&self) -> bool {
        self.element != "skipped"
    }
}

pub(crate) fn ending(
    element: &'static str,
    kind: &str,
    message: &str,
    text: &str,
) -> Option<Ending> {
    let [kind, message, text] = [kind, message, text].map(str::to_owned);
    Some(Ending { element, kind, message, text })
}

pub(crate) struct Case {
    pub(crate) name: String,
    /// 0 if the case has no duration of its own.
    pub(crate) took_ms: u64,
    /// `None` if the case passed.
    pub(crate) ending: Option<Ending>,
}

pub(crate) struct Suite {
    pub(crate) name: String,
    /// RFC 3339 in UTC.
    pub(crate) began: String,
    /// Empty if unknown.
    pub(crate) host: String,
    pub(crate) took_ms: u64,
    pub(crate) properties: Vec<(&'static str, String)>,
    pub(crate) cases: Vec<Case>,
    pub(crate) outputs: Vec<String>,
}

pub(crate) fn render(run: &Run, story: &Story<'_>) -> String {
    let record = &run.record;
    let case = |name: String, ending: Option<Ending>| Case { name, took_ms: 0, ending };
    let checks = sorted(&record.analysis).into_iter();
    let mut cases: Vec<Case> =
        checks.map(|check| case(check.title.clone(), of_check(check, &record.analysis))).collect();
    if !record.analysis.checks.iter().any(|check| check.state.verdict() == record.verdict) {
        let ended = element(record.verdict)
            .and_then(|element| ending(element, element, &story.headline, &story.explanation));
        cases.push(case("the run as a whole".to_owned(), ended));
    }
    let outcomes = &record.objectives;
    let missed = outcomes.objectives_missed.iter().map(|it| {
        let seen = format!("measured {}", it.seen);
        let message = format!("objective missed: {seen}");
        (&it.objective, ending("failure", "objective-missed", &message, &seen))
    });
    let not_measured = outcomes.objectives_not_measured.iter();
    let not_measured = not_measured
        .map(|it| (&it.objective, ending("skipped", "", &format!("not measured: {}", it.why), "")));
    let met = outcomes.objectives_met.iter().map(|it| (&it.objective, None));
    let objectives = missed.chain(not_measured).chain(met);
    cases.extend(objectives.map(|(name, ending)| case(format!("objective {name}"), ending)));
    // Failed cases come first, whether they are checks or objectives.
    cases.order_by_key(|case| !case.ending.as_ref().is_some_and(Ending::is_failure));
    let outputs = record.analysis.checks.iter().filter(|check| !check.summary.is_empty());
    let outputs: Vec<String> =
        outputs.map(|check| format!("{}: {}", check.title, check.summary)).collect();
    let name = match scenario(record).as_str() {
        "" => "history".to_owned(),
        name => name.to_owned(),
    };
    document(&[Suite {
        name,
        began: record.started_at.clone(),
        host: record.environment.host.clone(),
        took_ms: record.duration_ms,
        properties: properties(run, story),
        cases,
        outputs,
    }])
}

fn properties(run: &Run, story: &Story<'_>) -> Vec<(&'static str, String)> {
    let mut list = Vec::new();
    if !run.is_history() {
        list.extend(run.record.known_seed().map(|seed| ("seed", seed.to_string())));
        list.push(("run", run.record.id.clone()));
        list.push(("report", format!("{}/{REPORT}", run.path_shown())));
    }
    list.extend(story.repeat().map(|line| ("repeat", line.to_owned())));
    list.extend(story.signature.as_ref().map(|signature| ("signature", signature.clone())));
    list
}

pub(crate) fn document(suites: &[Suite]) -> String {
    let mut text = String::from("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites>\n");
    for (id, suite) in suites.iter().enumerate() {
        write_suite(&mut text, id, suite);
    }
    text.push_str("</testsuites>\n");
    text
}

fn write_suite(text: &mut String, id: usize, suite: &Suite) {
    let count = |element: &str| {
        let own = |case: &&Case| case.ending.as_ref().is_some_and(|one| one.element == element);
        suite.cases.iter().filter(own).count()
    };
    let host = match suite.host.as_str() {
        // Ant's schema requires this value for an unknown host.
        "" => "localhost",
        host => host,
    };
    // Ant's schema requires whole seconds and no time zone.
    let began = suite.began.get(..19).unwrap_or("1970-01-01T00:00:00");
    let _ = writeln!(
        text,
        "  <testsuite id=\"{id}\" package=\"whitewater\" name=\"{}\" timestamp=\"{}\" hostname=\"{}\" tests=\"{}\" failures=\"{}\" errors=\"{}\" skipped=\"{}\" time=\"{:.3}\">\n    <properties>",
        quoted(&suite.name),
        quoted(began),
        quoted(host),
        suite.cases.len(),
        count("failure"),
        count("error"),
        count("skipped"),
        suite.took_ms as f64 / 1e3,
    );
    for (name, value) in &suite.properties {
        let _ = writeln!(text, "      <property name=\"{name}\" value=\"{}\"/>", quoted(value));
    }
    text.push_str("    </properties>\n");
    for case in &suite.cases {
        write_case(text, &suite.name, case);
    }
    let _ = writeln!(text, "    <system-out>{}</system-out>", body(&suite.outputs.join("\n")));
    text.push_str("    <system-err></system-err>\n  </testsuite>\n");
}

fn write_case(text: &mut String, suite: &str, case: &Case) {
    let took = match case.took_ms {
        0 => "0".to_owned(),
        took_ms => format!("{:.3}", took_ms as f64 / 1e3),
    };
    let _ = write!(
        text,
        "    <testcase name=\"{}\" classname=\"whitewater.{}\" time=\"{took}\"",
        quoted(&case.name),
        quoted(&suite.replace([' ', '.'], "-")),
    );
    let Some(ending) = &case.ending else {
        text.push_str("/>\n");
        return;
    };
    let Ending { element, kind, message, text: more } = ending;
    let kind = match *element {
        "skipped" => String::new(),
        _ => format!(" type=\"{}\"", quoted(kind)),
    };
    let _ = writeln!(
        text,
        ">\n      <{element}{kind} message=\"{}\">{}</{element}>\n    </testcase>",
        quoted(message),
        body(more)
    );
}

/// Escapes element text. XML also forbids the noncharacters U+FFFE and U+FFFF.
fn body(text: &str) -> String {
    escape(text).replace(['\u{fffe}', '\u{ffff}'], "\u{fffd}")
}

/// Escapes attribute text. Newlines and tabs become spaces.
fn quoted(text: &str) -> String {
    body(&text.replace(['\n', '\t'], " "))
}

fn element(verdict: Verdict) -> Option<&'static str> {
    match verdict {
        Verdict::Pass => None,
        Verdict::Violation => Some("failure"),
        Verdict::Error => Some("error"),
        Verdict::Undecided => Some("skipped"),
    }
}

fn of_check(check: &CheckResult, analysis: &Analysis) -> Option<Ending> {
    // Known findings and warnings do not affect the verdict.
    let has_warnings = check.state == CheckState::NotExercised && !check.findings.is_empty();
    if has_warnings || ranking::known_findings(analysis) == Some(check) {
        let texts = check.findings.iter().map(|it| format!("{} {}", it.headline, it.explanation));
        return ending("skipped", "", &check.summary, &texts.collect::<Vec<_>>().join("\n\n"));
    }
    if check.state == CheckState::NotExercised {
        let message = format!("not exercised: {}", check.summary);
        let how = check.exercise.as_ref().map(|how| format!("would be exercised by {how}"));
        return ending("skipped", "", &message, &how.unwrap_or_default());
    }
    let element = element(check.state.verdict())?;
    let Some(first) = check.findings.first() else {
        return ending(element, &check.name, &check.summary, "");
    };
    let described =
        |it: &Finding| [&[it.explanation.clone()][..], &evidence(it)].concat().join("\n");
    let texts: Vec<String> = check.findings.iter().map(described).collect();
    let message = match ranking::cause(analysis, first) {
        Some(cause) => {
            format!("{} It follows from {}.", first.headline, ranking::full_signature(cause))
        }
        None => first.headline.clone(),
    };
    ending(element, &first.anomaly, &message, &texts.join("\n\n"))
}
