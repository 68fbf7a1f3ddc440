//! A server's streams stay whole when the tracer and the proxies take turns at carrying a link's data.

use std::fs;

use serde_json::json;

use crate::deterministic;
use crate::harness::call_inside;
use crate::misbehaviour::{FILES, has_python};

const TARGET: &str = r#"
ports = ["http", "stream"]
command = "python3 {here}/streams.py {id} {dir} {all.http} {all.stream}"
[client.http]
read = { get = "/keys/{key}", value = "/value" }
write = { put = "/keys/{key}", body = "{value}" }
"#;
const FAULTS: [&str; 3] = ["partition-hold", "link-delay-random", "link-reset-random"];

#[test]
#[ignore = "in .ci/run"]
fn streams_stay_whole_and_have_the_links_latency_while_faults_come_and_go() {
    let Some(bench) = deterministic::bench().filter(|_| has_python()) else { return };
    let own = [("t.toml", TARGET), ("streams.py", include_str!("../targets/streams.py"))];
    FILES.iter().chain(&own).for_each(|(name, text)| fs::write(bench.path(name), text).unwrap());
    let fault = |(name, id)| json!({"id": id, "fault": name, "at_ms": 500 * id, "duration_ms": 200, "pick": id});
    for link_ms in [0, 5] {
        let plan = json!({
            "schema_version": 3, "seed": 1, "nodes": 3, "time_ms": 2_000, "latency": {"link_ms": link_ms},
            "families": [], "extras": ["partition", "link"], "faults": Vec::from_iter(FAULTS.iter().zip(1..).map(fault)),
            "workload": {
                "name": "register", "clients": 2, "keys": 2, "rate": 20, "operation_deadline_ms": 1_000,
                "operations_per_key": 300, "unknown_per_key": 20, "without": ["cas"],
            },
            "requirements": {"operations_ok_min": {}, "faults": FAULTS.map(|it| json!({"fault": it}))},
        });
        fs::write(bench.path("plan.json"), plan.to_string()).unwrap();
        call_inside(&bench, "run --deterministic --target t.toml --plan plan.json").expect(0);
        let logs = ["n1", "n2", "n3"].map(|it| bench.read(&format!("logs/{it}.log"))).concat();
        let streams = Vec::from_iter(logs.lines().filter_map(|it| it.strip_prefix("stream ")));
        let range_ms = |stream: &&str| {
            let delays = stream.strip_prefix("whole ").unwrap_or_else(|| panic!("{streams:?}"));
            let (least, most) = delays.split_once(' ').unwrap();
            (least.parse::<u64>().unwrap(), most.parse::<u64>().unwrap())
        };
        let mut ranges_ms = Vec::from_iter(streams.iter().map(range_ms));
        ranges_ms.sort_unstable();
        assert!(streams.len() > 100, "{streams:?}");
        // The end of the hold releases even the newest lines, of one stream in each of its four directions.
        assert_eq!(ranges_ms[4].0, link_ms, "{streams:?}");
        assert!(ranges_ms.iter().any(|it| it.1 >= 190), "the hold must delay a line: {streams:?}");
    }
}
