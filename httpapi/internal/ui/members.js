// What the page calls the members of a cluster, and which of them it shows. oncelog status does the same.

// More absent members than this would hide those that run.
const shownAbsent = 3;

export const isOptional = (node) => node.role === 'nonvoter' && node.status !== 'left' && Boolean(node.stand_by || node.non_voting);

// isAbsent reports whether a node is a stand-by or a non-voting member that doesn't respond.
export const isAbsent = (node, frame) => isOptional(node) && node.seen_at < frame.at;

export const presentNodes = (frame) => frame.cluster.nodes.filter((node) => !isAbsent(node, frame));

// shownNodes returns the nodes that get a lane, the voters first.
export function shownNodes(frame) {
  const { nodes } = frame.cluster, present = presentNodes(frame);
  const shown = nodes.length - present.length > shownAbsent ? present : nodes;
  return shown.toSorted((a, b) => isOptional(a) - isOptional(b));
}

export function roleOf(node) {
  if (node.role !== 'nonvoter') return node.role;
  if (node.status === 'left') return 'has left';
  if (node.non_voting) return 'non-voting';
  return node.stand_by ? 'stand-by' : 'joining';
}
