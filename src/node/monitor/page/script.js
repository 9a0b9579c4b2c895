// Draws the page from two answers of its node. Whatever a node says becomes a text node, and never markup.
"use strict";

const PAUSE_MS = 2000;
const TIMEOUT_MS = 12000;
const CHART_MINUTES = 5;
const GROUPS_SHOWN = 25;
// The states of a group, the worst first.
const STATES = ["no-quorum", "stopped", "not-led", "degraded", "ok"];
const TONES = { ok: "good", free: "good", degraded: "warn", unwell: "warn", soft: "warn" };
const PARTS = { meaning: "Meaning", danger: "Danger", done: "Margay did", remedy: "Do", avoid: "Do not" };

const view = { groups: [], first: 0, own: null, cluster: null, errors: {}, drawn: new Map() };
const byId = (id) => document.getElementById(id);

function element(tag, className, ...children) {
  const made = document.createElement(tag);
  if (className) made.className = className;
  made.append(...children);
  return made;
}

function shape(tag, attributes, ...children) {
  const made = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) made.setAttribute(name, value);
  made.append(...children);
  return made;
}

// Draws a part only if its data has changed, so that a selection lasts. What was unfolded stays so.
function draw(id, data, make) {
  const text = JSON.stringify(data);
  if (view.drawn.get(id) === text) return;
  view.drawn.set(id, text);
  const place = byId(id);
  const open = [...place.querySelectorAll("details[open]")].map((it) => it.dataset.code);
  place.replaceChildren(...[make(data)].flat());
  for (const it of place.querySelectorAll("details")) it.open = open.includes(it.dataset.code);
}

const number = (value) => value.toLocaleString("en-US");
const counted = (count, noun) => `${number(count)} ${noun}${count === 1 ? "" : "s"}`;
const badge = (word, text = word) => element("span", `badge ${TONES[word] ?? "bad"}`, text);
const remark = (text) => element("p", "dim", text);
const sum = (list, of) => list.reduce((all, it) => all + of(it), 0);

function scaled(value, units) {
  const [factor, unit] = units.find(([least]) => value >= least) ?? units.at(-1);
  return value === 0 ? "0" : `${Number((value / factor).toPrecision(3))}${unit}`;
}
const rate = (value) => scaled(value, [[1e6, " M"], [1e3, " k"], [1, ""]]);
const time = (value) => scaled(value, [[1, " s"], [1e-3, " ms"], [1e-6, " µs"]]);
const size = (value) => scaled(value, [[2 ** 30, " GiB"], [2 ** 20, " MiB"], [1024, " KiB"], [1, " B"]]);

function age(ms) {
  const [length, unit] = [[864e5, "d"], [36e5, "h"], [6e4, "min"]].find(([it]) => ms >= 2 * it) ?? [1e3, "s"];
  return `${Math.floor(ms / length)} ${unit}`;
}

// A column is its heading, the content of its cell, and its class.
function table(rows, columns) {
  const head = element("tr", "", ...columns.map(([name, , kind]) => element("th", kind, name)));
  const line = (row) => element("tr", "", ...columns.map(([, cell, kind]) => element("td", kind, cell(row) ?? "–")));
  return element("table", "", element("thead", "", head), element("tbody", "", ...rows.map(line)));
}

// Each problem is its code, title, place and facts. Those of one code share an explanation.
function problems(rows, explanations) {
  return [...new Set(rows.map(([code]) => code))].map((code) => {
    const own = rows.filter((row) => row[0] === code);
    const lines = own.map(([, , place, facts]) => element("li", "", place && element("span", "dim", place), facts));
    const made = element("div", "reason", badge(code), element("b", "", own[0][1]), element("ul", "", ...lines));
    const parts = Object.entries(PARTS).filter(([key]) => explanations[code]?.[key]).flatMap(([key, name]) => {
      const pieces = explanations[code][key].split("`").map((it, at) => (at % 2 ? element("code", "", it) : it));
      return [element("dt", "", name), element("dd", "", ...pieces)];
    });
    if (parts.length) {
      const summary = element("summary", "", "What it means, and what to do");
      made.append(element("details", "", summary, element("dl", "", ...parts)));
      made.lastChild.dataset.code = code;
    }
    return made;
  });
}

// An axis is its marks, and the height of a value from 0 to 1.
function linear(values) {
  const most = Math.max(1, ...values);
  const power = 10 ** Math.floor(Math.log10(most));
  const ceiling = [1, 2, 4, 6, 8, 10].map((it) => it * power).find((it) => it >= most);
  return [[0, ceiling / 2, ceiling], (value) => value / ceiling];
}

