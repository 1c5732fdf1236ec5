
// Shows a service's logs, a page at a time. Only minictl dashboard serves them, and the daemon answers 404.
const maxLogLines = 2000; // of a page
const logRetryDelay = 5000;
const logDrawDelay = 100;
let logRequest = null;
let logPageEnds = []; // a time for each step back from the period's last page
let shownLogs = null; // a LogPage

const formatLogTime = (time) => formatTime(time, { second: "2-digit" });

// LogPage holds the newest lines of one response. Times are texts of one length, and more exact than a Date.
class LogPage {
  entries = [];
  size = 0; // in the daemon's lines, of which a long line has several
  gaps = new Set(); // why lines may be missing
  earlierEnd = null; // the time of the newest line that did not fit
  isEmpty = false;
  isComplete = false;

  constructor(query) {
    this.query = query;
  }

  add(entry) {
    if (entry.IsEmpty) {
      this.isEmpty = true;
      return;
    }
    if (entry.IsGap) {
      this.gaps.add(entry.Text);
      return;
    }

    // Each replica's lines are in order, but the replicas do not arrive in step.
    entry.order = entry.Time ?? this.entries.at(-1)?.order ?? "";
    this.entries.splice(this.entries.findLastIndex((earlier) => earlier.order <= entry.order) + 1, 0, entry);
    this.size += entry.Parts ?? 1;
    this.trim();
  }

  // Lines of one time stay together, because a page can end only at a time.
  trim() {
    while (this.size > maxLogLines && this.entries[0].order !== this.entries.at(-1).order) {
      const time = this.entries[0].order;
      while (this.entries[0].order === time) {
        const entry = this.entries.shift();
        entry.line?.remove();
        this.size -= entry.Parts ?? 1;
      }
      if (time > (this.earlierEnd ?? "")) this.earlierEnd = time;
    }
  }

  describe() {
    const lines = this.entries.filter((entry) => entry.Time);
    const { search, since, until } = this.query;
    if (lines.length === 0 && !this.isEmpty && !this.isComplete) return "Loading…";

    const end = until ? "to " + formatLogTime(until) : "until now";
    const noun = search ? "matching line" : "line";
    const period = since ? `from ${formatLogTime(since)} ${end}` : end;
    if (lines.length === 0) return `No ${noun}s ${period}.`;

    const count = `${lines.length} ${noun}${lines.length === 1 ? "" : "s"}`;
    if (!this.earlierEnd) return `${count} ${period}.`;
    return `${count} from ${formatLogTime(lines[0].Time)} ${end}. There are earlier ones.`;
  }
}

// Without a search or a zoom, the pages go back as far as the logs do.
function logQuery() {
  const search = document.getElementById("search").value;
  const iso = (unixTime) => new Date(unixTime * 1000).toISOString();
  const periodStart = zoom ? zoom[0] : Date.now() / 1000 - hours * 3600;
  return {
    service,
    stack: document.getElementById("logs").dataset.stack,
    search,
    since: zoom || search ? iso(periodStart) : "",
    until: logPageEnds.at(-1) ?? (zoom ? iso(zoom[1]) : ""),
    tail: maxLogLines + 1, // of each replica; the extra line shows that there are earlier ones
  };
}

// Shows other lines than before.
function turnLogPage(ends) {
  logPageEnds = ends;
  shownLogs = null;
  return followLogs();
}

async function followLogs() {
  logRequest?.abort();
  // A browser opens only six connections to one server, so a hidden tab gives its own up.
  if (document.hidden) return;

  logRequest = new AbortController();
  const signal = logRequest.signal;
  const page = new LogPage(logQuery());
  if (!shownLogs) drawLogs(page);

  try {
    const answer = await fetch("logs?" + new URLSearchParams(page.query), { signal });
    if (!answer.ok) return;
    document.getElementById("no-logs").hidden = true;
    document.getElementById("log-view").hidden = false;
    if (!page.query.until) reloadOnceWhole(page, signal);
    await readLogs(page, answer.body.pipeThrough(new TextDecoderStream()).getReader(), signal);
    page.isComplete = true;
    if (!page.query.until) page.gaps.add("new ones do not arrive at present");
  } catch {
    page.gaps.add("the connection is lost");
  }
  if (signal.aborted) return;

  drawLogs(page);
  if (!page.query.until || !page.isComplete) setTimeout(() => signal.aborted || followLogs(), logRetryDelay);
}

