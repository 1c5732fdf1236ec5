
// Draws api.Stats with uPlot. A line is a mean, and the band above it reaches to the peak.
const chartHeight = 150;
const lineColors = 8; // --n0 and so on, in page.css
const eventColors = { release: "--busy", oom: "--bad", exit: "--bad", problem: "--amber" };

const round = (value) => +value.toPrecision(3);
const percent = (value) => +value.toFixed(1) + " %";
const seconds = (value) => (value < 1 ? round(value * 1000) + " ms" : round(value) + " s");
const bytes = (value) => (value < 2 ** 30 ? round(value / 2 ** 20) + " MiB" : round(value / 2 ** 30) + " GiB");
const powersOfTwo = Array.from({ length: 50 }, (_, exponent) => 2 ** exponent);

// The scale reaches at least to leastTop, so that noise does not look like load.
const chartKinds = [
  { kind: "route", metric: "Requests", title: "Requests a minute", format: round, leastTop: 1 },
  { kind: "route", metric: "Errors", title: "Errors (5xx) a minute", format: round, leastTop: 1 },
  { kind: "route", metric: "Median", title: "Response time, median", format: seconds, leastTop: 0.01 },
  { kind: "route", metric: "P95", title: "Response time, 95th percentile", format: seconds, leastTop: 0.01 },
  { kind: "service", metric: "CPU", title: "CPU of services (100 % is one core)", format: percent, leastTop: 10 },
  { kind: "service", metric: "Memory", title: "Memory of services", format: bytes, leastTop: 2 ** 20, steps: powersOfTwo },
  { kind: "host", metric: "CPU", title: "CPU of hosts", format: percent, leastTop: 100 },
  { kind: "host", metric: "Memory", title: "Memory of hosts", format: percent, leastTop: 100 },
  { kind: "host", metric: "Disk", title: "Disk of hosts", format: percent, leastTop: 100 },
];

let hours = +sessionStorage.getItem("hours") || 1;
let zoom = JSON.parse(sessionStorage.getItem("zoom")); // the range of Unix times that the reader has selected, or null
let chartRequests = 0;
let chartsDrawn = 0; // the number of the request that is shown; answers may overtake each other
let plots = [];

const color = (name) => getComputedStyle(document.documentElement).getPropertyValue(name).trim();
const unixTime = (text) => Date.parse(text) / 1000;

function showPeriod() {
  for (const button of document.querySelectorAll("[data-hours]")) button.ariaPressed = !zoom && +button.dataset.hours === hours;
  const zoomButton = document.getElementById("zoom");
  zoomButton.hidden = !zoom;
  zoomButton.textContent = zoom ? `${formatTime(zoom[0] * 1000)} to ${formatTime(zoom[1] * 1000)} ×` : "";
}

// A zoom is a query of its own, because the mean of a percentile cannot be worked out from the steps' values.
async function loadCharts() {
  showPeriod();
  const note = document.getElementById("chart-note");
  const request = ++chartRequests;
  try {
    const answer = await fetch("?" + new URLSearchParams({ service, stats: hours + "h", ...(zoom && { since: zoom[0], until: zoom[1] }) }));
    if (!answer.ok) throw new Error(await answer.text());
    const stats = await answer.json();
    const lastLines = await loadLastLines(stats);
    if (request < chartsDrawn) return;

    chartsDrawn = request;
    drawCharts(stats);
    listEvents(stats.Events ?? [], lastLines);
    note.textContent = plots.length
      ? "Lines are means, bands reach to the peaks, and the legends give both. Drag to zoom, and double-click to return."
      : "Nothing was recorded in this period. The first values take a minute or two.";
    if (stats.Warning) note.append(" ", element("span", "warning", stats.Warning));
  } catch (error) {
    if (request < chartsDrawn) return;
    note.replaceChildren(element("span", "error", "The charts are not up to date: " + error.message));
  }
}

// Returns the exits' events with their last lines. Only minictl dashboard serves them, and the daemon answers 404.
async function loadLastLines(stats) {
  if (!stats.Events?.some((event) => event.Kind === "exit")) return [];
  const answer = await fetch("exits?" + new URLSearchParams({ service, since: stats.Since }));
  return answer.ok ? answer.json() : [];
}

