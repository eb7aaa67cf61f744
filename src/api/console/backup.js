// A leader's continuous backups.

import { by, el, list, say, show } from "./dom.js";
import { count, number, span } from "./words.js";

function state({ version, behind, age_ms, problem }) {
  if (version === null) return `no known restore point for ${span(age_ms)}`;
  const stored = `stored up to version ${number(version)}`;
  const age = `the newest restore point is ${span(age_ms)} old`;
  if (behind) return `${stored}; ${age}, ${count(behind, "commit", "commits")} behind`;
  // A mirror that is behind its source has no commits yet for what it lacks.
  if (age_ms >= 1000) return `${stored}; ${age}`;
  return problem ? stored : `${stored}; no commit is waiting`;
}

function lines(backup) {
  return [`${backup.to}: ${state(backup)}.`, backup.problem && `It fails: ${backup.problem}`, backup.advice].filter(Boolean);
}

export function showBackup({ backup }) {
  show(by("backup-card"), Boolean(backup));
  if (!backup) return;
  const all = [backup, ...(backup.others ?? [])].sort((a, b) => a.to.localeCompare(b.to));
  list(by("backup-state"), [...all.flatMap(lines).entries()], ([index]) => index, () => el("p", "hint"), (line, [, text]) => say(line, text));
}
