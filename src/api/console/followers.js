// A leader and its followers, in words.

const LEVELS = { memory: 0, disk: 0 };

/** How many followers a write waits for. */
const needed = ({ acknowledge, replication }) =>
  replication.needed ?? LEVELS[acknowledge] ?? Number(acknowledge.match(/\d+/)?.[0] ?? Math.max(1, replication.followers.length));

/** How it is with a listed follower, as its leader sees it. */
export function followerState({ counts, confirmed, silent_ms }, awayMs) {
  if (silent_ms === null || silent_ms > awayMs) return { level: "warn", text: "silent" };
  if (!counts) return { level: "busy", text: "joining" };
  return confirmed === null ? { level: "warn", text: "has not confirmed" } : { level: "good", text: "counts" };
}

/** The verdict on a leader or follower; none where the database's state says it all. */
export function replicationVerdict(database, awayMs) {
  const { state, replication } = database;
  if (replication.needs_decision) {
    return { level: "bad", title: "Another node has a conflicting history", text: "Both histories are kept until an operator chooses one.",
      todo: "Decide which side is right: syncline resolve URL --database DB --keep node (or --keep peer)" };
  }
  if (database.queue?.problem && ["ok", "stale"].includes(state)) {
    const text = replication.role === "leader" ? "Writes continue, and are published later." : "Reads are answered from the local copy.";
    return { level: "warn", title: "Nothing passes through the queue", text, todo: database.queue.problem };
  }
  if (database.writers && state === "ok") {
    const own = ofLeader(database, awayMs);
    return own.level === "good" || !replication.followers.length ? ofWriters(database.writers) : own;
  }
  if (database.mirror && state === "ok") {
    const own = ofLeader(database, awayMs);
    return own.level === "good" ? ofMirror(database.mirror) : own;
  }
  // Its destinations are judged as readers are.
  if (database.queue && replication.role === "leader" && needed(database) === 0 && !replication.followers.length) return null;
  if (replication.role === "leader") return state === "ok" ? ofLeader(database, awayMs) : null;
  if (state === "stale" || (state === "ok" && !replication.source)) {
    return { level: "warn", title: "This follower reaches no leader", text: "Reads are answered from the local copy; writes are refused.",
      todo: replication.needed !== null ? "syncline cluster status URL" : "Start the leader, or promote a follower: syncline promote URL --database DB" };
  }
  const text = `This node follows ${replication.source} (${replication.ship}). The leader is ${replication.leader ?? "unknown"}.`;
  return state === "ok" ? { level: "good", title: "In step", text } : null;
}

function ofMirror({ source, inexact }) {
  const text = `This node mirrors ${source}. The application does not wait for it, and clients cannot write.`;
  return inexact.length ? { level: "warn", title: "Mirroring, but not everything exactly", text, todo: "See below what the copies lack." }
    : { level: "good", title: "Mirroring", text };
}

function ofWriters({ problem, others, equal, conflicts }) {
  if (problem) return { level: "bad", title: "This writer needs attention", text: problem };
  const expired = others.filter(({ state }) => state === "expired").map(({ writer }) => `${writer}: expired`);
  if (expired.length) {
    return { level: "warn", title: expired.join(", "), text: "An expired writer was silent for a long time, and may have writes that the others lack.",
      todo: "Reconnect it to the queue. Remove one that is gone for good: syncline cluster remove URL NAME" };
  }
  const odd = others.filter(({ state }) => ["silent", "differs"].includes(state)).map(({ writer, state }) => `${writer}: ${state}`);
  if (odd.length) return { level: "warn", title: odd.join(", "), text: "Writes continue. Writers catch up by themselves." };
  const title = equal ? "All writers are equal" : "Merging";
  return conflicts ? { level: "warn", title, text: "Some columns have several versions.", todo: "Decide the conflicts, below." }
    : { level: "good", title, text: "Each writer takes writes, and merges the others' in the stream's order." };
}

function ofLeader(database, awayMs) {
  const { acknowledge, replication: { degraded, followers } } = database;
  const named = (level) => followers.filter((one) => followerState(one, awayMs).level === level).map((one) => one.node);
  const [counting, missing] = [named("good"), named("warn")];
  const todo = "Start the followers. Remove one that is gone for good: syncline cluster remove URL NAME";
  if (degraded) {
    return { level: "bad", title: "Degraded", text: `Writes are acknowledged at disk, not ${acknowledge}, until followers catch up.`, todo };
  }
  if (counting.length < needed(database)) {
    return { level: "bad", title: "Too few followers", text: `Writes cannot be acknowledged at ${acknowledge}.`, todo };
  }
  if (missing.length) {
    return { level: "warn", title: `No confirmation from ${missing.join(", ")}`, todo,
      text: database.replication.needed !== null ? "Writes continue." : "Writes continue. If this leader fails while a listed follower is down, a promotion needs --accept-loss." };
  }
  return { level: "good", title: "In step", text: `This node leads and acknowledges at ${acknowledge}. Followers that count: ${counting.join(", ") || "none"}.` };
}
