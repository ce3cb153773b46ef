// Keeps each panel live, or marks it as old. All data reaches the page through a `Feed`.

// A request is abandoned after this time, and sent again.
const DEADLINE_MS = 10_000;
// Data is old once its refresh is overdue by this time.
const GRACE_MS = 3_000;

class HttpError extends Error {
  constructor(status, text) {
    super(text);
    this.status = status;
  }
}

const fetchJson = async (route, parameters, signal) => {
  // Browsers refuse to fetch a relative URL if the page's own URL has a password.
  const url = new URL(`${route}?${new URLSearchParams(parameters)}`, location.origin + location.pathname);
  const signals = [AbortSignal.timeout(DEADLINE_MS), signal].filter(Boolean);
  let response, text;
  try {
    response = await fetch(url, { cache: "no-store", signal: AbortSignal.any(signals) });
    text = await response.text();
  } catch (error) {
    throw new Error(error.name === "TimeoutError" ? "the server is not responding" : "the server cannot be reached");
  }
  if (response.ok) return JSON.parse(text);
  // A proxy or a log-in answers in its own format.
  const isOurs = response.headers.get("content-type") === "application/json";
  throw new HttpError(response.status, isOurs && JSON.parse(text).error || `the response has the status ${response.status}`);
};

class Feed {
  static all = [];

  #request = null;
  #timer = null;
  // When the data arrived, by the monotonic clock and by the wall clock. The first may stand still while the computer sleeps.
  #arrived = null;
  #started = performance.now();
  #error = null;

  // `load` returns the data, which `draw` puts into the elements with the ids `panels`. If the feed `parent` is old, this one is too.
  constructor({ panels, interval, load, draw, parent }) {
    Object.assign(this, { interval, load, draw, parent });
    this.panels = panels.map((id) => {
      const note = el("p", { class: "age" });
      const heading = $(id).querySelector(":scope > h2");
      if (heading) heading.after(note);
      else $(id).prepend(note);
      return { element: $(id), note };
    });
    Feed.all.push(this);
  }

  // Loads the data now, and then at each interval. Abandons a request in flight, because it may be for a different node or page.
  async refresh() {
    this.stop();
    const request = this.#request = new AbortController();
    if (!document.hidden) {
      try {
        const data = await this.load(request.signal);
        if (request.signal.aborted) return;
        this.draw(data);
        this.#arrived = { monotonic: performance.now(), wall: Date.now() };
        this.#error = null;
      } catch (error) {
        if (request.signal.aborted) return;
        this.#error = error;
      }
      Feed.markAll();
    }
    if (!request.signal.aborted) this.#timer = setTimeout(() => this.refresh(), this.interval);
  }

  // Like `refresh`, after the caller has emptied the panels.
  restart() {
    this.#arrived = this.#error = null;
    this.#started = performance.now();
    return this.refresh();
  }

  stop() {
    this.#request?.abort();
    this.#request = null;
    clearTimeout(this.#timer);
  }

  get isRunning() {
    return this.#request !== null;
  }

  // Returns why the data is old, or null if it is current.
  get trouble() {
    if (!this.isRunning) return null;
    if (this.#error) return this.#error.message;
    if (this.#age > this.interval + GRACE_MS) return "the server is not responding";
    return this.parent?.trouble ?? null;
  }

  get #age() {
    if (!this.#arrived) return performance.now() - this.#started;
    return Math.max(performance.now() - this.#arrived.monotonic, Date.now() - this.#arrived.wall);
  }

  static markAll() {
    for (const feed of Feed.all) feed.#mark();
  }

  #mark() {
    const trouble = this.trouble;
    const date = this.#arrived ? `As of ${formatTime(this.#arrived.wall)}, ${formatDuration(this.#age)} ago: ` : "Not loaded: ";
    for (const { element, note } of this.panels) {
      element.classList.toggle("old", trouble !== null);
      patch(note, trouble === null ? [] : nodesOf([date, message(trouble), ". The page keeps trying."]));
    }
    this.onMark?.(trouble);
  }
}

setInterval(Feed.markAll, 250);
document.addEventListener("visibilitychange", () => {
  for (const feed of Feed.all) if (feed.isRunning) feed.refresh();
});