// For latencies, where one slow moment would flatten all others.
function logarithmic(values) {
  const powers = (values.length ? values : [2e-3]).map(Math.log10);
  const [low, high] = [Math.floor(Math.min(...powers)), Math.floor(Math.max(...powers)) + 1];
  const marks = Array.from({ length: high - low + 1 }, (_, at) => Number(`1e${low + at}`));
  return [marks, (value) => (Math.log10(value) - low) / (high - low)];
}

// Each line is its key in a point, its name and its colour.
function chart(points, lines, format, axis) {
  const [width, height, left, top, bottom] = [380, 130, 50, 8, 112];
  const values = points.flatMap((point) => lines.map(([key]) => point[key])).filter((it) => it !== null);
  const [marks, heightOf] = axis(values);
  const last = points.at(-1);
  const minutes = Math.min(CHART_MINUTES, Math.ceil((last?.at_ms - points[0]?.at_ms) / 6e4) || 1);
  const x = (point) => width - 2 - ((last.at_ms - point.at_ms) / (minutes * 6e4)) * (width - 2 - left);
  const y = (value) => bottom - heightOf(value) * (bottom - top);
  const picture = shape("svg", { viewBox: `0 0 ${width} ${height}`, "aria-hidden": "true" });
  for (const value of marks) {
    picture.append(shape("line", { x1: left, x2: width, y1: y(value), y2: y(value) }));
    picture.append(shape("text", { x: left - 6, y: y(value) + 3, "text-anchor": "end" }, format(value)));
  }
  picture.append(shape("text", { x: left, y: height - 3 }, `${minutes} min ago`));
  picture.append(shape("text", { x: width, y: height - 3, "text-anchor": "end" }, "now"));
  for (const [key, , colour] of [...lines].reverse()) {
    let [path, isDrawing] = ["", false];
    for (const point of points.filter((it) => x(it) >= left)) {
      if (point[key] !== null) path += `${isDrawing ? "L" : "M"}${x(point).toFixed(1)} ${y(point[key]).toFixed(1)}h0`;
      isDrawing = point[key] !== null;
    }
    picture.append(shape("path", { d: path, class: colour }));
  }
  const legend = lines.map(([key, name, colour]) =>
    element("span", colour, element("b", "", last?.[key] == null ? "–" : format(last[key])), ` ${name}`));
  return [element("div", "legend", ...legend), picture];
}

function showOwn(own) {
  view.own = own;
  byId("name").textContent = own.name ?? "";
  byId("origin").textContent = own.node ? `seen from node ${own.node}` : "";
  byId("own").hidden = !own.findings.length;
  draw("findings", own.findings, (all) =>
    problems(all.map((it) => [it.code, it.title, "", it.facts]), Object.fromEntries(all.map((it) => [it.code, it]))));
  const rates = [["commands", "commands led", "a"], ["queries", "queries", "b"], ["applied", "entries applied", "c"]];
  const quantiles = (of) => [[`${of}_p50`, "median", "a"], [`${of}_p99`, "99th percentile", "b"]];
  draw("rate", own.points, (points) => chart(points, rates, rate, linear));
  draw("commands", own.points, (points) => chart(points, quantiles("command"), time, logarithmic));
  draw("writes", own.points, (points) => chart(points, quantiles("write"), time, logarithmic));
}

function joined(rows, more, key) {
  const byKey = new Map(more.map((it) => [it[key], it]));
  return rows.map((it) => ({ ...it, ...byKey.get(it[key]) }));
}

function nodeTable(nodes) {
  const told = (cell) => (node) => (node.state === "down" ? null : cell(node));
  const count = (key) => told((node) => number(node[key]));
  return table(nodes, [
    ["Node", (it) => it.node], ["Address", (it) => it.address], ["Zone", (it) => it.zone || null],
    ["State", (it) => badge(it.state, it.state === "down" && it.silent ? `down for ${it.silent}` : it.state)],
    ["TLS", told((it) => it.mode && element("span", it.mode === "required" ? "good" : "warn", it.mode))],
    ["Certificate until", (it) => it.expiry_seconds && new Date(it.expiry_seconds * 1e3).toISOString().slice(0, 10)],
    ["Role", told((it) => it.role)], ["Log space", told((it) => element("span", TONES[it.space] ?? "bad", it.space))],
    ["Memory", (it) => it.memory_limit_bytes && `${size(it.memory_used_bytes)} of ${size(it.memory_limit_bytes)}`],
    ["Log", (it) => it.log_bytes && size(it.log_bytes), "number"],
    ["Disk room", (it) => (it.disk_room_bytes == null ? null : size(it.disk_room_bytes)), "number"],
    ["Version", told((it) => it.version)], ["Up", told((it) => age(it.up_ms)), "number"],
    ["Shards", count("shards"), "number"], ["Replicas", count("replicas"), "number"],
    ["Leads", count("leads"), "number"], ["Lag", count("lag_entries"), "number"],
    ["Sessions", count("sessions"), "number"],
  ]);
}