function listEvents(events, lastLines) {
  const when = (event) => formatTime(event.Time) + (unixTime(event.End) - unixTime(event.Time) > 60 ? " to " + formatTime(event.End) : "");
  const describe = (event) => {
    const words = [element("time", "dim", when(event)), " ", event.Text];
    const lines = lastLines.find((exit) => exit.Time === event.Time && exit.Replica === event.Replica)?.Log;
    if (!lines) return element("li", "event-" + event.Kind, ...words);

    const fold = element("details", "", element("summary", "", ...words), element("pre", "card", lines.join("\n")));
    fold.id = `exit-${event.Replica}-${event.Time}`;
    fold.open = chosen.get(fold.id) ?? false;
    return element("li", "event-exit", fold);
  };
  patchChildren(document.getElementById("events"), events.map(describe).reverse());
}

function drawCharts(stats) {
  const container = document.getElementById("plots");
  container.style.minHeight = container.offsetHeight + "px"; // keeps the scroll position
  for (const plot of plots) plot.destroy();
  container.replaceChildren();

  plots = [];
  for (const chart of chartKinds) {
    const subjects = (stats.Subjects ?? []).filter((subject) => subject.Kind === chart.kind);
    if (subjects.length > 0) plots.push(drawChart(container, chart, subjects, stats));
  }
  requestAnimationFrame(() => (container.style.minHeight = ""));
}

// A subject has the same color in all charts, if there are enough colors.
function linesOf(chart, subjects) {
  const shown = subjects.filter((subject) => subject.Metrics[chart.metric]?.Means);
  const colored = subjects.length <= lineColors ? subjects : shown;
  return shown.map((subject) => ({
    ...subject.Metrics[chart.metric],
    name: subject.Name,
    color: color("--n" + (colored.indexOf(subject) % lineColors)),
    value: element("span", "dim tight"),
  }));
}

function drawChart(container, chart, subjects, stats) {
  const lines = linesOf(chart, subjects);
  const step = stats.Step / 1e9;
  const since = unixTime(stats.Since);
  const times = lines[0].Means.map((_, i) => since + (i + 0.5) * step);
  const whole = [since, unixTime(stats.Until) + step];

  const remark = element("small", "");
  const area = element("div", "plot");
  const legend = element("ul", "", ...lines.map((line) => legendEntry(chart, line)));
  const figure = element("figure", "card", element("figcaption", "", chart.title, " ", remark), area, legend);
  figure.id = chart.kind + "-" + chart.metric;
  container.append(figure);

  // Without a position, the legend is of the whole period.
  const showValues = (i) => {
    const selection = lines.length < subjects.length ? `highest ${lines.length} of ${subjects.length}` : "";
    remark.textContent = i == null ? selection : formatTime((since + i * step) * 1000);
    for (const line of lines) {
      const values = i == null ? [line.Mean, line.Peak] : [line.Means[i], line.Peaks[i]];
      line.value.textContent = values[0] == null ? "no data" : values.map(chart.format).join(" / ");
    }
  };
  showValues(null);

  const axis = { stroke: color("--dim"), font: "11px system-ui", grid: { stroke: color("--line"), width: 1 }, ticks: { show: false } };
  const options = {
    width: area.clientWidth,
    height: chartHeight,
    padding: [8, 16, 0, 0],
    legend: { show: false },
    cursor: { y: false, sync: { key: "charts" }, points: { show: false }, drag: { setScale: false } },
    scales: {
      x: { range: () => zoom ?? whole },
      y: { range: (_plot, _least, most) => [0, chart.kind === "host" ? chart.leastTop : Math.max(most * 1.1, chart.leastTop)] },
    },
    axes: [
      { ...axis, size: 22, values: (_plot, ticks) => ticks.map(formatTick) },
      { ...axis, size: 58, space: 26, ...(chart.steps && { incrs: chart.steps }), values: (_plot, ticks) => ticks.map(chart.format) },
    ],
    series: [{}, ...lines.flatMap((line) => [seriesOf(line, line.color, 1.6), seriesOf(line, line.color + "55", 0.7)])],
    bands: lines.map((line, i) => ({ series: [2 * i + 2, 2 * i + 1], fill: line.color + "22" })),
    hooks: {
      drawAxes: [(plot) => drawEvents(plot, stats.Events ?? [])],
      setCursor: [(plot) => showValues(plot.cursor.idx)],
      setSelect: [zoomToSelection],
      ready: [selectByTouch],
    },
  };
  return new uPlot(options, [times, ...lines.flatMap((line) => [line.Means, line.Peaks])], area);
}

function legendEntry(chart, line) {
  const name = element(chart.kind === "service" && !service ? "a" : "span", "", line.name);
  name.href = "?" + new URLSearchParams({ service: line.name });
  const entry = element("li", "", name, " ", line.value);
  entry.style.setProperty("--mark", line.color);
  return entry;
}

