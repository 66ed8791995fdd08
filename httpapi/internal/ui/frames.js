// Reads the stream of GET /cluster while the page is visible. A hidden page reads none, because a
// browser opens only six connections to a host.

import { request } from './api.js';

const patience = 2500; // A node sends a frame each second.

// watchFrames calls on.history(past) for each new connection, on.frame(frame) for each frame, and
// on.lost() once when the frames stop.
export function watchFrames(on) {
  let stream = null, opened, heard = Date.now(), lost = false;
  const close = () => {
    stream?.close();
    stream = null;
  };
  const open = () => {
    opened = Date.now();
    stream = new EventSource('cluster');
    stream.addEventListener('history', (e) => on.history(JSON.parse(e.data)));
    stream.addEventListener('frame', (e) => {
      heard = Date.now();
      lost = false;
      on.frame(JSON.parse(e.data));
    });
    stream.addEventListener('error', () => {
      close();
      // A stream doesn't report why it failed. If the session has ended, a request finds out.
      request('cluster').catch(() => {});
    });
  };
  const look = () => {
    if (document.hidden) {
      close();
      heard = Date.now();
      return;
    }
    if (Date.now() - Math.max(heard, opened) > patience) close();
    if (!lost && Date.now() - heard > patience) {
      lost = true;
      on.lost();
    }
    if (!stream) open();
  };
  const timer = setInterval(look, 500);
  document.addEventListener('visibilitychange', look);
  // Logging in reloads the page, so there is nothing left to watch for.
  addEventListener('unauthenticated', () => {
    close();
    clearInterval(timer);
    document.removeEventListener('visibilitychange', look);
  });
  look();
}
