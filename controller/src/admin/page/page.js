// Polls the status API for the view in the URL, renders it and flags stale data.

import { element as el, update } from "./dom.js";
import { encode, follower, overview, routes, search, why } from "./views.js";

const INTERVAL_MS = 1000;
/** Each request for the failures of an object reaches its proxies, so those are polled less often. */
const FAILURES_INTERVAL_MS = 5000;
/** The request timeout, after which the page is marked stale. */
const TIMEOUT_MS = 3000;
/** The number of routes on the page. A search narrows them down. */
const ROUTES = 100;
const part = (id) => document.getElementById(id);

/** The formatted time of the displayed response; empty before the first. */
let updatedAt = "";
let paused = false;
/** The recent failures of the displayed object, or `{ error }`. Undefined while they load, or if it has no requests. */
let failures;
/** Cancels the current polling loop. */
let polling = new AbortController();

function decode(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

/** Returns the view that the URL fragment selects: `#/Kind/namespace/name`, `#?TEXT`, `#*TEXT`, or else the overview. */
function route() {
  const text = decode(location.hash.slice(2));
  if (location.hash[1] === "*") {
    return { title: `Hosts and routes${text && ` for ${text}`}`, url: `v1/routes?limit=${ROUTES}&q=${encodeURIComponent(text)}`, render: routes };
  }
  if (!text) return { url: "v1/overview", render: overview };
  if (location.hash[1] === "?") return { title: `Search for ${text}`, url: `v1/search?q=${encodeURIComponent(text)}`, render: search };
  const scope = new URLSearchParams({ namespace: text.split("/")[1] ?? "", object: text });
  return {
    title: text,
    url: `v1/objects/${encode(text)}`,
    failuresUrl: /^(Ingress|HTTPRoute|GRPCRoute)\//.test(text) && `v1/failures?${scope}`,
    render: (response) => why(response, failures),
  };
}

const get = (url) => fetch(url, { cache: "no-store", signal: AbortSignal.timeout(TIMEOUT_MS) });
const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/** Runs beside the polling of the object's status, which must not wait for a proxy that hangs. */
async function pollFailures(url, signal) {
  while (!signal.aborted) {
    const latest = await get(url).then((response) => response.json()).catch((error) => ({ error: error.message }));
    if (!signal.aborted) failures = latest;
    await pause(FAILURES_INTERVAL_MS);
  }
}

async function fetchView({ url, render }) {
  const response = await get(url);
  if (response.ok) return render(await response.json());
  if (response.status === 421) return follower((await response.json()).error);
  if (response.status !== 404) throw new Error(`HTTP ${response.status}`);
  return { banner: { tone: "warn", title: "Not found", detail: (await response.json()).error }, sections: [] };
}

/** Renders a view. Without sections, the previous ones stay and are marked stale. */
function show({ banner, sections }) {
  const focused = document.activeElement;
  part("banner").className = banner.tone;
  update(part("banner"), [el("strong", {}, banner.title), el("p", {}, banner.detail)]);
  document.title = `${banner.title} · ${route().title ?? "ScalWS"}`;
  part("view").classList.toggle("old", !sections);
  if (!sections) return;
  updatedAt = new Date().toLocaleTimeString("en-GB");
  part("updated").textContent = `Updated ${updatedAt}`;
  update(part("view"), sections);
  if (!focused.isConnected) part("title").focus({ preventScroll: true });
}

function old(tone, title, cause = "") {
  return { banner: { tone, title, detail: `${updatedAt && `Showing data from ${updatedAt}.`} ${cause}` } };
}

async function poll() {
  polling.abort();
  polling = new AbortController();
  const { signal } = polling;
  part("pause").textContent = paused ? "Resume refreshing" : "Stop refreshing";
  // Browsers throttle timers in hidden tabs, so the title could otherwise show an outdated state.
  if (paused || document.hidden) return show(old("", "This page is not refreshing"));
  const { failuresUrl } = route();
  if (failuresUrl) pollFailures(failuresUrl, signal);
  while (!signal.aborted) {
    const stale = (error) => old("bad", "Stale: the controller is not responding", `Trying again (${error.message}).`);
    const view = await fetchView(route()).catch(stale);
    if (!signal.aborted) show(view);
    await pause(INTERVAL_MS);
  }
}

function enter() {
  [updatedAt, paused] = ["", false];
  failures = undefined;
  part("title").textContent = route().title ?? "Status";
  part("back").hidden = !route().title;
  part("routes").hidden = Boolean(route().title);
  part("view").replaceChildren();
  show(old("", "Loading"));
  poll();
}

addEventListener("hashchange", () => {
  enter();
  part("title").focus();
});
document.addEventListener("visibilitychange", poll);
part("pause").addEventListener("click", () => {
  paused = !paused;
  poll();
});
part("find").addEventListener("submit", (event) => {
  event.preventDefault();
  const text = part("query").value.trim();
  const host = /^https?:\/\/([^/:?#]+)/.exec(text)?.[1];
  const list = location.hash[1] === "*" ? "*" : "?";
  location.hash = /^[A-Z]\w+\/[^/]*\/[^/]+$/.test(text) ? `#/${encode(text)}` : `#${list}${encodeURIComponent(host ?? text)}`;
});
enter();
