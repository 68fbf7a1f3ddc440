//! The sections "Reproduce" and "Environment".

use std::path::Path;
use whitewater_checker::internal::{EXECUTION, REPRODUCER, SHRUNK_PROGRAM};
use whitewater_checker::store::run_folder::{
    COORDINATION, FAULTS, HISTORY, PLAN, PROCESSES, RUN, STATUS, Stream, WITNESS, log, trace,
};

use super::logs;
use crate::format::html::{Html, command, facts, heading, link, some, tag, text};
use crate::format::words::{counted, dotted, group_by_key, listed, thousands};
use crate::load::Run;
use crate::story::{Story, as_executed};

pub(super) fn reproduce(run: &Run, story: &Story<'_>, has_folder: bool) -> Html {
    let commands = story.commands.iter();
    let commands = commands.map(|(title, line)| Html::from([tag("h3", *title), command(line)]));
    let titled = |title: &str, selector: &str, list: Html| match list.is_empty() {
        true => list,
        false => [tag("h3", title), tag(selector, list)].into(),
    };
    let files = if has_folder { files(run) } else { Vec::new() };
    let files = files.iter().map(|file| Html::from([link(file, file), text(" ")]));
    let remarks = run.recording.remarks.iter().map(|remark| tag("li", remark));
    let environment = [
        heading("Environment", ""),
        facts("dl.mono", environment(run)),
        titled("Files", "p.files", files.collect()),
        titled("Remarks on the recording", "ul.remarks", remarks.collect()),
    ];
    let program =
        std::fs::read_to_string(run.folder.join(SHRUNK_PROGRAM)).ok().filter(|it| !it.is_empty());
    let program = titled(
        "The faults of the smallest plan, for --program",
        "pre.program",
        program.as_deref().map(text).into(),
    );
    let test =
        (has_folder && run.folder.join(REPRODUCER).is_file()).then(|| link(REPRODUCER, REPRODUCER));
    let test = titled("The regression test to commit", "p.files", test.into());
    let again = [
        heading("Reproduce", ""),
        program,
        test,
        commands.collect(),
        some("p.muted", repetition(run)),
    ];
    let environment = (!run.is_history()).then(|| tag("div#environment.card", environment));
    let parts = [tag("div.card", again), environment.into()];
    tag("section#reproduce.two", parts)
}

/// A note on how reproducible the run is. Empty for a standalone history.
fn repetition(run: &Run) -> &'static str {
    match run.record.settings.is_simulated() {
        _ if run.is_history() => "",
        true => "A simulated run is exactly reproducible with the same build.",
        false if run.folder.join(EXECUTION).exists() => {
            "A deterministic run is exactly reproducible with the same builds."
        }
        false => {
            "The seed fixes the workload and the fault schedule, but not the timing of processes \
             and threads, so another run may give a different result."
        }
    }
}

fn environment(run: &Run) -> [(&'static str, Html); 13] {
    let (settings, environment) = (&run.record.settings, &run.record.environment);
    let cluster = dotted([
        Some(counted(settings.nodes.into(), "node")),
        Some(counted(settings.clients.into(), "client")),
        Some(counted(settings.keys.into(), "key")),
        settings.snapshot_entries.map(|it| format!("a snapshot every {} entries", thousands(it))),
    ]);
    let machine = dotted([
        Some(environment.system.clone()),
        Some(counted(environment.cores.into(), "core")),
        Some(format!("{} MiB", thousands(environment.memory_mib))),
        Some(environment.file_system.clone()),
    ]);
    let (first, last) = environment.load_average;
    let load = format!("{first:.2} at the start, {last:.2} at the end");
    let tool = format!("{} {}", environment.tool_version, environment.tool_commit);
    // A reconstructed record has no host information.
    let has_host = !environment.host.is_empty();
    [
        ("server", text(&environment.server_version)),
        ("server digest", text(&environment.server_digest)),
        ("executable", settings.server.as_ref().into()),
        ("whitewater", text(tool.trim())),
        ("target", text(&settings.target)),
        ("scenario", text(as_executed(&run.record, &run.statistics))),
        ("cluster", (settings.nodes > 0).then_some(cluster).into()),
        ("fault tier", text(&environment.fault_tier)),
        ("host", text(&environment.host)),
        ("machine", has_host.then_some(machine).into()),
        ("load average", has_host.then_some(load).into()),
        ("CI", environment.ci.as_ref().into()),
        ("state hashes", state_hashes(run).into()),
    ]
}

/// The final state hashes, with identical ones merged: `3f0d55e1c2a9b871 at index 58,377 on n1, n2
/// and n3`.
fn state_hashes(run: &Run) -> String {
    let nodes = run.record.final_status.iter().filter(|(_, it)| !it.state_hash.is_empty());
    let states = group_by_key(nodes.map(|(name, it)| ((&it.state_hash, it.applied), name)));
    let states = states.into_iter().map(|((hash, index), nodes)| {
        format!("{hash} at index {} on {}", thousands(index), listed(&nodes))
    });
    states.collect::<Vec<_>>().join("; ")
}

/// The files of the run folder to link to, logs first, under their final names.
fn files(run: &Run) -> Vec<String> {
    let nodes = run.statistics.nodes.iter().map(|node| node.node.as_str());
    let nodes: Vec<&str> = nodes.filter(|name| logs::is_plain(name)).collect();
    let folder = run.folder.as_path();
    let is_there = |name: &String| folder.join(name).is_file();
    let mut files: Vec<String> = nodes.iter().map(|node| log(node)).filter(is_there).collect();
    files.extend(nodes.iter().filter_map(|node| kept(&trace(node), folder)));
    files.extend(
        [kept(&HISTORY, folder), kept(&COORDINATION, folder), kept(&STATUS, folder)]
            .into_iter()
            .flatten(),
    );
    let others = [FAULTS.to_string(), PROCESSES.to_string(), PLAN.to_owned(), RUN.to_owned()];
    files.extend(others.into_iter().chain([WITNESS.to_string()]).filter(is_there));
    files
}

/// The name to link to for a stream. It is the stored (compressed) name if the run has finished,
/// and the current name otherwise.
fn kept<T>(stream: &Stream<T>, folder: &Path) -> Option<String> {
    let name = if folder.join(RUN).is_file() { stream.kept_name() } else { stream.to_string() };
    stream.path(folder).is_file().then_some(name)
}
