// <atoll-upload>: files and folders, chosen or dropped. pages/objects/transfers.py is the other side.
//
// An upload waits while the network is down. If the page is closed, the browser remembers the
// upload, and selecting the same files resumes it.

const { request } = await import(`./dashboard.js${new URL(import.meta.url).search}`);

const MIB = 2 ** 20;
const BATCH_BYTES = 8 * MIB;
const BATCH_FILES = 100;
const PART_BYTES = 16 * MIB;
const PARTS_MAX = 10000;
const AT_ONCE = 4;
const PAUSE_MS_MAX = 5000;
const TRIES_MAX = 120;

/** Tables of CRC-32 for eight bytes at a time. Browsers offer their own hashes only over TLS. */
const TABLE = new Int32Array(8 * 256);
for (let at = 0; at < TABLE.length; at++) {
  let value = at < 256 ? at : TABLE[at - 256];
  for (let bit = 0; bit < 8; bit++) value = (value >>> 1) ^ (value & 1 ? 0xedb88320 : 0);
  TABLE[at] = value;
}

function crc32(buffer) {
  const view = new DataView(buffer);
  const size = buffer.byteLength;
  const t = TABLE;
  let crc = -1;
  let at = 0;
  for (; at + 8 <= size; at += 8) {
    const a = crc ^ view.getInt32(at, true);
    const b = view.getInt32(at + 4, true);
    crc = t[1792 + (a & 255)] ^ t[1536 + ((a >>> 8) & 255)] ^ t[1280 + ((a >>> 16) & 255)] ^ t[1024 + (a >>> 24)];
    crc ^= t[768 + (b & 255)] ^ t[512 + ((b >>> 8) & 255)] ^ t[256 + ((b >>> 16) & 255)] ^ t[b >>> 24];
  }
  for (; at < size; at++) crc = (crc >>> 8) ^ t[(crc ^ view.getUint8(at)) & 255];
  return ~crc;
}

/** Return the checksum of some bytes as S3 writes it. */
function checksumOf(buffer) {
  const crc = crc32(buffer);
  return btoa(String.fromCharCode(...[24, 16, 8, 0].map((shift) => (crc >>> shift) & 255)));
}

/** Run an action for each item with limited concurrency; no more are started after a failure. */
async function sideBySide(things, work) {
  const left = things.toReversed();
  const failures = [];
  const worker = async () => {
    while (left.length && !failures.length) await work(left.pop()).catch((error) => failures.push(error));
  };
  await Promise.all(Array.from({ length: AT_ONCE }, worker));
  if (failures.length) throw failures[0];
}

function batchesOf(files, bytesMax) {
  const batches = [];
  let bytes = Infinity;
  for (const one of files) {
    bytes += one.size;
    if (bytes >= bytesMax || batches.at(-1).length === BATCH_FILES) {
      batches.push([]);
      bytes = one.size;
    }
    batches.at(-1).push(one);
  }
  return batches;
}

/** An upload of several files. Its state is in localStorage under `key` until it finishes. */
class Job {
  stopping = new AbortController();
  failures = [];
  bytes = 0;
  files = 0;

  constructor(to, key, tell) {
    Object.assign(this, { to, key, tell, before: JSON.parse(localStorage.getItem(key)) });
    this.note("", undefined);
  }

  note(name, upload) {
    const known = JSON.parse(localStorage.getItem(this.key));
    localStorage.setItem(this.key, JSON.stringify({ ...known, [name]: upload }));
  }

  advance(bytes, files = 0) {
    this.bytes += bytes;
    this.files += files;
    this.tell();
  }

