// Starts the page, and shows the view that the URL names.

import { complete, here, linkTo } from './address.js';
import { pause } from './api.js';
import * as cluster from './cluster.js';
import * as consumers from './consumers.js';
import { showEvent } from './detail.js';
import { $, put, set } from './dom.js';
import * as events from './events.js';
import { watchFrames } from './frames.js';
import * as health from './health.js';
import * as meters from './meters.js';
import { allowedViews, askForToken, loadSession, may } from './session.js';

// A view has show(state), which is called whenever the URL changes, and hide(), which ends its
// requests.
const views = { cluster, events, meters, consumers };

function route() {
  const allowed = allowedViews();
  const state = allowed.includes(here().view) ? here() : complete({ view: allowed[0] });
  set(document.body, 'data-view', state.view);
  for (const [name, view] of Object.entries(views)) {
    const isShown = name === state.view;
    const tab = $(`to-${name}`);
    tab.hidden = !allowed.includes(name);
    set(tab, 'aria-current', isShown && 'page');
    $(`${name}-view`).hidden = !isShown;
    if (isShown) {
      view.show(state);
      tab.href = linkTo({ ...here(), event: '' }); // Its tab leads back to the view as it was left.
    } else {
      view.hide();
    }
  }
  showEvent(may('read') && state.event);
}

async function start() {
  try {
    await loadSession();
  } catch (error) {
    put($('verdict'), error.message);
    return pause(1000).then(start);
  }
  $('health').hidden = !allowedViews().includes('cluster');
  if (!allowedViews().length) return askForToken();
  addEventListener('hashchange', route);
  route();
  if ($('health').hidden) return;
  watchFrames({
    history: cluster.remember,
    frame(frame) {
      health.showFrame(frame);
      cluster.showFrame(frame);
    },
    lost() {
      health.showLost();
      cluster.showLost();
    },
  });
}

start();
