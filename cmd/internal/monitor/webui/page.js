// Polls the page and replaces only the parts that changed, which keeps the scroll position.
const live = document.getElementById("live");
const service = new URLSearchParams(location.search).get("service") ?? "";
let tag = null;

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
    const answer = await fetch("?" + new URLSearchParams({ service, parts: "" }), { headers: tag ? { "If-None-Match": tag } : {} });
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
    const fresh = answer.status === 200 || answer.status === 304;
    live.textContent = fresh ? "live" : "HTTP error " + answer.status;
    live.className = fresh ? "" : "error";
  } catch {
    if (live.className !== "error") live.textContent = "no answer since " + new Date().toLocaleTimeString();
    live.className = "error";
  }
  setTimeout(next, 2000);
}
function next() {
  if (document.hidden) document.addEventListener("visibilitychange", next, { once: true });
  else refresh();
}
refresh();