  /** Retry a request until the cloud responds, and return its JSON. */
  async post(path, body, query = {}) {
    const { signal } = this.stopping;
    const options = { method: "POST", signal, headers: { accept: "application/json" } };
    options.body = body instanceof Blob ? body : JSON.stringify(body);
    for (let tries = 0; ; tries += navigator.onLine) {
      let status = 503;
      let text = "The cloud does not respond.";
      try {
        const response = await request(`${this.to}${path}?${new URLSearchParams(query)}`, options);
        [text, status] = [await response.text(), response.status];
      } catch {
        signal.throwIfAborted();
        if (body instanceof Blob) await body.slice(0, 1).arrayBuffer(); // throws if the file has changed
      }
      if (status === 200) return JSON.parse(text);
      if (text.startsWith("<")) text = `A proxy answered with status ${status}.`;
      if (![408, 502, 503, 504].includes(status) || tries === TRIES_MAX) throw new Error(text);
      this.tell(`${text} Trying again.`);
      await new Promise((resolve) => setTimeout(resolve, Math.min(PAUSE_MS_MAX, 500 * 2 ** tries)));
    }
  }

  /** Wait for one file's upload. If it fails, record the error and continue with the others. */
  async attempt(one, work) {
    try {
      return await work;
    } catch (error) {
      this.stopping.signal.throwIfAborted();
      this.failures.push(`${one.name}: ${error.message}`);
    }
  }

  async objects(files) {
    const stored = new Set();
    for (const some of this.before ? batchesOf(files, Infinity) : []) {
      for (const name of await this.post("stored", some)) stored.add(name);
    }
    files.filter((one) => stored.has(one.name)).forEach((one) => this.advance(one.size, 1));
    const left = files.filter((one) => !stored.has(one.name));
    await sideBySide(batchesOf(left.filter((one) => one.size <= BATCH_BYTES), BATCH_BYTES), (some) => this.batch(some));
    for (const one of left) if (one.size > BATCH_BYTES) await this.attempt(one, this.large(one));
  }

  async batch(files) {
    const contents = await Promise.all(files.map((one) => this.attempt(one, one.file.arrayBuffer())));
    const read = files.flatMap((one, at) => (contents[at] ? { ...one, checksums: [checksumOf(contents[at])] } : []));
    const refused = await this.post("batch", new Blob([JSON.stringify(read), "\n", ...contents.filter(Boolean)]));
    this.failures.push(...refused.map((one) => one.join(": ")));
    this.advance(sizeOf(files), read.length - refused.length);
  }

  /** Start or resume a file's multipart upload. */
  async begin(one) {
    const begun = await this.post("begin", { ...one, upload: this.before?.[identityOf(one)] });
    this.note(identityOf(one), begun?.upload);
    return begun;
  }

  async complete(one, facts) {
    await this.post("complete", { ...one, ...facts });
    this.note(identityOf(one), undefined);
    this.advance(0, 1);
  }

  async large(one) {
    const { file, ...facts } = one;
    const { upload, parts } = (await this.begin(one)) ?? {};
    if (!upload) {
      await this.post("whole", file, facts);
      return this.advance(one.size, 1);
    }
    const [checksums, etags] = [[], []];
    await sideBySide(partsOf(file, Math.max(PART_BYTES, Math.ceil(one.size / PARTS_MAX))), async ([number, part]) => {
      const checksum = (checksums[number - 1] = checksumOf(await part.arrayBuffer()));
      const query = { name: one.name, upload, number, checksum, size: part.size };
      if (parts[number] !== checksum) etags[number - 1] = await this.post("part", part, query);
      this.advance(part.size);
    });
    await this.complete(one, { upload, checksums, etags: etags.filter(Boolean) });
  }

  async images(files) {
    for (const one of files) await this.attempt(one, this.image(one));
  }

  async image(one) {
    const { upload, missing, part_size } = await this.begin(one);
    await sideBySide(partsOf(one.file, part_size), async ([number, part]) => {
      if (missing.includes(number)) await this.post("part", part, { upload, number });
      this.advance(part.size);
    });
    await this.complete(one, { upload });
  }
}

const sizeOf = (files) => files.reduce((sum, one) => sum + one.size, 0);
const identityOf = (one) => `${one.size} ${one.mtime} ${one.name}`;
const partsOf = (file, size) =>
  Array.from({ length: Math.ceil(file.size / size) }, (_, at) => [at + 1, file.slice(at * size, (at + 1) * size)]);

