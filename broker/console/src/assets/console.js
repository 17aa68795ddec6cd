// The console's only script: live updates, forms, keyboard navigation and the theme. It never
// parses a record, and inserts only markup that the server has rendered.

/** The style sheet follows the system's theme unless the user has chosen one. */
function applyTheme() {
  const theme = localStorage.getItem("synod-theme");
  if (theme) document.documentElement.dataset.theme = theme;
}

function switchTheme() {
  const system = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
  const current = document.documentElement.dataset.theme ?? system;
  localStorage.setItem("synod-theme", current === "dark" ? "light" : "dark");
  applyTheme();
}

/**
 * @param {string} selector
 * @param {ParentNode} parent
 * @returns {HTMLElement[]}
 */
function all(selector, parent = document) {
  return [...parent.querySelectorAll(selector)].filter((it) => it instanceof HTMLElement);
}

/** @param {string} markup */
function parse(markup) {
  const template = document.createElement("template");
  template.innerHTML = markup;
  return template.content;
}

/**
 * Replaces the element that has the same id, unless the user is working in it.
 * @param {Element} fresh
 */
function replace(fresh) {
  const old = document.getElementById(fresh.id);
  if (!old || old.isEqualNode(fresh)) return;
  const selection = getSelection();
  const isSelected = selection && !selection.isCollapsed && selection.containsNode(old, true);
  if (
    isSelected ||
    old.querySelector(":active, :popover-open, :is(input, select, textarea):focus")
  ) {
    return;
  }
  const kept = "a, button, summary, details, .table, .timeline";
  const states = all(kept, old).map((it) => ({
    focused: it === document.activeElement,
    open: it.hasAttribute("open"),
    left: it.scrollLeft,
    top: it.scrollTop,
  }));
  old.replaceWith(fresh);
  all(kept, fresh).forEach((it, index) => {
    const state = states[index];
    if (state?.open && it instanceof HTMLDetailsElement) it.open = true;
    if (state?.focused) it.focus({ preventScroll: true });
    if (state?.left || state?.top) it.scrollTo(state.left, state.top);
  });
}

/** The server-sent events of an element with `data-stream`. */
class Stream {
  /** @param {HTMLElement} element */
  constructor(element) {
    this.element = element;
    this.lastId = "";
    this.ended = false;
    /** @type {EventSource | undefined} */
    this.source = undefined;
  }

  /** A browser has only six connections to a host, so a hidden tab gives its streams up. */
  followVisibility() {
    this.source?.close();
    if (document.hidden || this.ended) return;
    const url = new URL(this.element.dataset.stream ?? "", location.href);
    if (this.lastId) url.searchParams.set("last_event_id", this.lastId);
    const source = new EventSource(url);
    this.source = source;
    for (const type of ["page", "replace", "prepend", "append", "end"]) {
      source.addEventListener(type, (event) => this.receive(event));
    }
    source.onopen = () => showOffline(false);
    source.onerror = () => {
      showOffline(true);
      // The browser gives up after an error status: from a proxy, or for an expired session.
      if (source.readyState === EventSource.CLOSED) setTimeout(() => this.retry(), 3000);
    };
  }

  async retry() {
    const response = await fetch(location.href, { method: "HEAD" }).catch(() => undefined);
    if (response?.redirected) location.reload();
    else this.followVisibility();
  }

  /** @param {MessageEvent<string>} event */
  receive(event) {
    const { element } = this;
    const content = parse(event.data);
    this.lastId = event.lastEventId || this.lastId;
    if (event.type === "page") all("[data-live]", content).forEach(replace);
    if (event.type === "replace") [...content.children].forEach(replace);
    if (event.type === "prepend") element.prepend(content);
    if (event.type === "append") element.append(content);
    if (event.type === "end") this.end();
    while (element.childElementCount > Number(element.dataset.limit ?? Infinity)) {
      (event.type === "prepend" ? element.lastElementChild : element.firstElementChild)?.remove();
    }
  }

  end() {
    this.ended = true;
    this.source?.close();
    if (streams.every((it) => it.ended)) document.body.classList.add("stopped");
  }
}

/** @type {Stream[]} */
const streams = [];

/** @param {boolean} isOffline */
function showOffline(isOffline) {
  document.getElementById("offline")?.toggleAttribute("hidden", !isOffline);
}

