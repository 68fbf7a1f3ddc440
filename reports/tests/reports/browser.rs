//! Loads the pages in a real browser, if one is installed, and checks that their scripts run
//! without errors and that they fit the window.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use whitewater_checker::store::rate::Rate;
use whitewater_checker::store::statistics::Statistics;
use whitewater_reports::{Power, PowerRow};

use crate::sample::{SHAPES, Shape};
use crate::{OPERATIONS, Reported, comparison, history, nightly};

const NAMES: [&str; 4] = ["chromium", "chromium-browser", "google-chrome", "chrome"];
/// Generous, because a browser starts slowly on a loaded machine. It only guards against a hang.
const DEADLINE: Duration = Duration::from_secs(120);

fn browser() -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    let found = std::env::split_paths(&path)
        .flat_map(|folder| NAMES.map(|name| folder.join(name)))
        .find(|candidate| candidate.is_file());
    if found.is_none() {
        eprintln!("skipped: none of {NAMES:?} is on PATH");
    }
    found
}

/// The page's DOM after its script has run, and the browser's console output.
fn open(browser: &Path, page: &Path, fragment: &str) -> (String, String) {
    let profile = tempfile::tempdir().unwrap();
    let log = profile.path().join("console.txt");
    let dom = profile.path().join("dom.html");
    let mut child = Command::new(browser)
        .args(["--headless", "--no-sandbox", "--disable-gpu", "--disable-quic", "--no-first-run"])
        .args(["--disable-background-networking", "--disable-component-update", "--disable-sync"])
        .args(["--enable-logging=stderr", "--virtual-time-budget=10000", "--window-size=1280,2400"])
        .arg(format!("--user-data-dir={}", profile.path().join("profile").display()))
        .arg("--dump-dom")
        .arg(format!("file://{}{fragment}", page.display()))
        .stdin(Stdio::null())
        .stdout(std::fs::File::create(&dom).unwrap())
        .stderr(std::fs::File::create(&log).unwrap())
        .spawn()
        .unwrap();
    let begin = Instant::now();
    while child.try_wait().unwrap().is_none() {
        if begin.elapsed() > DEADLINE {
            child.kill().unwrap();
            child.wait().unwrap();
            panic!("{} did not end within {DEADLINE:?}", browser.display());
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    let console: String = crate::read(&log)
        .lines()
        .filter(|line| line.contains("CONSOLE"))
        .map(|line| format!("{line}\n"))
        .collect();
    (crate::read(&dom), console)
}

fn attribute(dom: &str, name: &str) -> Option<u64> {
    let html = &dom[dom.find("<html")?..];
    let tag = &html[..html.find('>')?];
    tag.split_once(&format!(" {name}=\""))?.1.split_once('"')?.0.parse().ok()
}

#[test]
fn the_explorer_is_ready_with_every_operation() {
    let Some(browser) = browser() else { return };
    for (shape, fragment) in
        [(Shape::StaleRead, "#theme=dark&zoom=34-38"), (Shape::Environment, "")]
    {
        let reported = Reported::new(shape, OPERATIONS);
        let statistics = Statistics::of_run(&reported.folder).unwrap();
        let (dom, console) = open(&browser, &reported.folder.join("report.html"), fragment);
        assert_eq!(console, "", "the console is not empty");
        assert_eq!(attribute(&dom, "data-ops"), Some(statistics.operations.total()));
        assert!(attribute(&dom, "data-ready").is_some(), "the script never finished");
        assert!(!dom.contains("id=\"explorer\" hidden"), "the explorer is still hidden");
    }
}

#[test]
fn the_tooltip_of_an_operation_on_the_violating_key_shows_its_value() {
    let Some(browser) = browser() else { return };
    let reported = Reported::new(Shape::StaleRead, OPERATIONS);
    // Append the tooltip of every operation to the page.
    let script = "<script>decode().then((data) => { for (let i = 0; i < data.n; i++) \
                  one('h1').append(operationWords(data, i).join(' | ')) })</script>";
    let page = reported.folder.join("pointed.html");
    std::fs::write(&page, reported.read("report.html") + script).unwrap();
    let (dom, _) = open(&browser, &page, "");
    assert!(dom.contains("read k17: ok, 4.00 ms | read k17 → 37 ok | ◆ D: read → 37"));
}

#[test]
fn the_explorer_draws_a_run_without_operations() {
    let Some(browser) = browser() else { return };
    let root = tempfile::tempdir().unwrap();
    whitewater_reports::write_all(root.path()).unwrap();
    let (dom, console) = open(&browser, &root.path().join("report.html"), "");
    assert_eq!(console, "");
    assert_eq!(attribute(&dom, "data-ops"), Some(0));
}

#[test]
fn the_index_runs_without_an_error() {
    let Some(browser) = browser() else { return };
    let reported = Reported::new(Shape::Pass, OPERATIONS);
    whitewater_reports::write_index(reported.root.path()).unwrap();
    let (dom, console) = open(&browser, &reported.root.path().join("index.html"), "");
    assert_eq!(console, "");
    assert!(dom.contains("class=\"live\""), "the script did not run");
}

/// The name and the HTML of each kind of page.
fn every_page() -> Vec<(&'static str, String)> {
    let report = |(shape, name)| (name, Reported::new(shape, OPERATIONS).read("report.html"));
    let failed = Reported::new(Shape::StaleRead, OPERATIONS);
    let runs = failed.root.path();
    nightly::bad().write(runs).unwrap();
    whitewater_reports::write_index(runs).unwrap();
    let row = PowerRow {
        name: "leader-local-read",
        broken: "The leader serves reads without confirming its leadership.",
        has_to_find: None,
        layer: "processes",
        found: Rate { hits: 8, runs: 10 },
        median_s: Some(2.5),
        check: Some("linearizability".into()),
        runs: &[],
    };
    let (headline, method, command, doubts) = Default::default();
    let power = Power { headline, method, command, doubts, rows: vec![row] };
    whitewater_reports::write_power(runs, &power).unwrap();
    let others = [
        ("index", crate::read(&runs.join("index.html"))),
        ("mutation test", crate::read(&runs.join("power.html"))),
        ("comparison", comparison::drawn(&comparison::record(1.25))),
        ("history", history::pages("8").0),
        ("live", whitewater_reports::live_page()),
    ];
    SHAPES.map(report).into_iter().chain(others).collect()
}

#[test]
fn every_page_fits_a_laptop_and_a_phone() {
    let Some(browser) = browser() else { return };
    let (pages, folder) = (every_page(), tempfile::tempdir().unwrap());
    // A frame can be narrower than the browser's smallest window, and one browser can load them all.
    let frames = String::from_iter(pages.iter().map(|(name, html)| {
        let html = html.replace('&', "&amp;").replace('"', "&quot;");
        format!(r#"<iframe title="{name}" height="800" srcdoc="{html}"></iframe>"#)
    }));
    let (page, script) = (folder.path().join("frames.html"), include_str!("widths.js"));
    std::fs::write(&page, format!("<meta charset=utf-8>{frames}<script>{script}</script>"))
        .unwrap();
    let (dom, _) = open(&browser, &page, "");
    assert_eq!(
        attribute(&dom, "data-pages"),
        Some(pages.len() as u64),
        "the script did not finish"
    );
    assert_eq!(attribute(&dom, "data-problems"), Some(0), "{dom}");
}
