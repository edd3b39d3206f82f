// What pages do more quickly, or more comfortably, with a script. All of them work without it.

const ICONS = new URL("icons.svg", import.meta.url);
const TOAST_MS = 6000;
const TYPING_MS = 200;
const ROWS_MAX = 3000; // of a list that scrolls; the first ones leave the page
const ELEMENTS = { "atoll-upload": "upload.js", "atoll-graph": "graph.js" }; // loaded where they are used
const CLOCK = new Intl.DateTimeFormat("en-GB", { hour: "2-digit", minute: "2-digit" });
const DAY = new Intl.DateTimeFormat("en-GB", { day: "numeric", month: "long" });

let shown = location.pathname + location.search;
let ending = new AbortController(); // ends what belongs to the page that is shown

/** Return the element that some HTML of our own describes. */
function build(html) {
  const template = document.createElement("template");
  template.innerHTML = html.trim();
  return template.content.firstElementChild;
}

const icon = (name) => `<svg class="i" aria-hidden="true"><use href="${ICONS}#${name}"/></svg>`;

/** Return a page that has arrived, with addresses that hold wherever its parts are put. */
async function read(response) {
  if (!response.headers.get("content-type")?.startsWith("text/html")) throw new Error(response.status);
  const page = new DOMParser().parseFromString(await response.text(), "text/html");
  for (const name of ["action", "href"]) {
    for (const one of page.querySelectorAll(`[${name}^="."]`)) {
      one.setAttribute(name, new URL(one.getAttribute(name), response.url));
    }
  }
  return page;
}

/** Whenever typing pauses, fetch a page and use it, unless more was typed meanwhile. */
function whileTyping(form, query, use) {
  let latest;
  form.addEventListener("input", () => {
    clearTimeout(latest);
    const mine = (latest = setTimeout(async () => {
      if (!form.isConnected) return;
      const page = await fetch(`${form.action}?${new URLSearchParams(query())}`).then(read).catch(() => null);
      if (page && mine === latest && form.isConnected) use(page);
    }, TYPING_MS));
  });
}

/** Begin with a page, or with a part that was put into it. */
function begin(part) {
  part.querySelectorAll("time").forEach(tellTime);
  part.querySelectorAll(".code").forEach(addCopyButton);
  part.querySelectorAll("[role=log]").forEach((term) => term.scrollTo(0, term.scrollHeight));
  for (const [name, file] of Object.entries(ELEMENTS)) {
    if (part.querySelector(name)) import(`./${file}${new URL(import.meta.url).search}`);
  }
}

function beginPage() {
  ending.abort();
  ending = new AbortController();
  begin(document.body);
  follow(document.querySelector("[data-live]"));
  document.querySelectorAll("form[data-summary]").forEach(summarize);
  document.querySelectorAll("a[rel=next]").forEach(scrollOn);
  keepRail(document.getElementById("rail"));
  const toast = document.querySelector(".toasts");
  if (toast) {
    const address = new URL(location);
    address.searchParams.delete("done");
    history.replaceState(null, "", address);
    toast.querySelector("a").addEventListener("click", (event) => {
      event.preventDefault();
      toast.remove();
    });
    setTimeout(() => toast.remove(), TOAST_MS);
  }
  shown = location.pathname + location.search;
}

/** Tell a time in the reader's own zone, by how near it is. */
function tellTime(element) {
  const then = new Date(element.dateTime);
  const day = (date) => date.toDateString();
  const yesterday = new Date();
  yesterday.setDate(yesterday.getDate() - 1);
  const near = { [day(new Date())]: "Today", [day(yesterday)]: "Yesterday" }[day(then)];
  const year = then.getFullYear() === new Date().getFullYear() ? "" : ` ${then.getFullYear()}`;
  element.textContent = near ? `${near}, ${CLOCK.format(then)}` : DAY.format(then) + year;
  element.title = `${DAY.format(then)}${year}, ${CLOCK.format(then)}`;
}

function addCopyButton(figure) {
  const button = build(`<button class="btn bare icon" type="button" aria-label="Copy">${icon("copy")}</button>`);
  button.addEventListener("click", async () => {
    const text = figure.querySelector("pre");
    if (navigator.clipboard) {
      await navigator.clipboard.writeText(text.innerText);
    } else {
      getSelection().selectAllChildren(text); // browsers offer the clipboard only over TLS
      document.execCommand("copy");
    }
    button.innerHTML = icon("check");
  });
  figure.append(button);
}

/** Remember whether the menu is narrow. */
function keepRail(rail) {
  if (!rail) return;
  rail.checked = localStorage.getItem("rail") === "narrow";
  rail.addEventListener("change", () => localStorage.setItem("rail", rail.checked ? "narrow" : ""));
}