/**
 * A network error is returned as a page with a notice.
 * @param {string | URL} url
 * @param {RequestInit} options
 */
async function load(url, options = {}) {
  const response = await fetch(url, options).catch(() => Response.error());
  const failure = '<div class="notice bad" role="alert">This broker does not respond.</div>';
  const markup = await response.text().catch(() => "");
  const page = new DOMParser().parseFromString(markup, "text/html");
  return { response, page, problem: page.querySelector(".notice.bad") ?? parse(failure) };
}

/**
 * Fills a region with `data-load`, and refreshes it for as long as it is on the page.
 * @param {HTMLElement} region
 */
async function fill(region) {
  const { load: url = "", seconds } = region.dataset;
  delete region.dataset.load;
  while (region.isConnected) {
    const began = performance.now();
    const { page, problem } = await load(url);
    const fresh = page.getElementById(region.id);
    if (fresh?.innerHTML !== region.innerHTML)
      region.replaceChildren(...(fresh?.childNodes ?? [problem]));
    const pause = Math.max(1000 * Number(seconds), 10 * (performance.now() - began));
    // A hidden tab gets no frames.
    await new Promise((resolve) => setTimeout(() => requestAnimationFrame(resolve), pause));
  }
}

/** @param {HTMLAnchorElement} link */
async function toggleRecord(link) {
  const row = link.closest("tr");
  if (link.ariaExpanded === "false") return row?.nextElementSibling?.remove();
  const details = document.createElement("tr");
  const cell = Object.assign(details.insertCell(), { colSpan: 6, textContent: "Loading…" });
  row?.after(details);
  const { page, problem } = await load(link.href);
  cell.replaceChildren(page.getElementById("record") ?? problem);
  showMatches(cell);
}

/** @param {ParentNode} parent */
function showMatches(parent) {
  for (const code of all(".code", parent)) {
    code.scrollTop = (code.querySelector("mark")?.offsetTop ?? 0) - code.clientHeight / 2;
  }
}

/** @param {HTMLFormElement} form */
function fieldsOf(form) {
  return new URLSearchParams([...new FormData(form)].map(([name, value]) => [name, `${value}`]));
}

let filtering = new AbortController();

/**
 * Replaces the page around a field, which keeps its focus.
 * @param {HTMLInputElement | HTMLSelectElement} field
 * @param {HTMLFormElement} form
 */
async function filter(field, form) {
  filtering.abort();
  filtering = new AbortController();
  const { signal } = filtering;
  await new Promise((resolve) => setTimeout(resolve, 200));
  const url = `?${new URLSearchParams([...fieldsOf(form)].filter(([, value]) => value))}`;
  const { page } = await load(url, { signal });
  if (signal.aborted || document.activeElement !== field) return;
  let fresh = page.querySelector(`[role=search] [name="${field.name}"]:not([type=hidden])`);
  if (!fresh) return form.submit();
  for (const region of all(".region[data-seconds]"))
    page.getElementById(region.id)?.replaceWith(region);
  /** @type {HTMLElement} */
  let kept = field;
  while (kept.parentElement && fresh.parentElement && kept.id !== "main") {
    const siblings = [...fresh.parentElement.childNodes];
    for (const node of [...kept.parentElement.childNodes]) if (node !== kept) node.remove();
    kept.before(...siblings.slice(0, siblings.indexOf(fresh)));
    kept.after(...siblings.slice(siblings.indexOf(fresh) + 1));
    kept = kept.parentElement;
    fresh = fresh.parentElement;
  }
  if (kept.dataset.stream) kept.dataset.stream = fresh.getAttribute("data-stream") ?? "";
  history.replaceState(null, "", url);
  start();
}

/**
 * Shows an error in the form, which keeps its values.
 * @param {HTMLFormElement} form
 */
async function post(form) {
  form.ariaBusy = "true";
  form.querySelector(".notice")?.remove();
  const options = { method: "POST", body: fieldsOf(form) };
  const { response, page, problem } = await load(form.getAttribute("action") ?? "", options);
  form.ariaBusy = null;
  if (!response.ok && !response.redirected) return form.lastElementChild?.before(problem);
  history.pushState(null, "", response.redirected ? response.url : location.href);
  addEventListener("popstate", () => location.reload());
  document.title = page.title;
  document.body = page.body;
  scrollTo(0, 0);
  start();
}

