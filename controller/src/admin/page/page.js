// Asks the controller every second for what the address names, shows it, and says when what is shown is old.

import { element as el, update } from "./dom.js";
import { encode, follower, overview, why } from "./views.js";

const INTERVAL_MS = 1000;
/** Without an answer in this time the page is stale. */
const PATIENCE_MS = 3000;
const part = (id) => document.getElementById(id);

/** When the answer came that is shown, for people; empty before the first. */
let answeredAt = "";
let paused = false;
/** Ends the polling that is under way. */
let polling = new AbortController();

/** The object that the address names, or "" for the overview. */
function reference() {
  const named = location.hash.slice("#/".length);
  try {
    return decodeURIComponent(named);
  } catch {
    return named;
  }
}

async function ask(object) {
  const response = await fetch(object ? `v1/objects/${encode(object)}` : "v1/overview", {
    cache: "no-store",
    signal: AbortSignal.timeout(PATIENCE_MS),
  });
  if (response.ok) return (object ? why : overview)(await response.json());
  if (response.status === 421) return follower((await response.json()).error);
  if (response.status !== 404) throw new Error(`HTTP ${response.status}`);
  return { verdict: { tone: "warn", title: "Not found", detail: (await response.json()).error }, sections: [] };
}

/** Shows a view. One without sections leaves the last ones, marked as old. */
function show({ verdict, sections }) {
  const focused = document.activeElement;
  part("verdict").className = verdict.tone;
  update(part("verdict"), [el("strong", {}, verdict.title), el("p", {}, verdict.detail)]);
  document.title = `${verdict.title} · ${reference() || "ScalWS"}`;
  part("view").classList.toggle("old", !sections);
  if (!sections) return;
  answeredAt = new Date().toLocaleTimeString("en-GB");
  part("updated").textContent = `Updated ${answeredAt}`;
  update(part("view"), sections);
  if (!focused.isConnected) part("title").focus({ preventScroll: true });
}

function old(tone, title, cause = "") {
  return { verdict: { tone, title, detail: `${answeredAt && `What is shown is from ${answeredAt}.`} ${cause}` } };
}

async function poll() {
  polling.abort();
  polling = new AbortController();
  const { signal } = polling;
  part("pause").textContent = paused ? "Resume" : "Pause";
  // Browsers slow the timers of a hidden tab down, and its title must not go on saying that all is well.
  if (paused || document.hidden) return show(old("", "Updates are paused"));
  while (!signal.aborted) {
    const stale = (error) => old("bad", "Stale: the controller does not answer", `Trying again (${error.message}).`);
    const view = await ask(reference()).catch(stale);
    if (!signal.aborted) show(view);
    await new Promise((resolve) => setTimeout(resolve, INTERVAL_MS));
  }
}

function enter() {
  [answeredAt, paused] = ["", false];
  part("title").textContent = reference() || "Status";
  part("back").hidden = !reference();
  part("view").replaceChildren();
  show(old("", "Asking the controller"));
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
  location.hash = `#/${encode(part("reference").value.trim())}`;
});
enter();