/** Return the path and File of every file in a dropped entry. */
async function filesOf(entry) {
  if (entry.isFile) return [[entry.fullPath.slice(1), await new Promise((...ends) => entry.file(...ends))]];
  const reader = entry.createReader();
  const found = [];
  for (;;) {
    const some = await new Promise((...ends) => reader.readEntries(...ends)); // at most 100 at a time
    if (!some.length) return (await Promise.all(found.map(filesOf))).flat();
    found.push(...some);
  }
}

class Upload extends HTMLElement {
  ending = new AbortController();

  connectedCallback() {
    const { signal } = this.ending;
    this.to = new URL(this.dataset.to, location).href;
    this.key = `upload ${this.dataset.project} ${this.to}${this.dataset.folder ?? ""}`;
    const input = this.querySelector("[type=file]");
    this.querySelectorAll("form > [hidden]").forEach((one) => (one.hidden = false));
    input.hidden = true;
    input.addEventListener("change", () => this.send([...input.files].map((one) => [one.webkitRelativePath || one.name, one])));
    for (const button of this.querySelectorAll(".main, [data-folders]")) {
      button.addEventListener("click", (event) => {
        event.preventDefault();
        input.webkitdirectory = "folders" in button.dataset;
        input.click();
      });
    }
    const drop = (event) => {
      const entries = [...event.dataTransfer.items].map((item) => item.webkitGetAsEntry()).filter(Boolean);
      if (!entries.length) return;
      event.preventDefault();
      Promise.all(entries.map(filesOf)).then((found) => this.send(found.flat()), (error) => this.say(error.message));
    };
    document.addEventListener("drop", drop, { signal });
    document.addEventListener("dragover", (event) => event.preventDefault(), { signal });
    addEventListener("beforeunload", (event) => this.job && event.preventDefault(), { signal });
    if (localStorage.getItem(this.key)) this.say("An upload did not finish. Choose the same files again to resume it.");
  }

  disconnectedCallback() {
    this.ending.abort();
    this.job?.stopping.abort();
  }

  say(text) {
    this.append(Object.assign(document.createElement("p"), { className: "dim", role: "status", textContent: text }));
  }

  async send(found) {
    if (this.job) return this.say("These files were not added. Drop them again when this upload is done.");
    if (!found.length) return this.say("The selection contains no files.");
    const folder = decodeURIComponent(this.dataset.folder ?? "");
    const files = found.map(([path, file]) => {
      return { file, name: folder + path, size: file.size, type: file.type, mtime: String(file.lastModified / 1000) };
    });
    const job = (this.job = new Job(this.to, this.key, this.showProgress(files)));
    try {
      await job[this.dataset.kind](files);
    } catch (error) {
      if (!job.stopping.signal.aborted) job.failures.unshift(error.message);
    }
    this.job = undefined;
    const isWhole = job.files === files.length;
    if (isWhole && localStorage.getItem(this.key) === "{}") localStorage.removeItem(this.key);
    const failure = job.failures.length && `${job.files} of ${files.length} uploaded. ${job.failures.slice(0, 5).join(" ")}`;
    this.dispatchEvent(new CustomEvent("uploaded", { bubbles: true, detail: { done: isWhole && this.dataset.done, failure } }));
  }

  /** Replace the form with a progress card, and return the function that updates it. */
  showProgress(files) {
    this.innerHTML = `<section class="card" aria-label="Upload"><div class="row"><h2></h2><button class="btn push" type="button">Stop</button></div><progress value="0" aria-label="Upload"></progress><p class="dim">Starting</p></section>`;
    const [title, button, bar, told] = ["h2", "button", "progress", "p"].map((name) => this.querySelector(name));
    title.textContent = `Uploading ${files.length === 1 ? files[0].file.name : `${files.length} files`}`;
    bar.max = sizeOf(files) + files.length;
    button.addEventListener("click", () => this.job?.stopping.abort());
    button.focus();
    return (trouble) => {
      bar.value = this.job.bytes + this.job.files;
      told.textContent = trouble ?? `${Math.floor(100 * bar.position)}%, ${this.job.files} of ${files.length} done`;
    };
  }
}

customElements.define("atoll-upload", Upload);
