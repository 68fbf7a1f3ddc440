// Polls the run in progress and draws it. Text from the run is only ever inserted as text.

const SVG = "http://www.w3.org/2000/svg";
const thousands = (number) => number.toLocaleString("en-US");
const seconds = (ms) => (ms / 1000).toFixed(1) + " s";

function element(name, attributes, text) {
  const made = document.createElementNS(SVG, name);
  for (const [key, value] of Object.entries(attributes)) made.setAttribute(key, value);
  if (text !== undefined) made.textContent = text;
  return made;
}

function cell(name, text, kind) {
  const made = document.createElement(name);
  made.textContent = text;
  if (kind) made.className = kind;
  return made;
}

const LEFT = 34, LANE = 26, STRIP = 22, RATE = 90, AXIS = 20;

function draw(live) {
  const picture = one("#picture");
  const width = Math.max(picture.clientWidth, 240), nodes = live.nodes.length;
  const height = STRIP + nodes * LANE + RATE + AXIS + 14;
  const end = Math.max(live.now_ms, 1000), x = (ms) => LEFT + ((width - LEFT - 2) * Math.min(ms, end)) / end;
  const parts = [];
  const add = (name, attributes, text) => parts.push(element(name, attributes, text));
  // Draw faults first, because their bands are the background.
  const bottom = STRIP + nodes * LANE + 14 + RATE;
  for (const fault of live.faults) {
    const from = x(fault.from_ms), to = x(fault.to_ms ?? end);
    add("rect", { class: "f f-" + fault.class, x: from, y: 1, width: Math.max(to - from, 2), height: STRIP - 5 });
    add("text", { class: "number", x: from + 4, y: 13 }, String(fault.id));
    add("rect", { class: "f-" + fault.class, "fill-opacity": 0.07, "stroke-opacity": 0, x: from, y: STRIP, width: Math.max(to - from, 2), height: bottom - STRIP });
  }
  live.nodes.forEach((node, at) => {
    const middle = STRIP + at * LANE + LANE / 2;
    add("text", { x: 0, y: middle + 4 }, node.name);
    node.turns.forEach(([from_ms, role, term], turn) => {
      const from = x(from_ms), to = x(node.turns[turn + 1]?.[0] ?? end), long = Math.max(to - from, 1);
      const tall = { leader: 18, candidate: 10, follower: 4 }[role];
      if (tall === undefined) add("path", { class: role, d: `M${from} ${middle}H${to}` });
      else add("rect", { class: role, x: from, y: middle - tall / 2, width: long, height: tall });
      const label = "t" + term;
      if (role === "leader" && long > 8 * label.length + 6) add("text", { class: "term", x: from + 4, y: middle + 4 }, label);
    });
  });
  // Operations per second, stacked: ok, rejected, unknown. The current second is incomplete and omitted.
  const full = live.seconds.slice(0, Math.max(0, Math.floor(end / 1000)));
  const most = Math.max(1, ...full.map((counts) => counts[0] + counts[1] + counts[2]));
  full.forEach((counts, second) => {
    let y = bottom;
    const from = x(second * 1000), long = Math.max(x(second * 1000 + 1000) - from - 1, 0.5);
    ["ok", "fail", "info"].forEach((outcome, at) => {
      const tall = (counts[at] / most) * (RATE - 12);
      // Unknown outcomes are rare, so make sure that they stay visible.
      const shown = counts[at] > 0 ? Math.max(tall, at === 2 ? 3 : 0) : 0;
      if (shown > 0) add("rect", { class: outcome, x: from, y: (y -= shown), width: long, height: shown });
    });
  });
  add("path", { class: "rule", d: `M${LEFT} ${bottom}H${width}` });
  add("text", { x: 0, y: bottom - RATE + 20 }, most >= 10000 ? Math.round(most / 1000) + "k" : String(most));
  add("text", { x: 0, y: bottom }, "op/s");
  const step = [1, 2, 5, 10, 30, 60, 300, 600, 1800, 3600].find((step) => (end / 1000 / step) * 56 < width - LEFT) ?? 7200;
  for (let at = 0; at * 1000 <= end && x(at * 1000) < width - 30; at += step) add("text", { x: x(at * 1000), y: bottom + 15 }, at + " s");
  picture.setAttribute("viewBox", `0 0 ${width} ${height}`);
  picture.setAttribute("height", height);
  picture.replaceChildren(...parts);
}

function figures(live) {
  const leaders = live.nodes.map((node) => [node.name, ...(node.turns.at(-1) ?? [])]).filter((node) => node[2] === "leader");
  const leader = leaders.sort((one, other) => other[3] - one[3])[0];
  const whole = Math.floor(live.now_ms / 1000) - 1, rate = live.seconds[whole]?.[0] ?? 0;
  const items = [
    [seconds(live.now_ms), live.is_running ? "since the start" : "of recording"],
    [thousands(live.operations[0]), "operations ok"],
    [thousands(rate), "ok in the last second"],
    [thousands(live.operations[1]), "rejected"],
    [thousands(live.operations[2]), "unknown"],
    [leader ? `${leader[0]} · term ${leader[3]}` : "none", "leader"],
  ];
  one("#figures").replaceChildren(...items.map(([value, name]) => {
    const made = cell("div", "", "figure");
    made.append(cell("b", value), cell("span", name));
    return made;
  }));
}

function rows(live) {
  const items = [...live.faults].reverse().map((fault) => {
    const row = cell("tr", "", fault.to_ms === null ? "in-force" : "");
    const lasts = fault.to_ms === null ? "active" : seconds(fault.to_ms - fault.from_ms);
    row.append(cell("td", fault.id, "num"), cell("td", `${fault.sign} ${fault.name}`), cell("td", fault.nodes.join(" ")),
      cell("td", seconds(fault.from_ms), "num"), cell("td", lasts, "num"));
    return row;
  });
  one("#rows").replaceChildren(...items);
  one("#none").hidden = items.length > 0;
  one("#faults table").hidden = items.length === 0;
}

let last = null;
function show(live) {
  last = live;
  const state = live.verdict ?? (live.is_running ? "running" : "idle");
  one("#verdict").className = "verdict single " + state;
  const phase = live.phase === "end" ? "judging" : live.phase || "start";
  one("#badge").textContent = live.verdict ?? (live.is_running ? phase : "ended");
  one("#run").textContent = live.run;
  one("#note").textContent = live.is_running ? "in progress" : "ended";
  one("#headline").textContent = live.scenario;
  one("#lead").replaceChildren();
  if (live.verdict) {
    const link = cell("a", "Open its report");
    link.href = encodeURIComponent(live.run) + "/report.html";
    one("#lead").append(live.headline.replace(/\.$/, "") + ". ", link, ".");
  }
  one("#going").hidden = false;
  document.title = `${one("#badge").textContent} · ${live.scenario}`;
  figures(live);
  draw(live);
  rows(live);
}

async function ask() {
  try {
    const answer = await fetch("live.json", { cache: "no-store" });
    const live = answer.ok ? await answer.json() : null;
    if (live?.run) show(live);
    root.dataset.ready = "true";
  } catch {
    one("#note").textContent = "the server of this page is not responding";
  }
  setTimeout(ask, 1000);
}
onThemeChange.push(() => last && draw(last));
addEventListener("resize", () => last && draw(last));
ask();
