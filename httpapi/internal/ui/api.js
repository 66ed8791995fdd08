// Talks to the node that the page came from. All paths are relative, because a proxy may serve the
// node under a prefix.

// Problem is an error response. Its message is the node's explanation.
export class Problem extends Error {
  constructor(status, detail, outcome) {
    super(detail);
    Object.assign(this, { status, outcome });
  }
}

// whatIsLeft keeps a list or a scan from failing after retention, or from leaving out windows. The page shows a note instead.
// It means the same as partial=true, which a node of version 0.14.0 behind the same proxy would reject.
export const whatIsLeft = { whole: Number.MAX_SAFE_INTEGER };

// toQuery encodes parameters. It repeats the name for each element of an array, and leaves out empty
// values.
export function toQuery(params) {
  const pairs = Object.entries(params).flatMap(([name, values]) => [values].flat().map((value) => [name, value]));
  const query = String(new URLSearchParams(pairs.filter(([, value]) => value !== '' && value != null)));
  return query && `?${query}`;
}

// request returns a successful response, or throws. The options are those of fetch. If the session
// has ended, the window gets the event "unauthenticated".
export async function request(path, params = {}, options = {}) {
  const response = await fetch(path + toQuery(params), options).catch((error) => {
    throw options.signal?.aborted ? error : new Error("The node doesn't respond.");
  });
  if (response.ok) return response;
  if (response.status === 401) dispatchEvent(new Event('unauthenticated'));
  const problem = await response.json().catch(() => ({})); // A proxy's errors aren't JSON.
  // A meter of version 0.14.0 rejects the parameter, and always returns the rows that it asks for.
  if (params.partial && problem.detail?.startsWith('unknown parameter "partial"')) return request(path, { ...params, partial: '' }, options);
  throw new Problem(response.status, problem.detail ?? `The response has the status ${response.status}.`, problem.outcome);
}

export const get = async (path, params, signal) => (await request(path, params, { signal })).json();

export const post = (path, body) => request(path, {}, { method: 'POST', headers: { 'Content-Type': 'application/json' }, body });

// nextOf returns a parameter of the link to a response's next page, or undefined on the last page.
export function nextOf(response, name) {
  const query = response.headers.get('Link')?.match(/\?(.*)>; rel="next"/)?.[1];
  return query && new URLSearchParams(query).get(name);
}

// previews returns a page of events, the newest first unless params has an order, and the value of
// "before" for the next page. The events have only the beginning of their payloads, which can have
// 1 MiB each.
export async function previews(params, signal) {
  const response = await request('events', { order: '-id', ...whatIsLeft, ...params }, { signal, headers: { Accept: 'application/x-ndjson' } });
  const lines = (await response.text()).split('\n').filter((line) => line.trim());
  return { events: lines.map((line) => JSON.parse(line)), before: nextOf(response, 'before') };
}

// activeTopics returns the names of the topics, sorted. A menu can't hold 100,000 of them, so it gets
// those with the newest events.
export async function activeTopics() {
  const topics = await get('topics', { consistency: 'stale' });
  return topics.sort((a, b) => b.last_id - a.last_id).slice(0, 1000).map((t) => t.topic).sort();
}

// pause waits for some milliseconds, and then until the tab is visible: a hidden tab asks for nothing.
// It throws if signal has aborted by then.
export async function pause(ms, signal) {
  await new Promise((resolve) => setTimeout(resolve, ms));
  while (document.hidden) await new Promise((resolve) => document.addEventListener('visibilitychange', resolve, { once: true }));
  signal?.throwIfAborted();
}

// poll calls refresh every few seconds until signal aborts. After each call, report gets the error's
// message, or "".
export async function poll(refresh, report, signal) {
  for (;;) {
    const begin = performance.now();
    await refresh(signal).then(() => report(''), (error) => signal.aborted || report(error.message));
    // A large lag or a million rows keep the node busy, so a slow response earns it a longer rest.
    await pause(Math.min(60_000, Math.max(2000, 50 * (performance.now() - begin))), signal);
  }
}

// Latest runs one task at a time. Starting a task cancels the previous one and its requests.
export class Latest {
  #controller = new AbortController();

  // run calls task with a signal. If the task fails before it's canceled, failed gets the error.
  async run(task, failed) {
    this.cancel();
    const { signal } = this.#controller = new AbortController();
    try {
      await task(signal);
    } catch (error) {
      if (!signal.aborted) failed(error);
    }
  }

  cancel() { this.#controller.abort(); }
}
