
// Follows a service's logs. Only minictl dashboard serves them, and the daemon answers 404.
const maxLogLines = 2000;
const logRetryDelay = 5000;
let logRequest = null;

async function followLogs() {
  logRequest?.abort();
  // A browser opens only six connections to one server, so a hidden tab gives its own up.
  if (document.hidden) return;

  logRequest = new AbortController();
  const signal = logRequest.signal;
  const query = new URLSearchParams({
    service,
    stack: document.getElementById("logs").dataset.stack,
    search: document.getElementById("search").value,
    since: Math.floor(zoom ? zoom[0] : Date.now() / 1000 - hours * 3600),
    until: zoom ? Math.ceil(zoom[1]) : "",
  });

  try {
    const answer = await fetch("logs?" + query, { signal });
    if (!answer.ok) return;
    document.getElementById("no-logs").hidden = true;
    document.getElementById("log-view").hidden = false;
    document.getElementById("lines").replaceChildren();
    await readLogs(answer.body.pipeThrough(new TextDecoderStream()).getReader());
    if (zoom) return;
  } catch {
    // The page's header says if the connection is lost.
  }
  setTimeout(() => signal.aborted || followLogs(), logRetryDelay);
}

async function readLogs(reader) {
  let unfinished = "";
  for (let part = await reader.read(); !part.done; part = await reader.read()) {
    const lines = (unfinished + part.value).split("\n");
    unfinished = lines.pop();
    addLogLines(lines.slice(-maxLogLines).map((line) => JSON.parse(line)));
  }
}

function logLine(tag, entry) {
  const prefix = entry.Time ? `${formatTime(entry.Time, { second: "2-digit" })} ${entry.Replica} ` : "";
  const kind = entry.Found ? "found" : entry.Time ? "" : "warning";
  return element(tag, kind, element("span", "dim", prefix), entry.Text);
}

// A line that a search has found opens to show its replica's lines around it.
function foundLine(entry) {
  const around = element("div", "around");
  const line = element("details", "", logLine("summary", entry), around);
  line.addEventListener("toggle", async () => {
    if (!line.open) return;
    const stack = document.getElementById("logs").dataset.stack;
    const start = [...entry.Text].slice(0, 200).join("");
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

function addLogLines(entries) {
  const view = document.getElementById("lines");
  const isSearch = document.getElementById("search").value !== "";
  const wasAtEnd = view.scrollHeight - view.scrollTop - view.clientHeight < 8;
  for (const entry of entries) {
    const line = isSearch && entry.Time ? foundLine(entry) : logLine("div", entry);
    line.time = entry.Time ? Date.parse(entry.Time) : (view.lastChild?.time ?? 0);

    // Each replica's lines are in order, but the replicas do not arrive in step.
    let earlier = view.lastChild;
    while (earlier && earlier.time > line.time) earlier = earlier.previousSibling;
    view.insertBefore(line, earlier ? earlier.nextSibling : view.firstChild);
  }

  while (view.childElementCount > maxLogLines) view.firstChild.remove();
  if (wasAtEnd) view.scrollTop = view.scrollHeight;
}

if (document.getElementById("logs")) {
  document.getElementById("search").addEventListener("change", followLogs);
  document.addEventListener("period", followLogs);
  document.addEventListener("reconnect", followLogs);
  document.addEventListener("visibilitychange", followLogs);
  followLogs();
}
