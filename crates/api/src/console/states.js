// The states and findings of a node, in an operator's words. docs/reference/health.md defines them.

/** For each state: how serious it is, its name, a title, what it means, and the next step. */
const STATES = {
  ok: ["good", "working"],
  loading: ["busy", "loading", "Loading the first copy", "This node copies everything once, and then serves reads.",
    "wait. If nothing arrives, check the address in `follow`, and that the leader runs."],
  healing: ["busy", "catching up", "Catching up", "This copy is catching up or being repaired, and serves its last state meanwhile.",
    "wait. The node does this by itself."],
  stale: ["warn", "cut off", "This copy is cut off", "Reads are answered from the local copy, and writes are refused.",
    "check that the leader or the backing database runs, and that this node can reach it. The node resumes by itself."],
  restored: ["bad", "needs a decision", "The backing database was restored", "It lacks commits that this node knows of. Writes have stopped, and reads continue.",
    "choose the side to keep: `syncline resolve URL --database DB --keep node`, or `--keep backing`."],
  fenced: ["bad", "replaced", "Another writer has taken over", "This node no longer writes. Writes that it had acknowledged from memory are held.",
    "stop this process, or start it as a reader. Then review the held writes."],
  "disk-full": ["bad", "disk full", "The disk is full", "A writer refuses writes, and a reader falls behind. No acknowledged write was lost.",
    "free some space. The node resumes by itself."],
  "source-damaged": ["bad", "damaged", "Stored rows do not match their digest", "A reader keeps what it has. A writer refuses writes unless it has an intact copy.",
    "at the writer, check every row, and follow the hint."],
  failed: ["bad", "failed", "The storage has failed", "The node acknowledges nothing more, and is about to stop.",
    "check the disk, and start the node again."],
};

/** At a mirror, these states are about the application's file. */
const MIRROR_STATES = {
  loading: ["busy", "loading", "Waiting for the first copy", "This mirror reads the application's whole file once, and then serves reads.",
    "wait. If the file is missing, start the application, or check `mirror.source`."],
  stale: ["warn", "behind the file", "The mirror is behind the application's file", "Reads are answered from the last state that was mirrored.",
    "wait while the mirror reads the file, or remove the cause. The mirror resumes by itself."],
  restored: ["bad", "needs a decision", "The application's file has lost many rows", "The file may have been replaced. The copies keep the earlier state.",
    "if the file is right, run `syncline resolve URL --database DB --keep source`. If not, `syncline export` gives the earlier state back."],
  "source-damaged": ["bad", "damaged", "The application's file cannot be mirrored", "The copies keep the last state that was mirrored.",
    "check the file with `PRAGMA integrity_check`. If the file is lost, `syncline export` gives that state back."],
};

/** The titles of findings that are not states. */
export const TITLES = {
  "no-quorum": "Too few followers", "no-leader": "There is no leader", "leader-read-only": "The leader cannot write",
  "follower-away": "A follower is missing", "node-away": "A node is missing",
  "will-degrade": "Writes will be on one disk only", degraded: "Writes are on one disk only",
  "writes-failing": "Every write fails", orphans: "Rows have no parent", held: "Writes are held",
  disputed: "A node has a conflicting history", "history-refused": "A node has a conflicting history",
  prepared: "Writes wait for a transaction", queue: "The queue has a problem", writers: "The writers have a problem",
  backup: "The backup has a problem", "rule-unmatched": "A merge rule has no column",
  "rules-differ": "The writers' merge rules differ", "writer-expired": "A writer has expired",
  "source-written": "An application still writes at a former mirror", "no-tables": "The application's file has no table",
  "command-failed": "The application's command has failed", inexact: "A failover would change the application's file",
  displaced: "The backup has commits of a replaced run",
  "rows-vanished": "The application's file has lost most rows", "wal-grows": "The application's WAL grows",
  "source-differs": "The application's file differs from its copy", "disk-stalled": "The disk has stalled",
  "disk-tight": "The disk is nearly full", "disk-low": "The disk is full",
  "certificate-expired": "The certificate has expired",
};

export const GRADES = { ok: "good", degraded: "warn", "read-only": "bad", unavailable: "bad" };

/** Returns nothing for a code that is not a state. */
export function stateOf(code, isMirror = false) {
  const known = (isMirror && MIRROR_STATES[code]) || STATES[code];
  if (!known) return undefined;
  const [level, name, title, text, next] = known;
  return { level, name, title, text, next };
}
