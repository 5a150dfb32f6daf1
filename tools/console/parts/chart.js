// Charts of history, and the small graphics in rows. Those are SVG: the policy forbids inline styles.

import { resource } from "../resources.js";
import { amend, route } from "../route.js";
import { html, render } from "../view.js";
import { choice, empty, loaded, section } from "./controls.js";
import { percent, UNKNOWN } from "./numbers.js";
import { dateAndClock, isUtc, time } from "./time.js";

const HEIGHT = 160;

export const HISTORY_IS_FULL = "History is at its memory limit: the quietest topics and groups have none.";

/**
 * @typedef {object} Chart
 * @property {string} title
 * @property {Record<string, string>} lines The names of one or two series, with their labels.
 * @property {(value: Figure) => string} format
 */

/**
 * A figure with its recent past, drawn from zero.
 * @param {string} figure
 * @param {Figure[]} values
 */
export function withSparkline(figure, values) {
  const highest = Math.max(...values.map(Number)) || 1;
  const steps = values.map((value, index) => {
    if (value == null) return "";
    const x = 61 - 2 * (values.length - index);
    return `${values[index - 1] == null ? "M" : "L"}${x} ${(15 - (14 * value) / highest).toFixed(1)}`;
  });
  return html`<span class="figure">${figure}</span><svg class="sparkline" viewBox="0 0 60 16"
    aria-hidden="true"><path d=${steps.join("")} /></svg>`;
}

/**
 * A share from 0 to 1, as a percentage and a bar.
 * @param {Figure} share
 */
export function meter(share, warnAbove = 0.85) {
  if (share == null) return UNKNOWN;
  return html`${percent(share)}<svg class="meter ${share > warnAbove ? "warn" : ""}"
    aria-hidden="true"><rect width="${Math.max(0, share) * 100}%" height="100%" /></svg>`;
}

/** @param {string} title @param {Query} subject @param {Chart[]} charts */
export function historySection(title, subject, charts) {
  const { span = "hour" } = route().params;
  const spans = ["hour", "day"].map((it) => ({
    label: it === "hour" ? "Recent" : "Last day",
    chosen: it === span,
    choose: () => amend({ span: it }),
  }));
  const content = loaded(resource("history", { ...subject, span }), (history) => {
    const missing = !Object.keys(history.series).length;
    if (missing && resource("overview").value?.series_without_history) return empty(HISTORY_IS_FULL);
    if (missing || history.times.length < 2) {
      return empty("No history yet. It begins when the console starts.");
    }
    const drawn = charts.map((chart) => html`<time-chart .content=${{ chart, history }}></time-chart>`);
    return html`<div class="charts">${drawn}</div>`;
  });
  return section(title, content, choice("Time span", spans));
}

/** Owns a uPlot for as long as it is in the document. */
class TimeChart extends HTMLElement {
  /** @type {Chart} */
  #chart = { title: "", lines: {}, format: String };
  /** @type {import("uplot").AlignedData} */
  #data = [[]];
  /** @type {import("uplot") | undefined} */
  #plot;
  #caption = document.createElement("p");
  #resizes = new ResizeObserver(([{ contentRect }]) => {
    this.#plot?.setSize({ width: contentRect.width, height: HEIGHT });
  });

  /** @param {{chart: Chart, history: TimeSeries}} content */
  set content({ chart, history: { times, series } }) {
    this.#chart = chart;
    this.#data = [times, ...Object.keys(chart.lines).map((name) => series[name] ?? times.map(() => null))];
    this.#plot?.setData(this.#data);
    this.#drawCaption();
  }

  connectedCallback() {
    this.append(this.#caption);
    this.#plot = new uPlot(this.#options(), this.#data, this);
    this.#resizes.observe(this.#caption);
  }

  disconnectedCallback() {
    this.#resizes.disconnect();
    this.#plot?.destroy();
  }

  /** Gives the values under the pointer, or else the latest. */
  #drawCaption() {
    const { title, lines, format } = this.#chart;
    const pointed = this.#plot?.cursor.idx;
    const values = Object.values(lines).map((label, line) => {
      const value = this.#data[line + 1].at(pointed ?? -1);
      return html`<span class="line-${line}">${label} ${value == null ? "–" : format(value)}</span>`;
    });
    render(
      html`<b>${title}</b>${pointed == null ? "" : time(this.#data[0][pointed])}${values}`,
      this.#caption,
    );
  }

  /** @returns {import("uplot").Options} */
  #options() {
    const colour =
      (/** @type {string} */ name, alpha = "") =>
      () =>
        getComputedStyle(document.body).getPropertyValue(name) + alpha;
    const axis = {
      stroke: colour("--quiet"),
      font: `11px ${getComputedStyle(this).fontFamily}`,
      ticks: { show: false },
    };
    const styles = [
      { stroke: colour("--accent"), fill: colour("--accent", "1a") },
      { stroke: colour("--second"), dash: [5, 3] },
    ];
    const lines = Object.keys(this.#chart.lines).map((_, line) => ({
      ...styles[line],
      width: 1.5,
      points: { size: 3 },
    }));
    return {
      width: this.#caption.clientWidth,
      height: HEIGHT,
      ms: 1,
      tzDate: (ms) => (isUtc() ? uPlot.tzDate(new Date(ms), "Etc/UTC") : new Date(ms)),
      legend: { show: false },
      cursor: { y: false, drag: { x: false } },
      scales: { y: { range: (_plot, _lowest, highest) => [0, highest * 1.1 || 1] } },
      series: [{}, ...lines],
      axes: [
        { ...axis, size: 24, space: 60, grid: { show: false }, values: (_, ticks) => clockLabels(ticks) },
        {
          ...axis,
          size: 64,
          grid: { stroke: colour("--line"), width: 1 },
          values: (_, ticks) => ticks.map(this.#chart.format),
        },
      ],
      hooks: { setCursor: [() => this.#drawCaption()] },
    };
  }
}

/** @param {number[]} ticks */
function clockLabels(ticks) {
  const length = ticks.some((ms) => ms % 60_000) ? "00:00:00".length : "00:00".length;
  return ticks.map((ms) => (ms % 1000 ? "" : dateAndClock(ms)[1].slice(0, length)));
}

customElements.define("time-chart", TimeChart);
