// A leader's continuous backup.

import { by, say, sayOrHide, show } from "./dom.js";
import { count, number, span } from "./words.js";

function state({ version, behind, age_ms }) {
  if (version === null) return `no known restore point for ${span(age_ms)}`;
  const lacks = behind ? `the newest restore point is ${span(age_ms)} old, ${count(behind, "commit", "commits")} behind` : "no commit is waiting";
  return `stored up to version ${number(version)}; ${lacks}`;
}

export function showBackup({ backup }) {
  show(by("backup-card"), Boolean(backup));
  if (!backup) return;
  say(by("backup-state"), `${backup.to}: ${state(backup)}.`);
  sayOrHide(by("backup-problem"), backup.problem ? `It fails: ${backup.problem}` : "");
}
