// Renders status API responses (crates `status` and `traffic-views`) as a banner and a list of sections.

import { element as el } from "./dom.js";
import { plot } from "./plot.js";

/** The number of proxies, objects or fleets that a list shows before it collapses the rest. */
const UNFOLDED = 5;
/** The maximum number of names in the banner, and of warnings per object in a list. */
const NAMED = 3;
const TONES = { current: "good", lagging: "warn", not_live: "warn" };
const ACME_TONES = { issued: "good", waiting: "warn", ordering: "warn" };
const ROLLOUTS = {
  trying: { tone: "warn", title: "Canaries are trying new settings" },
  rolled_back: { tone: "bad", title: "New settings were rolled back" },
  rejected: { tone: "bad", title: "New settings are invalid" },
};
const SERVED = { partly: "Not served as written", refused: "Rejected", "not ours": "Not served by this controller" };

/** `Kind/namespace/name` as part of a URL. */
export const encode = (reference) => reference.split("/").map(encodeURIComponent).join("/");

const count = (number, one, many) => `${number.toLocaleString("en")} ${number === 1 ? one : many}`;
const badge = (tone, text) => el("span", { class: `badge ${tone}` }, text);
const note = (...text) => el("p", { class: "note" }, ...text);
const link = (reference) => el("a", { href: `#/${encode(reference)}`, "data-key": reference }, reference);
const section = (title, ...body) => el("section", { "data-key": title, "aria-label": title }, el("h2", {}, title), ...body);
const reason = (word, message) => el("p", {}, el("code", {}, word), " ", message);
const folded = (key, summary, ...body) => el("details", { "data-key": key }, el("summary", {}, summary), ...body);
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

/** Renders the first few items, and collapses the rest. */
function firstFew(items, one, many, render) {
  const rest = items.slice(UNFOLDED);
  return [
    items.length > 0 && render(items.slice(0, UNFOLDED)),
    rest.length > 0 && folded(many, count(rest.length, `more ${one}`, `more ${many}`), render(rest)),
  ].flat();
}

/** Lists unhealthy proxies first. */
function proxies(label, columns, rows) {
  const [healthy, unhealthy] = [rows.filter((row) => row.healthy), rows.filter((row) => !row.healthy)];
  if (rows.length === 0) return note("No proxies.");
  if (rows.length <= UNFOLDED) return table(label, columns, [...unhealthy, ...healthy]);
  const summary = `${count(healthy.length, "proxy", "proxies")} without trouble`;
  return [
    ...firstFew(unhealthy, "proxy with trouble", "proxies with trouble", (some) => table(label, columns, some)),
    healthy.length > 0 && folded("healthy", summary, table(summary, columns, healthy)),
  ];
}

