//! The results of the smoke test: one line per test, with a suggestion if something should change.

use whitewater_checker::internal::secrets::redact;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TestStatus {
    /// The test passed.
    Good,
    /// A run is possible, but checks less than it could.
    Limited,
    /// A run would give a wrong or meaningless result.
    Wrong,
}

impl TestStatus {
    /// The value for `--json`.
    pub fn word(self) -> &'static str {
        match self {
            TestStatus::Good => "ok",
            TestStatus::Limited => "limited",
            TestStatus::Wrong => "wrong",
        }
    }
}

/// What the evidence of a failed test points to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Suspect {
    TargetFile,
    Server,
    Either,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TestResult {
    /// The name of the test, such as `a write through n2`.
    pub what: String,
    pub status: TestStatus,
    pub seen: String,
    /// The suggested change. It starts with the target file key that it concerns, if any.
    pub advice: Option<String>,
    pub suspect: Suspect,
}

type Listener = Box<dyn FnMut(&TestResult)>;

#[derive(Default)]
pub struct TestResults {
    pub tried: Vec<TestResult>,
    /// The `--faults` value that a run needs, or `None` if the defaults work.
    pub faults: Option<String>,
    /// The response that the next result is about. It is appended to what was seen.
    pub(super) quote: String,
    /// Whether some nodes may not have joined. The server then cannot be blamed for a failed test.
    pub(super) has_doubtful_join: bool,
    listener: Option<Listener>,
}

impl TestResults {
    /// Empty results. `listener` is called with each result as soon as it is added.
    pub fn with_listener(listener: impl FnMut(&TestResult) + 'static) -> Self {
        Self { listener: Some(Box::new(listener)), ..Self::default() }
    }

    pub fn good(&mut self, what: impl Into<String>, seen: impl Into<String>) {
        self.add(what.into(), TestStatus::Good, seen.into(), None);
    }

    pub fn limited(
        &mut self,
        what: impl Into<String>,
        seen: impl Into<String>,
        advice: impl Into<String>,
    ) {
        self.add(what.into(), TestStatus::Limited, seen.into(), Some(advice.into()));
    }

    pub fn wrong(
        &mut self,
        what: impl Into<String>,
        seen: impl Into<String>,
        advice: impl Into<String>,
    ) {
        self.add(what.into(), TestStatus::Wrong, seen.into(), Some(advice.into()));
    }

    pub(crate) fn wrong_in(
        &mut self,
        suspect: Suspect,
        what: impl Into<String>,
        seen: impl Into<String>,
        advice: impl Into<String>,
    ) {
        let (suspect, advice) = match (suspect, advice.into()) {
            (Suspect::Server, advice) if self.has_doubtful_join => (
                Suspect::Either,
                format!("check first that all nodes have joined; if so, {advice}"),
            ),
            other => other,
        };
        let (what, seen, advice) = (what.into(), seen.into(), Some(advice));
        self.push(TestResult { what, status: TestStatus::Wrong, seen, advice, suspect });
    }

    fn add(&mut self, what: String, status: TestStatus, seen: String, advice: Option<String>) {
        self.push(TestResult { what, status, seen, advice, suspect: Suspect::TargetFile });
    }

    fn push(&mut self, mut result: TestResult) {
        result.seen += &std::mem::take(&mut self.quote);
        let (seen, advice) =
            (redact(&result.seen).into(), result.advice.as_ref().map(|it| redact(it).into()));
        let result = TestResult { seen, advice, ..result };
        self.listener.iter_mut().for_each(|listener| listener(&result));
        self.tried.push(result);
    }

    pub fn passed(&self) -> bool {
        !self.tried.iter().any(|it| it.status == TestStatus::Wrong)
    }

    /// The distinct suggestions for the failed tests with this suspect.
    pub fn fixes(&self, suspect: Suspect) -> Vec<&str> {
        let mut all: Vec<&str> = Vec::new();
        let wrong =
            self.tried.iter().filter(|it| it.status == TestStatus::Wrong && it.suspect == suspect);
        for advice in wrong.filter_map(|it| it.advice.as_deref()) {
            if !all.contains(&advice) {
                all.push(advice);
            }
        }
        all
    }
}

impl TestResult {
    pub fn line(&self) -> String {
        let word = match self.status {
            // Upper case makes failures stand out.
            TestStatus::Wrong => "WRONG",
            other => other.word(),
        };
        format!("{word:8} {}: {}", self.what, self.seen)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_failure_fails_the_smoke_test_and_suggestions_are_deduplicated() {
        let mut facts = TestResults::default();
        facts.good("a write", "acknowledged after 3 ms");
        facts.limited("status", "none", "[status.http] …");
        assert!(facts.passed() && facts.fixes(Suspect::TargetFile).is_empty());
        facts.wrong("another read", "absent", "read = …");
        facts.wrong("a read", "another value", "read = …");
        assert!(!facts.passed());
        assert_eq!(facts.fixes(Suspect::TargetFile), ["read = …"]);
        assert_eq!(facts.tried[3].line(), "WRONG    a read: another value");
    }

    #[test]
    fn a_server_whose_nodes_may_not_have_joined_is_not_blamed() {
        let mut facts = TestResults { has_doubtful_join: true, ..TestResults::default() };
        facts.wrong_in(Suspect::Server, "a read", "absent", "a read was stale");
        assert!(facts.fixes(Suspect::Server).is_empty());
        assert!(facts.fixes(Suspect::Either)[0].contains("have joined"));
    }
}
