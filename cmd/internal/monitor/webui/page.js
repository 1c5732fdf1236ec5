// Polls the page and replaces only the parts that changed, which keeps the scroll position and expanded sections.
const live = document.getElementById("live");
let tag = null;
async function refresh() {
  try {
    const answer = await fetch(location.pathname, { headers: tag ? { "If-None-Match": tag } : {} });
    if (answer.status === 200) {
      const next = new DOMParser().parseFromString(await answer.text(), "text/html");
      document.title = next.title;
      for (const part of next.querySelectorAll("[data-part]")) {
        const old = document.getElementById(part.id);
        if (old.innerHTML === part.innerHTML && old.className === part.className) continue;
        for (const open of old.querySelectorAll("details[open]")) next.getElementById(open.id)?.setAttribute("open", "");
        old.replaceWith(document.importNode(part, true));
      }
      tag = answer.headers.get("ETag");
    }
    live.textContent = answer.status === 200 || answer.status === 304 ? "live" : "HTTP error " + answer.status;
    live.className = answer.ok || answer.status === 304 ? "" : "bad";
  } catch {
    if (live.className !== "bad") live.textContent = "no answer since " + new Date().toLocaleTimeString();
    live.className = "bad";
  }
  setTimeout(next, 2000);
}
function next() {
  if (document.hidden) document.addEventListener("visibilitychange", next, { once: true });
  else refresh();
}
refresh();
