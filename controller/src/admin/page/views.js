// Renders status API responses (crate `status`) as a banner and a list of sections.

import { element as el } from "./dom.js";

/** With more proxies than this, the healthy ones are collapsed. */
const UNFOLDED = 5;
/** The maximum number of proxies named in the banner. */
const NAMED = 3;
const TONES = { current: "good", lagging: "warn", not_live: "warn" };
const ACME_TONES = { issued: "good", waiting: "warn", ordering: "warn" };
const SERVED = { partly: "Not served as written", refused: "Rejected", "not ours": "Belongs to another controller" };

/** `Kind/namespace/name` as part of a URL. */
export const encode = (reference) => reference.split("/").map(encodeURIComponent).join("/");

const count = (number, one, many) => `${number.toLocaleString("en")} ${number === 1 ? one : many}`;
const badge = (tone, text) => el("span", { class: `badge ${tone}` }, text);
const note = (...text) => el("p", { class: "note" }, ...text);
const link = (reference) => el("a", { href: `#/${encode(reference)}`, "data-key": reference }, reference);
const section = (title, ...body) => el("section", { "data-key": title, "aria-label": title }, el("h2", {}, title), ...body);
const reason = (word, message) => el("p", {}, el("code", {}, word), " ", message);
const NEGATIVE = ["Conflicted", "PartiallyInvalid"];
const POSITIVE = ["Accepted", "ResolvedRefs", "Programmed"];
const isFailing = ({ type, status }) => (status === "True" ? NEGATIVE : POSITIVE).includes(type);

/** Returns the Warning Events or, without any, the failing conditions of the object and its listeners. */
function warnings({ events, conditions, listeners }) {
  const found = events.filter((event) => event.type === "Warning");
  return found.length > 0 ? found : [...conditions, ...Object.values(listeners).flatMap((listener) => listener.conditions)].filter(isFailing);
}

function duration(ms) {
  if (ms < 1000) return `${ms.toFixed(ms < 10 ? 1 : 0)} ms`;
  if (ms < 120e3) return `${Math.floor(ms / 1e3)} s`;
  return ms < 7200e3 ? `${Math.floor(ms / 60e3)} min` : `${Math.floor(ms / 3600e3)} h`;
}

/** The roles are spelled out because some browsers drop them when a narrow screen lays rows out as blocks. */
function table(label, columns, rows) {
  const cell = (content, at) => at === 0
    ? el("th", { role: "rowheader", scope: "row" }, content)
    : el("td", { role: "cell", "data-label": columns[at] }, el("div", {}, content));
  return el("table", { role: "table", "aria-label": label },
    el("thead", {}, el("tr", { role: "row" }, columns.map((name) => el("th", { role: "columnheader", scope: "col" }, name)))),
    el("tbody", {}, rows.map(({ key, cells }) => el("tr", { role: "row", "data-key": key }, cells.map(cell)))));
}

/** Lists unhealthy proxies first and never collapses them. */
function proxies(label, columns, rows) {
  const [healthy, unhealthy] = [rows.filter((row) => row.healthy), rows.filter((row) => !row.healthy)];
  if (rows.length === 0) return note("No proxies.");
  if (rows.length <= UNFOLDED) return table(label, columns, [...unhealthy, ...healthy]);
  const summary = `${count(healthy.length, "proxy", "proxies")} without trouble`;
  return [
    unhealthy.length > 0 && table(label, columns, unhealthy),
    el("details", {}, el("summary", {}, summary), healthy.length > 0 && table(summary, columns, healthy)),
  ];
}

function agentRow(agent) {
  const healthy = agent.state === "current";
  const objects = new Set(agent.refused.flatMap((refused) => refused.objects ?? []));
  const state = [
    badge(TONES[agent.state] ?? "bad", agent.state.replace("_", " ")),
    agent.why && note(agent.why),
    ...[...objects].map((reference) => el("p", { "data-key": reference }, link(reference))),
  ];
  let lag = "–";
  if (healthy && agent.lag_us !== undefined) lag = duration(agent.lag_us / 1000);
  if (!healthy && agent.behind_us !== undefined) lag = `${duration(agent.behind_us / 1000)} behind`;
  return { key: agent.name, healthy, cells: [[agent.name, agent.node && note(`on ${agent.node}`)], state, agent.applied || "–", lag] };
}

/** Only a pod has a node, and can reach cluster IPs. */
function fallbackNote(agents) {
  return agents.some(({ state, node }) => state === "absent" && node)
    && note("An absent proxy gets no endpoint updates and falls back to cluster IPs, unless that is disabled.");
}

function fleetSection(fleet) {
  const rows = fleet.agents.map(agentRow);
  return section(`Fleet ${fleet.name}`,
    note(`${rows.filter((row) => row.healthy).length} of ${rows.length} current · generation ${fleet.generation} · epoch ${fleet.epoch}`),
    proxies(`Proxies of ${fleet.name}`, ["Proxy", "State", "Generation", "Push lag"], rows),
    fallbackNote(fleet.agents));
}