// Live parts

/** Replace parts of the page as the cloud sends them, while somebody looks. */
function follow(list) {
  if (!list) return;
  const { signal } = ending;
  let source;
  const change = () => {
    source?.close();
    source = undefined;
    if (document.hidden || signal.aborted) return;
    source = new EventSource(list.dataset.live);
    source.onopen = () => document.querySelectorAll("[data-when-live]").forEach((one) => (one.hidden = false));
    source.onmessage = (event) => update(list, JSON.parse(event.data));
  };
  document.addEventListener("visibilitychange", change, { signal });
  signal.addEventListener("abort", change);
  change();
}

const controls = (element) => [...element.querySelectorAll("a, button, input, select, summary, [tabindex]")];
const nameOf = (one) => [one.tagName, one.href, one.value, one.matches("button") && one.textContent].join();

/** Put the new state of a part in the place of the old one; ticks and the focus stay. */
function update(list, { id, html }) {
  const old = document.getElementById(id);
  const now = build(html);
  if (!now) {
    old?.remove();
    if (old && !list.childElementCount) showAgain();
    return;
  }
  if (now.dataset.digest && now.dataset.digest === old?.dataset.digest) return;
  if (old) {
    const ticked = new Set([...old.querySelectorAll(":checked")].map((one) => one.value));
    now.querySelectorAll("[type=checkbox]").forEach((one) => (one.checked = ticked.has(one.value)));
    const focused = old.contains(document.activeElement) && nameOf(document.activeElement);
    old.replaceWith(now);
    if (focused) controls(now).find((one) => nameOf(one) === focused)?.focus({ preventScroll: true });
  } else if ("grows" in list.dataset) {
    list.prepend(now);
  }
  if (now.matches("tr")) now.classList.add("fresh");
  begin(now);
}

/** Add the next rows of a list when its end comes near. */
function scrollOn(link) {
  const rows = document.querySelector("main tbody");
  const back = build('<p><a class="btn" href="">Back to the first ones</a></p>');
  const add = async (seen) => {
    if (!seen.at(-1).isIntersecting) return;
    watcher.disconnect();
    const page = await fetch(link.href).then(read).catch(() => null);
    if (!page?.querySelector(".side")) return; // the link stays, and leads to the reason
    begin(page.body);
    rows.append(...page.querySelectorAll("main tbody tr"));
    const passed = [...rows.children].slice(0, -ROWS_MAX).filter((row) => !row.querySelector(":checked"));
    passed.forEach((row) => row.remove());
    if (passed.length) rows.closest("table").before(back);
    const next = page.querySelector("a[rel=next]");
    if (!next) return link.parentElement.remove();
    link.href = next.href;
    watcher.observe(link);
  };
  const watcher = new IntersectionObserver(add, { rootMargin: "800px" });
  watcher.observe(link);
}

// Forms

/** Send a form, and show the page that answers it without loading all again. */
async function send(form, submitter) {
  if (form.hasAttribute("aria-busy")) return; // a double click does it once
  const to = submitter?.hasAttribute("formaction") ? submitter.formAction : form.getAttribute("action");
  form.setAttribute("aria-busy", "true");
  try {
    await show(await fetch(to, { method: "POST", body: new URLSearchParams(new FormData(form, submitter)) }));
  } catch {
    complain("The cloud did not answer", "It may have done it all the same: look before you try again.");
  }
  form.removeAttribute("aria-busy");
}

/** Show a page that has arrived; a question opens above the one that is there. */
async function show(response) {
  const page = await read(response);
  const question = page.querySelector("[data-question]");
  if (question) return ask(question);
  const isSame = new URL(response.url).pathname === location.pathname;
  history[isSame ? "replaceState" : "pushState"](null, "", response.url);
  document.title = page.title;
  document.body.replaceWith(document.adoptNode(page.body));
  beginPage();
  const first = document.querySelector("[role=alert]") ?? document.querySelector("h1");
  first.tabIndex = -1;
  first.focus();
}

async function showAgain(done) {
  const address = new URL(location);
  if (done) address.searchParams.set("done", done);
  await show(await fetch(address));
}

function ask(question) {
  const title = build("<h2 id=question></h2>");
  title.textContent = question.querySelector("h1").textContent;
  question.querySelector("h1").replaceWith(title);
  const dialog = build("<dialog aria-labelledby=question></dialog>");
  dialog.append(question);
  document.body.append(dialog);
  question.querySelector("a.btn").addEventListener("click", (event) => {
    event.preventDefault();
    dialog.close();
  });
  dialog.addEventListener("close", () => dialog.remove());
  dialog.showModal();
}

