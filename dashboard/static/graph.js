// <atoll-graph>: a server's load, measured while its page is open.

const { request } = await import(`./dashboard.js${new URL(import.meta.url).search}`);

const INTERVAL_MS = 2000;
const KEPT_S = 600;

const rate = (key, now, before) => Math.max(0, now[key] - before[key]) / (now.at_s - before.at_s);

/** What each figure shows: its value between two samples, its maximum, and its label. */
const SERIES = {
  cpu: {
    value: (now, before) => Math.min(now.cpus, rate("cpu_s", now, before)),
    top: (now) => now.cpus,
    tell: (value, now) => `${value.toFixed(2)} of ${now.cpus} busy`,
  },
  memory: {
    value: (now) => now.used_mib,
    top: (now) => now.memory_mib,
    tell: (value, now) => (value === null ? "Not known" : `${value} of ${now.memory_mib} MB`),
  },
  disk: {
    value: (now, before) => rate("disk_bytes", now, before) / 1e6,
    top: () => 1,
    tell: (value) => `${value.toFixed(1)} MB/s`,
  },
};

class Graph extends HTMLElement {
  async connectedCallback() {
    const from = new URL(this.dataset.from, location).href;
    let samples = JSON.parse(sessionStorage.getItem(from)) ?? [];
    while (this.isConnected) {
      const now = document.hidden ? null : await this.measure(from);
      if (now) {
        samples = [...samples.filter((one) => one.at_s > now.at_s - KEPT_S && one.at_s < now.at_s), now];
        sessionStorage.setItem(from, JSON.stringify(samples));
        if (samples.length > 1) this.querySelectorAll("figure").forEach((one) => draw(one, samples));
      }
      await new Promise((resolve) => setTimeout(resolve, INTERVAL_MS / (now && samples.length === 1 ? 4 : 1)));
    }
  }

  /** Return the counters, or show why there are none. */
  async measure(from) {
    let reason = "The cloud does not respond";
    try {
      const response = await request(from, { headers: { accept: "application/json" } });
      if (response.ok) return await response.json();
      reason = await response.text();
    } catch {} // the next try comes in a moment
    this.querySelectorAll("figcaption span").forEach((one) => (one.textContent = reason));
  }
}

function draw(figure, [first, ...rest]) {
  const { value, top, tell } = SERIES[figure.dataset.of];
  const values = rest.map((one, at) => value(one, rest[at - 1] ?? first));
  const last = rest.at(-1);
  const span = last.at_s - first.at_s;
  const most = Math.max(top(last), ...values) || 1;
  const point = (one, amount) => `${(100 * (one.at_s - first.at_s)) / span},${100 - (100 * amount) / most}`;
  const line = [point(first, values[0]), ...rest.map((one, at) => point(one, values[at]))].join(" ");
  figure.querySelector("polyline").setAttribute("points", line);
  figure.querySelector("polygon").setAttribute("points", `0,100 ${line} 100,100`);
  figure.querySelector("figcaption span").textContent = tell(values.at(-1), last);
  figure.querySelector(".axis span").textContent = span < 120 ? `${Math.ceil(span)} s ago` : `${Math.round(span / 60)} min ago`;
}

customElements.define("atoll-graph", Graph);