// Each shard is a badge with its utilisation. Pointing at the badge shows the shard's busiest groups.
function loadTable(nodes) {
  if (!nodes.length) return remark("No node reports the load of its shards.");
  const groups = (shard) => shard.busiest_groups
    .map((it) => `${it.group}${it.keyspace && ` (${it.keyspace})`} ${rate(it.operations_per_second)}/s`).join(", ");
  const tone = (percent) => (percent > 90 ? "bad" : percent > 70 ? "warn" : "good");
  const cell = (shard) => Object.assign(element("span", `badge ${tone(shard.busy_percent)}`, shard.busy_percent),
    { title: `shard ${shard.shard}, busiest groups: ${groups(shard) || "none"}` });
  const fullest = (node) => node.shards.reduce((most, it) => (it.busy_percent > most.busy_percent ? it : most));
  return table(nodes, [
    ["Node", (it) => it.node],
    ["Each shard", (it) => element("span", "", ...it.shards.flatMap((shard) => [cell(shard), " "])), "prose"],
    ["Fullest", (it) => `shard ${fullest(it).shard}`],
    ["Its busiest groups", (it) => groups(fullest(it)) || null, "prose"],
  ]);
}

function changeTable(changes) {
  if (!changes) return remark("Unknown: the leader of group 0 did not tell them.");
  if (!changes.length) return remark("None.");
  const copied = (it) => (it.left_bytes ? `${size(it.done_bytes)} of ${size(it.done_bytes + it.left_bytes)}` : null);
  return table(changes, [
    ["Change", (it) => it.change], ["Groups left", (it) => number(it.groups_left), "number"],
    ["Copied", copied, "number"], ["Stuck", (it) => it.stuck && element("span", "bad", it.stuck), "prose"],
  ]);
}

function keyspaceRows(keyspaces) {
  const groups = new Map(keyspaces.map((it) => [it.name, []]));
  for (const group of view.groups) groups.get(group.keyspace)?.push(group);
  return keyspaces.map((keyspace) => {
    const own = groups.get(keyspace.name);
    const states = STATES.map((state) => [state, own.filter((it) => it.state === state).length]);
    return { ...keyspace, groups: own.length, states: states.filter(([, count]) => count),
      sessions: sum(own, (it) => it.sessions), entries: sum(own, (it) => it.commit) };
  });
}

function keyspaceTable(rows) {
  if (!rows.length) return remark("None yet.");
  const states = (it) => it.states.flatMap(([state, count]) => [badge(state, `${number(count)} ${state}`), " "]);
  return table(rows, [
    ["Keyspace", (it) => it.name], ["Machine", (it) => it.machine],
    ["State of its groups", (it) => element("span", "", ...states(it))],
    ["Size", (it) => (it.state_bytes == null ? null : size(it.state_bytes)), "number"],
    ["Of its limit", (it) => (it.full_percent == null ? null : `${it.full_percent} %`), "number"],
    ["Groups", (it) => number(it.groups), "number"], ["Sessions", (it) => number(it.sessions), "number"],
    ["Committed entries", (it) => number(it.entries), "number"], ["Last backup", (it) => it.backup],
  ]);
}

// Only a page of the groups is in the document, however many there are.
function showGroups() {
  const word = byId("filter").value.trim().toLowerCase();
  const isMeant = (it) => String(it.group) === word || it.keyspace.toLowerCase().includes(word) || it.state === word;
  const found = view.groups.filter(isMeant);
  if (view.first >= found.length) view.first = 0;
  const shown = found.slice(view.first, view.first + GROUPS_SHOWN);
  const range = `${number(view.first + 1)}–${number(view.first + shown.length)} of ${number(found.length)}`;
  byId("range").textContent = shown.length ? range : "";
  byId("previous").disabled = view.first === 0;
  byId("next").disabled = view.first + GROUPS_SHOWN >= found.length;
  const members = (it) => element("span", "", it.present.join(" "),
    element("span", "bad", it.missing.length ? ` missing: ${it.missing.join(" ")}` : ""));
  draw("groups", shown, () => (!shown.length ? remark("No group matches.") : table(shown, [
    ["Group", (it) => it.group], ["Keyspace", (it) => it.keyspace || element("span", "dim", "(the cluster's own)")],
    ["State", (it) => badge(it.state)], ["Leader", (it) => it.leader], ["Members", members],
    ["Term", (it) => number(it.term), "number"], ["Commit", (it) => number(it.commit), "number"],
    ["Lag", (it) => (it.lag === null ? null : number(it.lag)), "number"],
    ["Sessions", (it) => number(it.sessions), "number"],
  ])));
}