function complain(title, text) {
  document.querySelector("dialog[open]")?.close();
  const verdict = build(`<section class="verdict bad" role="alert" tabindex="-1">${icon("no")}<div><h2></h2><p></p></div></section>`);
  verdict.querySelector("h2").textContent = title;
  verdict.querySelector("p").textContent = text;
  document.querySelector("main h1").closest("main > *").after(verdict);
  verdict.focus();
}

/** Keep the summary of a form up to date. Long texts stay here: they may be secrets. */
function summarize(form) {
  const query = () => {
    const data = new FormData(form);
    form.querySelectorAll("textarea").forEach((area) => data.set(area.name, area.value && "-"));
    return data;
  };
  whileTyping(form, query, (page) => {
    for (const now of form.dataset.summary.split(" ").map((id) => page.getElementById(id))) {
      if (!now) return;
      document.getElementById(now.id).replaceWith(now);
      begin(now);
    }
  });
}

/** Put what a field has into the commands of its form; see commands.py. */
function fillCommands(field) {
  let value = field.value || field.placeholder || "";
  if (field.type === "datetime-local" && value.length === 16) value += ":00";
  for (const one of field.form?.querySelectorAll(`var[data-field="${CSS.escape(field.name)}"]`) ?? []) {
    let text = one.dataset.as.includes("json") ? JSON.stringify(value) : value;
    if (one.dataset.as.includes("shell") && !/^[\w@%+=:,./-]+$/.test(text)) {
      text = `'${text.replaceAll("'", `'"'"'`)}'`;
    }
    one.textContent = text;
    if (one.parentElement.matches("span")) one.parentElement.hidden = !value;
  }
}

// Small elements

/** Shows what is found while the user types; the arrow keys go through it. */
class Search extends HTMLElement {
  connectedCallback() {
    const form = this.querySelector("form");
    const menu = this.appendChild(build('<div class="menu stack near" hidden></div>'));
    whileTyping(form, () => new FormData(form), (page) => {
      menu.replaceChildren(...(page.getElementById("found")?.children ?? []));
      menu.hidden = !form.q.value || !this.contains(document.activeElement);
    });
    menu.addEventListener("mousedown", (event) => event.preventDefault()); // the focus stays here
    this.addEventListener("focusout", (event) => (menu.hidden ||= !this.contains(event.relatedTarget)));
    this.addEventListener("keydown", (event) => {
      const stops = [form.q, ...menu.querySelectorAll("a, button")];
      const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
      if (step) {
        event.preventDefault();
        stops.at((stops.indexOf(event.target) + step) % stops.length).focus();
      } else if (event.key === "Escape") {
        form.q.focus();
        menu.hidden = true;
      }
    });
  }
}

/** Gives a console the whole screen. */
class Console extends HTMLElement {
  connectedCallback() {
    const [button, frame] = ["[type=button]", "iframe"].map((one) => this.querySelector(one));
    button.hidden = !frame?.requestFullscreen;
    button.addEventListener("click", () => frame.requestFullscreen().then(() => frame.focus()));
  }
}

// The whole document

document.addEventListener("submit", (event) => {
  const form = event.target;
  const isOurs = form.method === "post" && form.enctype !== "multipart/form-data" && !form.closest(".plain");
  const isUploading = document.querySelector("atoll-upload progress"); // the browser then asks before it leaves
  if (event.defaultPrevented || !isOurs || isUploading) return;
  event.preventDefault();
  send(form, event.submitter);
});
document.addEventListener("input", ({ target }) => fillCommands(target));
document.addEventListener("uploaded", async ({ detail: { done, failure } }) => {
  await showAgain(done).catch(() => {}); // the list is old then, and the failure is still told
  if (failure) complain("Not all of it was uploaded", failure);
});
document.addEventListener("change", ({ target }) => {
  if (!("all" in target.dataset)) return;
  const ticks = target.closest("table").querySelectorAll("tbody [type=checkbox]");
  ticks.forEach((one) => (one.checked = target.checked));
});
document.addEventListener("keydown", (event) => {
  const field = document.querySelector(".find input");
  if (event.key !== "/" || !field || event.target.matches("input, textarea, select")) return;
  event.preventDefault();
  if (field.offsetParent) field.focus();
  else location.assign(field.form.action);
});
addEventListener("popstate", () => {
  if (shown !== location.pathname + location.search) location.reload();
});
// The address changes without a new document: what stands in its head has to stay where it is.
document.querySelectorAll("head link").forEach((link) => (link.href = link.href));
beginPage();
customElements.define("atoll-search", Search);
customElements.define("atoll-console", Console);