function troubleSection({ troubles, troubled }) {
  const item = (object) => el("li", { "data-key": object.ref },
    // Files have no detail view.
    object.served ? link(object.ref) : object.ref,
    warnings(object).map((event) => reason(event.reason, event.message)));
  return section("Objects with warnings",
    troubled > troubles.length && note(`The first ${troubles.length} of ${troubled}; scalwsctl status lists all.`),
    troubles.length > 0 ? el("ul", {}, troubles.map(item)) : note("None."));
}

/** Screen readers announce every change, so the banner omits times and counts that change in normal operation. */
function overallBanner({ fleets, paused, stale_reason, troubled }) {
  const agents = fleets.flatMap((fleet) => fleet.agents);
  const stuck = agents.filter((agent) => agent.state !== "current");
  const empty = fleets.filter((fleet) => fleet.agents.length === 0).map((fleet) => fleet.name);
  if (paused) return { tone: "bad", title: "Mass deletion paused", detail: paused };
  if (stale_reason) return { tone: "bad", title: "A watch is failing", detail: stale_reason };
  if (stuck.length > 0) {
    const names = stuck.slice(0, NAMED).map(({ name, node }) => (node ? `${name} on ${node}` : name)).join(", ");
    const more = stuck.length > NAMED ? ` and ${stuck.length - NAMED} more` : "";
    return { tone: "bad", title: `${count(stuck.length, "proxy is", "proxies are")} not current`, detail: names + more };
  }
  if (agents.length === 0) return { tone: "warn", title: "No proxies", detail: "Nothing is known to be served." };
  const remarks = [
    ...(troubled > 0 ? [`${count(troubled, "object has", "objects have")} a warning.`] : []),
    ...(empty.length > 0 ? [`No proxy in ${empty.join(", ")}.`] : []),
  ];
  return { tone: remarks.length > 0 ? "warn" : "good", title: "Every proxy is current", detail: remarks.join(" ") || "No object has a warning." };
}

/** Renders the notice for a follower. */
export function follower(detail) {
  return { banner: { tone: "warn", title: "This controller is a follower", detail }, sections: [] };
}

/** Renders `GET /v1/overview`. */
export function overview(response) {
  if (!response.leading) {
    return follower(`Only the leader knows what is live. ${response.leader ? `Open the page of ${response.leader}.` : "A leader election is in progress."}`);
  }
  const about = note(`${count(response.objects, "object", "objects")} · controller ${response.version}`);
  return { banner: overallBanner(response), sections: [...response.fleets.map(fleetSection), troubleSection(response), about] };
}

function objectBanner({ object, agents, live, stale_reason }) {
  const where = `${agents.filter((agent) => agent.live).length} of ${count(agents.length, "proxy", "proxies")}`;
  const reasons = [...new Set(warnings(object).map((event) => event.reason))].join(", ");
  if (stale_reason) return { tone: "warn", title: "This status may be out of date", detail: stale_reason };
  if (live) return { tone: reasons ? "warn" : "good", title: `Live on ${where}`, detail: reasons };
  if (object.served === "full") return { tone: "bad", title: "Not live everywhere", detail: `Accepted, and live on ${where}.` };
  return { tone: object.served === "refused" ? "bad" : "warn", title: SERVED[object.served] ?? "Not served", detail: object.not_ours ?? reasons };
}

/** Renders `GET /v1/objects/KIND/NAMESPACE/NAME`. */
export function why(response) {
  const { object, agents, backends, generation } = response;
  const list = (title, items) => items.length > 0 && section(title, el("ul", {}, items.map((item) => el("li", {}, item))));
  const has = () => (object.served === "full" ? badge("good", "live") : badge("warn", "partly served"));
  const row = (at) => ({
    key: `${at.fleet}/${at.agent}`,
    healthy: at.live,
    cells: [
      [at.agent, at.node && note(`on ${at.node}`)],
      [at.live ? has() : badge("bad", "not live"), at.why && note(at.why)],
      at.fleet,
      at.for_ms === undefined ? "–" : duration(at.for_ms),
    ],
  });
  const condition = ({ type, status, parent, reason: word, message }) => [`${type}: ${status}`, parent && ` at ${parent}`, reason(word, message)];
  const sections = [
    list("Reasons", object.events.map((event) => reason(event.reason, event.message))),
    list("Automatic certificates", (object.acme ?? []).map(({ host, state, message }) => [badge(ACME_TONES[state] ?? "bad", state), reason(host, message)])),
    list("Conditions", object.conditions.map(condition)),
    list("Listeners", Object.entries(object.listeners).map(([name, { attachedRoutes, conditions }]) => [
      reason(name, count(attachedRoutes, "route", "routes")),
      ...conditions.filter(isFailing).map((failing) => reason(failing.reason, failing.message)),
    ])),
    agents.length > 0 && section("Proxies", proxies("Where it is live", ["Proxy", "State", "Fleet", "For at least"], agents.map(row)), fallbackNote(agents)),
    list("Backends", backends.map(({ service, endpoints }) => reason(service, count(endpoints.length, "endpoint", "endpoints")))),
    generation > 0 && note(`This status describes metadata.generation ${generation}.`),
  ];
  return { banner: objectBanner(response), sections: sections.filter(Boolean) };
}