function agentRow(agent) {
  const healthy = agent.state === "current";
  const objects = new Set(agent.refused.flatMap((refused) => refused.objects ?? []));
  const state = [
    badge(TONES[agent.state] ?? "bad", agent.state.replace("_", " ")),
    agent.why && note(agent.why),
    ...[...objects].slice(0, NAMED).map((reference) => el("p", { "data-key": reference }, link(reference))),
    objects.size > NAMED && note("and more objects"),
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

function objectBadge({ served, liveness }) {
  if (served !== "full") return served && badge(served === "not ours" ? "warn" : "bad", SERVED[served] ?? served);
  return liveness && badge(liveness.live > 0 && liveness.live === liveness.of ? "good" : "bad", `live on ${liveness.live} of ${liveness.of}`);
}

function objectItem(object, hosts = []) {
  const found = warnings(object);
  return el("li", { "data-key": object.ref },
    // Files have no detail view.
    object.served ? link(object.ref) : object.ref,
    objectBadge(object),
    hosts.length > 0 && note(hosts.join(", ")),
    found.slice(0, NAMED).map((event) => reason(event.reason, event.message)),
    found.length > NAMED && note(`and ${found.length - NAMED} more`),
    object.not_ours && reason("NotOurs", object.not_ours));
}

function backendSection({ unavailable, unavailable_backends: names }) {
  return unavailable > 0 && section("Backends without a ready endpoint",
    unavailable > names.length && note(`The first ${names.length} of ${count(unavailable, "backend", "backends")}. Run scalwsctl status for all.`),
    firstFew(names, "backend", "backends", (some) => el("ul", {}, some.map((name) => el("li", {}, name)))));
}

function troubleSection({ troubles, troubled }) {
  return troubled > 0 && section("Objects with warnings",
    troubled > troubles.length && note(`The ${troubles.length} most severe of ${count(troubled, "object", "objects")}. Search for others, or run scalwsctl status.`),
    firstFew(troubles, "object", "objects", (some) => el("ul", {}, some.map((object) => objectItem(object)))));
}

function rolloutSection({ fleets }) {
  const item = ({ name, rollout }) => el("li", { "data-key": name }, link(`ProxyFleet/${name}`),
    badge(ROLLOUTS[rollout.state]?.tone ?? (rollout.state === "complete" ? "good" : "warn"), rollout.state.replace("_", " ")), note(rollout.message));
  const changed = fleets.filter((fleet) => fleet.rollout);
  return changed.length > 0 && section("Rollouts", firstFew(changed, "rollout", "rollouts", (some) => el("ul", {}, some.map(item))));
}

const changeTitle = ({ object, action, manager }) => `${object} ${action}${manager ? ` by ${manager}` : ""}`;

function changeList(changes) {
  const item = (change) => el("li", {}, `${change.time.slice(11, 19)} UTC: ${changeTitle(change)}`);
  return changes.length > 0 && folded("changes", count(changes.length, "recent change", "recent changes"),
    el("ul", {}, changes.toReversed().map(item)), note("Run scalwsctl history for their effects."));
}

function lagSection({ push_lag_us, changes }) {
  const values = push_lag_us.map((us) => (us === null ? null : us / 1000));
  if (values.every((ms) => ms === null)) return section("Push lag", note("No change to a shared fleet was acknowledged in the last 10 minutes."), changeList(changes));
  const summary = `Longest in the last 10 minutes: ${duration(Math.max(...values))}.`;
  return section("Push lag",
    note(`The longest time from a change to the ACK of a shared fleet's proxy, per 10 s. Dots mark changes. ${summary}`),
    plot(values, duration, `Plot of push lag. ${summary}`, changes.map((change) => ({ ...change, title: changeTitle(change) }))),
    changeList(changes));
}

const named = (names, total = names.length) => names.slice(0, NAMED).join(", ") + (total > NAMED ? ` and ${(total - NAMED).toLocaleString("en")} more` : "");

/** Screen readers announce every change, so the banner omits times and counts that change in normal operation. */
function overallBanner({ fleets, paused, unconfirmed, stale_reason, troubles, troubled, unserved, unavailable, unavailable_backends }) {
  if (paused) return { tone: "bad", title: "Mass deletion paused", detail: paused };
  if (stale_reason) return { tone: "bad", title: "A watch is failing", detail: stale_reason };
  if (unconfirmed) return { tone: "bad", title: "A deletion awaits confirmation", detail: unconfirmed };
  for (const { name, rollout } of fleets) {
    if (rollout?.state in ROLLOUTS) return { ...ROLLOUTS[rollout.state], detail: `${name}: ${rollout.message}` };
  }
  const stuck = fleets.flatMap((fleet) => fleet.agents).filter((agent) => agent.state !== "current");
  const empty = fleets.filter((fleet) => fleet.agents.length === 0).map((fleet) => fleet.name);
  const objects = (served) => troubles.filter((object) => ["refused", "partly"].includes(object.served) === !served).map((object) => object.ref);
  // Each problem has a tone, a count, a title in the singular and the plural, and names.
  const problems = [
    ["bad", unserved, "object is not fully served", "objects are not fully served", objects(false)],
    ["bad", stuck.length, "proxy is not current", "proxies are not current", stuck.map(({ name, node }) => (node ? `${name} on ${node}` : name))],
    ["warn", unavailable, "backend has no ready endpoint", "backends have no ready endpoint", unavailable_backends],
    ["warn", empty.length, "fleet has no proxy", "fleets have no proxy", empty],
    ["warn", unserved > 0 ? 0 : troubled, "object has a warning", "objects have a warning", objects(true)],
  ].filter(([, total]) => total > 0);
  if (problems.length > 0) {
    const title = problems.map(([, total, one, many]) => count(total, one, many)).join("; ");
    return { tone: problems[0][0], title, detail: problems.map(([, total, , , names]) => named(names, total)).join("; ") };
  }
  if (fleets.length === 0) return { tone: "warn", title: "No proxies", detail: "Nothing is known to be served." };
  return { tone: "good", title: "Every proxy is current", detail: "No object has a warning." };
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
  const isHealthy = ({ agents }) => agents.length > 0 && agents.every((agent) => agent.state === "current");
  const fleets = response.fleets.toSorted((a, b) => isHealthy(a) - isHealthy(b));
  const [lag, ofFleets] = [lagSection(response), firstFew(fleets, "fleet", "fleets", (some) => some.map(fleetSection))];
  const sections = [troubleSection(response), backendSection(response), rolloutSection(response), ...(fleets.every(isHealthy) ? [lag, ...ofFleets] : [...ofFleets, lag]), about];
  return { banner: overallBanner(response), sections: sections.filter(Boolean) };
}

/** Renders `GET /v1/routes`, with one table per host. */
export function routes({ routes: all, truncated }) {
  if (all.length === 0) return { banner: { tone: "warn", title: "No route matches", detail: "Enter a host or part of a name." }, sections: [] };
  const state = ({ path, live_for_ms: ms }) => (!path ? badge("bad", "not served") : ms === undefined ? badge("bad", "not live") : duration(ms));
  const row = (route) => ({
    key: `${route.object} ${route.path}`,
    cells: [route.path || "–", route.backend || "–", route.endpoints === 0 ? badge("bad", "0") : route.endpoints ?? "–", route.policies.join(", ") || "–", state(route), link(route.object)],
  });
  const columns = ["Path", "Backend", "Ready endpoints", "Policies", "Live for", "Object"];
  const hosts = [...Map.groupBy(all, (route) => route.host || "*")];
  return {
    banner: { tone: "", title: `${count(all.length, "route", "routes")} on ${count(hosts.length, "host", "hosts")}`, detail: truncated ? "There are more. Search for a host or part of a name." : "" },
    sections: hosts.map(([host, some]) => section(host, table(`Routes of ${host}`, columns, some.map(row)))),
  };
}

/** Renders `GET /v1/search?q=TEXT`. */
export function search({ total, results }) {
  if (total === 0) return { banner: { tone: "warn", title: "No object matches", detail: "Enter a host or part of a name." }, sections: [] };
  const detail = total > results.length ? `Showing the first ${results.length}.` : "";
  return {
    banner: { tone: "", title: count(total, "object matches", "objects match"), detail },
    sections: [section("Results", el("ul", {}, results.map(({ object, hosts }) => objectItem(object, hosts))))],
  };
}

const backendName = ({ pod, address, service }) => [pod, address && (pod ? `(${address})` : address)].filter(Boolean).join(" ") || service || "–";

function failureRow({ object, reason: word, status, grpcStatus, backend, count: total, example }) {
  const outcome = grpcStatus ?? status ?? "retried";
  const age = duration(Math.max(1000, Date.now() - example.timeMs));
  return {
    key: `${object} ${word} ${outcome} ${backendName(backend)}`,
    cells: [el("code", {}, word), outcome, backendName(backend), total.toLocaleString("en"), [example.cause, note(`${age} ago, took ${duration(example.durationMs)}, ID ${example.requestId || "–"}`)]],
  };
}

/** Renders `GET /v1/failures`. */
function failureSection({ error, groups, ejections, omitted, coverage, redacted }) {
  const title = "Recent failures";
  if (error) return section(title, note(`Not available: ${error}`));
  const columns = ["Reason", "Status", "Backend", "Count", "Example"];
  const ejection = ({ backend, reason: word, proxies: total }) => reason(word, `${backendName(backend)} is ejected on ${count(total, "proxy", "proxies")}`);
  return section(title,
    note(`${groups.length > 0 ? "In" : "None in"} the last 10 minutes, on ${coverage.responded} of ${count(coverage.proxies, "proxy", "proxies")}.`),
    ...firstFew(groups, "kind of failure", "kinds of failure", (some) => table(title, columns, some.map(failureRow))),
    ejections.map(ejection),
    omitted > 0 && note(`${count(omitted, "more failure is", "more failures are")} not shown.`),
    redacted && groups.length > 0 && note("This listener omits the causes. Run scalwsctl why for them."));
}

function objectBanner({ object, agents, backends, live, stale_reason }, failures) {
  const where = `${agents.filter((agent) => agent.live).length} of ${count(agents.length, "proxy", "proxies")}`;
  const unavailable = backends.filter(({ endpoints }) => endpoints.length === 0).map(({ service }) => `${service} has no ready endpoint`);
  const failing = failures?.groups?.length > 0 ? ["recent failures"] : [];
  const reasons = named([...new Set(warnings(object).map((event) => event.reason)), ...unavailable, ...failing]);
  if (stale_reason) return { tone: "warn", title: "This status may be out of date", detail: stale_reason };
  if (live) return { tone: reasons ? "warn" : "good", title: `Live on ${where}`, detail: reasons };
  if (object.served === "full") return { tone: "bad", title: "Not live everywhere", detail: `Accepted, and live on ${where}.` };
  return { tone: object.served === "refused" ? "bad" : "warn", title: SERVED[object.served] ?? "Not served", detail: object.not_ours ?? reasons };
}

/** Renders `GET /v1/objects/KIND/NAMESPACE/NAME`, and the object's `failures` once they have loaded. */
export function why(response, failures) {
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
    failures && failureSection(failures),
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
  return { banner: objectBanner(response, failures), sections: sections.filter(Boolean) };
}
