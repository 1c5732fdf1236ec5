// Polls the page and replaces only the parts that changed, which keeps the scroll position.
const live = document.getElementById("live");
const service = new URLSearchParams(location.search).get("service") ?? "";
let tag = null;
let failures = 0;

// Strings among the children become text, and never markup.
function element(name, className, ...children) {
  const made = document.createElement(name);
  made.className = className;
  made.append(...children);
  return made;
}

const formatTime = (time, more) =>
  new Date(time).toLocaleString([], { month: "short", day: "numeric", hour: "2-digit", minute: "2-digit", hourCycle: "h23", ...more });

// What the reader has opened or closed stays so. Other folds follow the page, which opens a stack that is in trouble.
const chosen = new Map();
document.addEventListener("click", ({ target }) => {
  const fold = target.closest("summary")?.parentElement;
  if (fold) chosen.set(fold.id, !fold.open);
});

async function refresh() {
  try {
    const options = { headers: tag ? { "If-None-Match": tag } : {}, signal: AbortSignal.timeout(15_000) };
    const answer = await fetch("?" + new URLSearchParams({ service, parts: "" }), options);
    if (answer.status !== 200 && answer.status !== 304) throw new Error(answer.statusText);
    if (answer.status === 200) {
      const page = new DOMParser().parseFromString(await answer.text(), "text/html");
      document.title = page.title;
      for (const [id, open] of chosen) page.getElementById(id)?.toggleAttribute("open", open);

      const focused = document.activeElement.closest("details")?.id;
      for (const part of page.querySelectorAll("[data-part]")) {
        const old = document.getElementById(part.id);
        if (old.innerHTML !== part.innerHTML) old.replaceWith(document.importNode(part, true));
      }
      if (focused) document.getElementById(focused)?.firstElementChild.focus({ preventScroll: true });
      tag = answer.headers.get("ETag");
    }
    if (live.className === "error") document.dispatchEvent(new Event("reconnect"));
    live.textContent = "live";
    live.className = "";
    failures = 0;
  } catch {
    if (live.className !== "error") live.textContent = "no answer since " + new Date().toLocaleTimeString();
    live.className = "error";
    failures++;
  }
  setTimeout(next, Math.min(2000 * 2 ** failures, 30_000)); // each attempt may be a new ssh login
}
function next() {
  if (document.hidden) document.addEventListener("visibilitychange", next, { once: true });
  else refresh();
}
refresh();
