// A database's backup: its state at the leader, and at every node what it can restore and when it was last checked.
//
// A listing costs requests to the store, so the view lists the backup only when it opens, and when you ask again.

import { CHANGED, describe, onClick, perform, tell } from "./actions.js";
import { ask, of, post } from "./api.js";
import { by, say, show, showNotes } from "./dom.js";
import { ago, bytes, count, number, sentence, span, versionOf } from "./format.js";
import { showRestore } from "./restore.js";

/** Has `points` or `error` once the node has answered. The store may be slow, so the loop does not wait for it. */
let listing = {};

async function list(database) {
  const own = (listing = listing.database === database ? { ...listing } : { database });
  try {
    Object.assign(own, { points: await ask(of(database, "restore-points"), { patient: true }), error: null });
  } catch (error) {
    own.error = error;
  }
  dispatchEvent(new Event(CHANGED));
}

function stateOf({ version, behind, age_ms, problem }) {
  if (version === null) return `has no known restore point yet, after ${span(age_ms)}`;
  const stored = `was sent everything up to version ${number(version)}`;
  if (behind) return `${stored}, and lacks ${count(behind, "commit")} of the last ${span(Math.max(age_ms, 1))}`;
  // A mirror that is behind its source has no commits yet for what it lacks.
  if (age_ms >= 1000) return `${stored}, which is ${span(age_ms)} old`;
  return problem ? stored : `${stored}, and no commit is waiting`;
}

function leaderNotes(backup) {
  return [
    `\`${backup.to}\` ${stateOf(backup)}.`,
    backup.problem && { text: `The backup fails: ${sentence(backup.problem)}`, level: "bad" },
    backup.advice && sentence(backup.advice),
  ];
}

function stateNotes({ database, may }, { points, error }) {
  const { backup, role, position } = database;
  const notes = backup ? [backup, ...(backup.others ?? [])].flatMap(leaderNotes) : [];
  if (!may("admin")) {
    const unknown = role === "writer" ? "This node knows of no backup." : "The leader's console shows the state of the backup.";
    return [...(backup ? notes : [unknown]), "To see restore points, you need a token with the scope `admin`."];
  }
  if (error) return [...notes, { text: describe(error), level: "bad" }];
  if (!points) return [...notes, "Listing the backup…"];
  if (!points.location) {
    const none = role === "writer" ? "This database has no continuous backup. Set `backup.to` in the configuration of every node."
      : "This node has no backup settings. If it may become the leader, copy the leader's here, or the backup stops then.";
    return backup ? [...notes, "Another process writes that backup. `syncline backup list` shows its restore points."] : [{ text: none, level: "warn" }];
  }
  const stored = points.ranges.at(-1)?.last_version;
  const newest = stored === undefined ? "" : ` When it was listed, it ended at version ${number(stored)}. This copy is at version ${number(versionOf(position))}.`;
  return [...(backup ? notes : [`The leader writes the backup to \`${points.location}\`.${newest}`]), ...points.problems.map((text) => ({ text: sentence(text), level: "bad" }))];
}

function checkNotes({ listed_at, bytes: size, problems, last_check: check }, now) {
  const listed = `Listed ${ago(listed_at, now)}: ${problems.length ? count(problems.length, "problem") : `${bytes(size)}, and no object is missing`}.`;
  if (!check) return [listed, "No restore was tested at this node. A test reads the whole backup, and needs room for one copy in the data directory."];
  const tested = `A restore was tested ${ago(check.at, now)}`;
  if (check.problems.length) return [listed, { text: `${tested}, and failed.`, level: "bad" }, ...check.problems.map((text) => ({ text: sentence(text), level: "bad" }))];
  return [listed, { text: `${tested}: ${count(check.snapshots, "snapshot")} and ${count(check.commits, "commit")} match their digests, up to version ${number(check.version)}.`, level: "good" }];
}

function draw(seen) {
  const { name, now } = seen;
  if (listing.database !== name) {
    listing = { database: name };
    tell("backup-result");
    if (seen.may("admin")) list(name);
  }
  const { points } = listing;
  say(by("backup-title"), `Backup of ${name}`);
  showNotes("backup-notes", stateNotes(seen, listing));
  show(by("restore-card"), points?.ranges?.length);
  if (points?.ranges?.length) showRestore(seen.database, points, Boolean(seen.database.mirror) && !seen.status.databases.some(({ application }) => application));
  show(by("backup-check-card"), points?.location || listing.error);
  showNotes("backup-checks", points?.location ? checkNotes(points, now) : []);
}

onClick(by("backup-list"), "backup-result", () => list(listing.database));
onClick(by("backup-verify"), "backup-result", () => perform("backup-result", "Restoring the backup to a temporary copy…", async () => {
  const { database } = listing;
  await post(of(database, "restore-points/verify")).finally(() => listing.database === database && list(database));
  return [];
}));

export const backups = { element: "view-backups", title: "Backups", needsCopy: true, draw, enter: () => (listing = {}) };