document.addEventListener("input", ({ target }) => {
  const isField = target instanceof HTMLInputElement || target instanceof HTMLSelectElement;
  if (isField && target.form?.matches("[role=search]")) void filter(target, target.form);
});

document.addEventListener("submit", (event) => {
  const form = event.target;
  filtering.abort();
  if (!(form instanceof HTMLFormElement) || !form.matches("body:not(.plain) .fields[method=post]"))
    return;
  event.preventDefault();
  if (!form.ariaBusy) void post(form);
});

/** @param {Element} button */
async function copy(button) {
  const code = button.previousElementSibling;
  if (!code) return;
  // The clipboard needs HTTPS or localhost. Elsewhere the text is left selected.
  getSelection()?.selectAllChildren(code);
  if (!navigator.clipboard) return;
  await navigator.clipboard.writeText(code.textContent ?? "");
  getSelection()?.removeAllRanges();
  button.textContent = "Copied";
  setTimeout(() => button.replaceChildren("Copy"), 1500);
}

/** @param {number} step */
function focusRow(step) {
  const rows = all("main tbody tr").flatMap((row) => all("a[href], summary, button", row)[0] ?? []);
  const current = rows.findIndex((it) => it.closest("tr")?.contains(document.activeElement));
  rows[Math.max(0, Math.min(rows.length - 1, current + step))]?.focus();
}

/** @type {Record<string, () => void>} */
const shortcuts = {
  "/": () => all("main input:is([type=search], [type=text]):not([popover] *)")[0]?.focus(),
  j: () => focusRow(1),
  k: () => focusRow(-1),
  n: () => all("a[rel=next][href]")[0]?.click(),
  p: () => all("a[rel=prev][href]")[0]?.click(),
  t: switchTheme,
  "?": () => document.getElementById("shortcuts")?.togglePopover(),
};

let previousKey = "";

document.addEventListener("keydown", (event) => {
  const { key, target } = event;
  if (event.ctrlKey || event.metaKey || event.altKey || !(target instanceof HTMLElement)) return;
  if (target.matches("input, select, textarea")) {
    if (key === "Escape") target.blur();
    return;
  }
  const section = previousKey === "g" && all("[data-key]").find((it) => it.dataset.key === key);
  const shortcut = section ? () => section.click() : shortcuts[key];
  previousKey = section ? "" : key;
  if (shortcut) event.preventDefault();
  shortcut?.();
});

document.addEventListener("click", (event) => {
  const { target } = event;
  if (!(target instanceof Element) || event.ctrlKey || event.metaKey || event.shiftKey) return;
  if (target.ariaExpanded) {
    event.preventDefault();
    target.ariaExpanded = String(target.ariaExpanded === "false");
    if (target instanceof HTMLAnchorElement) void toggleRecord(target);
  }
  if (target instanceof HTMLAnchorElement && target.matches("[data-export]")) {
    // The page may not have caught up with what was typed.
    const form = document.querySelector("form[role=search]");
    if (form instanceof HTMLFormElement) target.search = `${fieldsOf(form)}`;
  }
  if (target.matches("[data-theme-switch]")) switchTheme();
  if (target.matches("[data-back]")) history.back();
  if (target.matches("[data-copy]")) void copy(target);
  if (target.matches("[data-stop]")) for (const stream of streams) stream.end();
});

/** @param {Element} parent */
function focusFirstField(parent) {
  all("input:not([type=hidden]), select, textarea", parent)[0]?.focus();
}

document.addEventListener(
  "toggle",
  ({ target }) => {
    if (target instanceof Element && target.matches(":popover-open")) focusFirstField(target);
  },
  { capture: true },
);

document.addEventListener("visibilitychange", () => {
  for (const stream of streams) stream.followVisibility();
});

function start() {
  // The address bar should hold a link that can be shared.
  const url = new URL(location.href);
  if (url.searchParams.has("notice")) {
    url.searchParams.delete("notice");
    history.replaceState(null, "", url);
  }
  all("body.plain").forEach(focusFirstField);
  all("[data-load]").forEach(fill);
  showMatches(document);
  for (const stream of streams.splice(0)) stream.end();
  document.body.classList.remove("stopped");
  streams.push(...all("[data-stream]").map((element) => new Stream(element)));
  for (const stream of streams) stream.followVisibility();
}

document.addEventListener("DOMContentLoaded", start);
applyTheme();