function showCluster(cluster) {
  view.cluster = cluster;
  view.groups = cluster.groups.map(([group, keyspace, state, leader, present, missing, term, commit, lag, sessions]) =>
    ({ group, keyspace, state, leader, present, missing, term, commit, lag, sessions }));
  view.groups.sort((one, other) => STATES.indexOf(one.state) - STATES.indexOf(other.state) || one.group - other.group);
  for (const section of document.querySelectorAll(".cluster")) section.hidden = false;
  const up = cluster.nodes.filter((it) => it.state !== "down").length;
  const led = view.groups.filter((it) => it.leader !== null).length;
  byId("summary").textContent = `${up} of ${counted(cluster.nodes.length, "node")} up · ` +
    `${number(led)} of ${counted(view.groups.length, "group")} led`;
  byId("problems").hidden = !cluster.reasons.length;
  draw("reasons", [cluster.reasons, cluster.reasons_omitted], ([rows, omitted]) => [
    ...problems(rows, cluster.explanations),
    omitted ? remark(`And ${number(omitted)} more, which the verb health lists.`) : "",
  ]);
  // This node knows only how long it has missed another one itself.
  const silences = (view.own?.silences ?? []).map((it) => ({ node: it.node, silent: age(it.silent_ms) }));
  const parts = [cluster.usage.nodes, cluster.zones, cluster.security, silences];
  draw("nodes", parts.reduce((nodes, more) => joined(nodes, more, "node"), cluster.nodes), nodeTable);
  draw("drivers", cluster.drivers, (lines) => element("div", "", ...lines.map((line) => remark(line))));
  draw("load", cluster.load, loadTable);
  draw("changes", cluster.changes, changeTable);
  const since = (seconds) => (seconds ? `${age(Math.max(0, Date.now() - seconds * 1e3))} ago` : "never");
  const backups = cluster.backups.map((it) => ({ name: it.keyspace, backup: since(it.taken_seconds) }));
  const keyspaces = joined(joined(cluster.keyspaces, cluster.usage.keyspaces, "name"), backups, "name");
  draw("keyspaces", keyspaceRows(keyspaces), keyspaceTable);
  showGroups();
}

// An old state is never shown as the present one.
function showVerdict() {
  const { node: isGone, cluster: failure } = view.errors;
  const old = view.cluster ? ` The tables are from ${view.clusterTime}.` : "";
  const count = view.cluster ? view.cluster.reasons.length + view.cluster.reasons_omitted : null;
  let [text, tone] = count ? [counted(count, "problem"), "bad"] : ["healthy", "good"];
  if (count === null) [text, tone] = ["asking", "dim"];
  if (isGone || failure) [text, tone] = ["unknown", "warn"];
  byId("summary").hidden = Boolean(isGone || failure);
  byId("notice").hidden = !(isGone || failure);
  byId("notice").textContent = isGone ? `This node does not answer. Open the page of another one.${old}`
    : failure ? `The state of the cluster is unknown: ${failure}.${old}` : "";
  document.body.className = isGone ? "gone" : failure ? "stale" : "";
  Object.assign(byId("verdict"), { textContent: text, className: `badge ${tone}` });
  document.title = `${text} · Margay ${view.own?.name ?? ""}`;
}

// A page that nobody sees asks nothing.
async function follow(name, show) {
  for (;;) {
    if (document.hidden) {
      document.title = `Margay ${view.own?.name ?? ""}`;
    } else {
      try {
        const answer = await fetch(`page/${name}.json`, { signal: AbortSignal.timeout(TIMEOUT_MS) });
        const state = await answer.json();
        view.errors[name] = state.error;
        if (!state.error) {
          show(state);
          view[`${name}Time`] = new Date().toLocaleTimeString();
        }
      } catch (error) {
        view.errors[name] = error.message;
      }
      showVerdict();
    }
    await new Promise((resolve) => setTimeout(resolve, PAUSE_MS));
  }
}

function turnTo(first) {
  view.first = first;
  showGroups();
}

byId("filter").addEventListener("input", () => turnTo(0));
byId("previous").addEventListener("click", () => turnTo(view.first - GROUPS_SHOWN));
byId("next").addEventListener("click", () => turnTo(view.first + GROUPS_SHOWN));
follow("node", showOwn);
follow("cluster", showCluster);