// A live page has not got the lines of a host that was away. It is read again once a request for no lines at all finds no gap.
async function reloadOnceWhole(page, signal) {
  for (;;) {
    await new Promise((resolve) => setTimeout(resolve, logRetryDelay));
    if (signal.aborted) return;
    if (![...page.gaps].some((gap) => gap.includes("is not available"))) continue; // a damaged log would be read again for ever

    const now = new Date().toISOString();
    const query = new URLSearchParams({ service, stack: page.query.stack, since: now, until: now });
    const answer = await fetch("logs?" + query, { signal }).then((response) => response.ok && response.text()).catch(() => false);
    if (answer === "") return followLogs();
  }
}

// A past page that is whole cannot change.
function resumeLogs() {
  const isFinal = shownLogs?.isComplete && shownLogs.gaps.size === 0;
  if (!isFinal) followLogs();
}

async function readLogs(page, reader, signal) {
  let unfinished = "";
  let drawTimer = null;
  const draw = () => {
    drawTimer = null;
    if (!signal.aborted) drawLogs(page);
  };

  for (let part = await reader.read(); !part.done; part = await reader.read()) {
    const lines = (unfinished + part.value).split("\n");
    unfinished = lines.pop();
    for (const line of lines) page.add(JSON.parse(line));
    drawTimer ??= setTimeout(draw, logDrawDelay); // most lines of a long period never need an element
  }
}

function logLine(tag, entry) {
  const prefix = entry.Time ? `${formatLogTime(entry.Time)} ${entry.Replica} ` : "";
  const kind = entry.Found ? "found" : entry.Time ? "" : "warning";
  return element(tag, kind, element("span", "dim", prefix), entry.Text);
}

// A line that a search has found opens to show its replica's lines around it.
function foundLine(entry) {
  const around = element("div", "around");
  const line = element("details", "", logLine("summary", entry), around);
  const start = [...entry.Text.slice(0, 400)].slice(0, 200).join("");
  line.id = `line-${entry.Replica}-${entry.Time}-${start}`;
  line.open = chosen.get(line.id) ?? false;
  line.addEventListener("toggle", async () => {
    if (!line.open) return;
    const stack = document.getElementById("logs").dataset.stack;
    const query = new URLSearchParams({ service, stack, around: entry.Time, replica: entry.Replica, text: start });
    try {
      const text = await (await fetch("logs?" + query)).text();
      around.replaceChildren(...text.split("\n").filter(Boolean).map((json) => logLine("div", JSON.parse(json))));
    } catch {
      around.replaceChildren(element("div", "warning", "The lines around it cannot be read."));
    }
  });
  return line;
}

function drawLogs(page) {
  document.getElementById("log-gaps").textContent = page.gaps.size > 0 ? `Lines may be missing: ${[...page.gaps].join("; ")}.` : "";
  const isFruitlessRetry = page !== shownLogs && shownLogs?.entries.length > 0 && page.entries.length === 0;
  if (isFruitlessRetry) return;

  const view = document.getElementById("lines");
  const wasAtEnd = view.scrollHeight - view.scrollTop - view.clientHeight < 8;
  if (page !== shownLogs) view.replaceChildren();
  shownLogs = page;

  let previous = null;
  for (const entry of page.entries) {
    if (!entry.line) {
      entry.line = page.query.search && entry.Time ? foundLine(entry) : logLine("div", entry);
      view.insertBefore(entry.line, previous ? previous.nextSibling : view.firstChild);
    }
    previous = entry.line;
  }
  if (wasAtEnd) view.scrollTop = view.scrollHeight;

  document.getElementById("log-period").textContent = page.describe();
  document.getElementById("earlier-lines").disabled = !page.earlierEnd;
  document.getElementById("later-lines").disabled = logPageEnds.length === 0;
}

if (document.getElementById("logs")) {
  document.getElementById("search").addEventListener("change", () => turnLogPage([]));
  document.getElementById("earlier-lines").addEventListener("click", () => turnLogPage([...logPageEnds, shownLogs.earlierEnd]));
  document.getElementById("later-lines").addEventListener("click", () => turnLogPage(logPageEnds.slice(0, -1)));
  document.addEventListener("period", () => turnLogPage([]));
  document.addEventListener("reconnect", resumeLogs);
  document.addEventListener("visibilitychange", resumeLogs);
  followLogs();
}
