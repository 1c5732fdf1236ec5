// Polls the page and changes only what differs, which keeps the scroll position, the focus and selected text.
const pollDelay = 2000;
const slowPollDelay = 30_000;
const answerPatience = 8000; // after which the page is marked as old, while the request goes on
const maxPageAge = 120_000; // a browser may run a hidden tab's timers only once a minute

const live = document.getElementById("live");
const service = new URLSearchParams(location.search).get("service") ?? "";
let tag = null;
let failures = 0;
let answeredAt = Date.now();
let pageTitle = document.title;
let pollTimer = null; // null during a request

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

// Makes a node's children equal to the wanted ones. Nodes that need no change stay in place.
function patchChildren(parent, wanted) {
  const present = [...parent.childNodes];
  for (const surplus of present.slice(wanted.length)) surplus.remove();
  wanted.forEach((node, i) => (present[i] ? patch(present[i], node) : parent.append(node)));
}

function patch(old, fresh) {
  if (old.isEqualNode(fresh)) return;
  if (old.nodeName !== fresh.nodeName || old.id !== fresh.id || old.nodeType !== Node.ELEMENT_NODE) {
    old.replaceWith(fresh);
    return;
  }

  for (const name of old.getAttributeNames()) {
    if (!fresh.hasAttribute(name)) old.removeAttribute(name);
  }
  for (const { name, value } of fresh.attributes) old.setAttribute(name, value);
  patchChildren(old, [...fresh.childNodes]);
}

function showPage(html) {
  const page = new DOMParser().parseFromString(html, "text/html");
  pageTitle = page.title;
  for (const [id, open] of chosen) page.getElementById(id)?.toggleAttribute("open", open);
  for (const time of page.querySelectorAll("time[datetime]")) time.title = formatTime(time.dateTime); // in the reader's zone

  const focused = document.activeElement;
  const focusedFold = focused.closest("details")?.id;
  for (const part of page.querySelectorAll("[data-part]")) patch(document.getElementById(part.id), part);
  if (focusedFold && !focused.isConnected) document.getElementById(focusedFold)?.firstElementChild.focus({ preventScroll: true });
}

function markAsOld() {
  const since = formatTime(answeredAt);
  patchChildren(document.getElementById("old"), [
    element("h1", "error", "No answer: this is the state of " + since),
    element("p", "", "The page keeps trying. To find out why, run ", element("code", "", "minictl cluster status"), "."),
  ]);
  document.title = "✗ No answer since " + since;
  live.textContent = "";
}

function markAsLive() {
  answeredAt = Date.now();
  document.title = pageTitle;
  document.getElementById("old").replaceChildren();
  live.textContent = "live";
}

async function refresh() {
  clearTimeout(pollTimer);
  pollTimer = null;
  if (Date.now() - answeredAt > maxPageAge) markAsOld(); // as when the computer has slept
  const overdue = setTimeout(markAsOld, answerPatience);

  try {
    const options = { headers: tag ? { "If-None-Match": tag } : {}, signal: AbortSignal.timeout(15_000) };
    const answer = await fetch("?" + new URLSearchParams({ service, parts: "" }), options);
    if (answer.status !== 200 && answer.status !== 304) throw new Error(answer.statusText);
    if (answer.status === 200) {
      showPage(await answer.text());
      tag = answer.headers.get("ETag");
    }
    markAsLive();
    if (failures > 0) document.dispatchEvent(new Event("reconnect"));
    failures = 0;
  } catch {
    markAsOld();
    failures++;
  }
  clearTimeout(overdue);

  // A hidden tab polls too, because its title has the verdict. After a failure, each attempt may be a new ssh login.
  pollTimer = setTimeout(refresh, document.hidden ? slowPollDelay : Math.min(pollDelay * 2 ** failures, slowPollDelay));
}

document.addEventListener("visibilitychange", () => {
  if (!document.hidden && pollTimer !== null) refresh();
});
refresh();
