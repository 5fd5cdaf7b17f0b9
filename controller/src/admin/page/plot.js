// Draws recent push lag as a bar chart with a logarithmic axis.

import { element as el } from "./dom.js";

/** The top and bottom of the plot area in pixels. */
const [TOP, BOTTOM] = [8, 104];
/** The value at the bottom of the axis. */
const FLOOR_MS = 0.1;
/** A proxy counts as lagging after this time. */
const SLOW_MS = 1000;
/** The time that the plot spans. */
const SPAN_MS = 600e3;

/** Takes one value in milliseconds or null per interval, oldest first, a function to format them, a text alternative, and the changes to mark. */
export function plot(values, format, label, marks) {
  const decades = Math.ceil(Math.log10(Math.max(100, ...values) / FLOOR_MS));
  const y = (ms) => BOTTOM - Math.max(2, (Math.log10(ms / FLOOR_MS) / decades) * (BOTTOM - TOP));
  const percent = (intervals) => `${(100 * intervals) / values.length}%`;
  const ticks = Array.from({ length: decades }, (_, at) => FLOOR_MS * 10 ** (decades - at)).filter((_, at) => decades <= 5 || at % 2 === 0);
  const line = (at) => el("line", { x1: 0, x2: "100%", y1: at, y2: at });
  const text = (x, at, anchor, content) => el("text", { x, y: at, "text-anchor": anchor }, content);
  const bar = (ms, at) => ms !== null && el("rect",
    { class: ms >= SLOW_MS ? "warn" : "", x: percent(at + 0.1), width: percent(0.8), y: y(ms), height: BOTTOM - y(ms) },
    el("title", {}, format(ms)));
  const mark = ({ age_ms, title }) => el("circle", { cx: `${100 - (100 * age_ms) / SPAN_MS}%`, cy: BOTTOM, r: 3 }, el("title", {}, title));
  return el("svg", { role: "img", "aria-label": label, height: BOTTOM + 20 },
    ticks.flatMap((ms) => [line(y(ms)), text(-6, y(ms) + 4, "end", format(ms))]),
    line(BOTTOM),
    values.map(bar),
    marks.map(mark),
    text(0, BOTTOM + 17, "start", "10 min ago"),
    text("100%", BOTTOM + 17, "end", "now"));
}