// A value between two gaps, as of a short job, makes no line. It gets a dot.
function seriesOf(line, stroke, width) {
  const alone = [...line.Means.keys()].filter((i) => line.Means[i] != null && line.Means[i - 1] == null && line.Means[i + 1] == null);
  return { stroke, width, points: { show: false, filter: alone, size: 4, fill: stroke } };
}

function formatTick(tick) {
  const time = new Date(tick * 1000);
  const isMidnight = time.getHours() === 0 && time.getMinutes() === 0;
  return time.toLocaleString([], isMidnight ? { month: "short", day: "numeric" } : { timeStyle: "short", hourCycle: "h23" });
}

// An event is a bar above the chart. All but problems also have a vertical line at their start.
function drawEvents(plot, events) {
  const { left, top, width, height } = plot.bbox;
  const pixel = devicePixelRatio;
  plot.ctx.save();
  plot.ctx.globalAlpha = 0.7;
  for (const event of events) {
    const start = Math.max(plot.valToPos(unixTime(event.Time), "x", true), left);
    const end = Math.min(plot.valToPos(unixTime(event.End ?? event.Time), "x", true), left + width);
    if (start > end) continue;

    plot.ctx.fillStyle = color(eventColors[event.Kind]);
    plot.ctx.fillRect(start - 2 * pixel, top - 6 * pixel, end - start + 5 * pixel, 5 * pixel);
    if (event.Kind !== "problem") plot.ctx.fillRect(start, top, pixel, height);
  }
  plot.ctx.restore();
}

// uPlot itself follows only the mouse.
function selectByTouch(plot) {
  let start = null;
  const positionOf = (event) => Math.min(Math.max(event.clientX - plot.over.getBoundingClientRect().left, 0), plot.over.clientWidth);
  const select = (event, isFinal) => {
    if (start === null) return;
    const width = Math.abs(positionOf(event) - start);
    const isTap = width < 10;
    plot.setSelect({ left: Math.min(start, positionOf(event)), width: isTap ? 0 : width, top: 0, height: plot.over.clientHeight }, isFinal);
    if (isFinal) start = null;
  };

  plot.over.addEventListener("pointerdown", (event) => (start = event.pointerType === "touch" ? positionOf(event) : null));
  plot.over.addEventListener("pointermove", (event) => select(event, false));
  plot.over.addEventListener("pointerup", (event) => select(event, true));
  plot.over.addEventListener("pointercancel", () => plot.setSelect({ width: 0 }, false)); // the finger scrolls the page
}

function zoomToSelection(plot) {
  const { left, width } = plot.select;
  if (width > 2) setZoom([plot.posToVal(left, "x"), plot.posToVal(left + width, "x")]);
}

function setZoom(range) {
  const rounded = range && [Math.floor(range[0]), Math.ceil(range[1])];
  if (String(zoom) !== String(rounded)) setPeriod(hours, rounded);
}

// The period is stored for the tab, so that a service's page has it too.
function setPeriod(newHours, newZoom) {
  hours = newHours;
  zoom = newZoom;
  sessionStorage.setItem("hours", hours);
  sessionStorage.setItem("zoom", JSON.stringify(zoom));
  document.dispatchEvent(new Event("period"));
  // All charts report the same selection, and must still have the old scale when they do.
  setTimeout(() => {
    for (const plot of plots) {
      plot.setSelect({ width: 0 }, false);
      plot.setData(plot.data);
    }
  });
}

if (document.getElementById("charts")) {
  document.getElementById("charts").hidden = false;
  document.getElementById("plots").addEventListener("dblclick", () => setZoom(null));
  document.getElementById("periods").addEventListener("click", ({ target }) => {
    if (target.matches("button")) setPeriod(+target.dataset.hours || hours, null);
  });
  new ResizeObserver(() => {
    for (const plot of plots) plot.setSize({ width: plot.root.parentElement.clientWidth, height: chartHeight });
  }).observe(document.getElementById("plots"));

  const loadIfVisible = () => document.hidden || loadCharts();
  matchMedia("(prefers-color-scheme: dark)").addEventListener("change", loadCharts);
  document.addEventListener("visibilitychange", loadIfVisible);
  document.addEventListener("reconnect", loadIfVisible);
  document.addEventListener("period", loadCharts);
  setInterval(loadIfVisible, 60_000);
  loadCharts();
}
