// The list of nodes. Roles and states come from the topology, and all else from what each node says of itself.

import { describe } from "./actions.js";
import { by, say, showNotes, showRows } from "./dom.js";
import { bytes, span } from "./format.js";
import { showReplication } from "./replication.js";
import { bystander, nodesIn } from "./topology.js";

const EXPIRES_SOON = 14 * 86_400_000;
const LOW_DISK = 0.1;
const UNKNOWN = "–";

/** Each node with its entry of `GET /v1/nodes`, if there is one. */
function allNodes({ topology, cluster, status }, entries) {
  const nodes = nodesIn(topology);
  const isListed = (name) => nodes.some((node) => node.name === name);
  nodes.push(...(cluster?.nodes ?? []).filter(({ name }) => !isListed(name)).map((node) => bystander(node, cluster)));
  if (!nodes.some(({ here }) => here)) nodes.push({ name: status.node, role: "no copy", level: "good", state: "up", here: true });
  return nodes.map((node) => {
    const matches = ({ name, address, facts }) => [name, facts?.name].includes(node.name) || address === node.address;
    return { ...node, entry: node.here ? entries[0] : entries.find(matches), member: cluster?.nodes.find(({ name }) => name === node.name) };
  });
}

function roleOf({ name, role, member }, cluster) {
  const drain = member?.drained && (member.placed ? "draining" : "drained");
  return [role, name === cluster?.manager && "manager", member?.learner && "no vote", member?.zone && `zone ${member.zone}`, drain].filter(Boolean).join(", ");
}

function disk({ disk_free, disk_size }) {
  if (disk_free === null) return UNKNOWN;
  return { text: `${bytes(disk_free)} (${Math.floor((100 * disk_free) / disk_size)} %)`, level: disk_free < LOW_DISK * disk_size ? "warn" : "" };
}

function certificate({ certificate_expires }, now) {
  if (!certificate_expires) return "no TLS";
  const left = Date.parse(certificate_expires) - now;
  const date = certificate_expires.slice(0, 10);
  if (left <= 0) return { text: `${date}, expired`, level: "bad" };
  return { text: `${date}, in ${span(left)}`, level: left < EXPIRES_SOON ? "warn" : "" };
}

/** Another node has written the URL, so only a web address becomes a link. */
function consoleOf({ here }, facts, database) {
  if (here) return "this one";
  if (!/^https?:\/\/[^/]+$/.test(facts.console ?? "")) return "none";
  if (facts.console_is_local) return "loopback only";
  return { text: "open", href: `${facts.console}/#/overview${database ? `?${new URLSearchParams({ database })}` : ""}` };
}

function row(node, { cluster, status, name, now }) {
  const facts = node.entry?.facts;
  const address = facts?.address ?? node.entry?.address ?? node.address ?? node.member?.url ?? (node.here ? status.advertise : UNKNOWN);
  const known = [facts?.name ?? node.name, roleOf(node, cluster), { text: node.state, level: node.level }, address];
  if (!facts) return { key: node.name, cells: [...known, node.here ? status.version : UNKNOWN, ...Array(5).fill(UNKNOWN)] };
  const memory = facts.memory === null ? UNKNOWN : bytes(facts.memory);
  const uptime = span(Math.max(1000, Math.floor(facts.uptime_ms / 1000) * 1000));
  return { key: node.name, cells: [...known, facts.release, uptime, disk(facts), memory, certificate(facts, now), consoleOf(node, facts, name)] };
}

function noteOn({ name, here, level, entry }) {
  if (entry?.facts?.console_is_local && !here) {
    const { port } = new URL(entry.facts.console);
    return `The console of ${name} listens on loopback. Reach it with \`ssh -L ${port}:127.0.0.1:${port}\` and that node's host.`;
  }
  if (entry?.facts || level === "dead") return "";
  return `The details of ${name} are unknown: ${entry?.unknown ?? "it has not told this node its address"}.`;
}

function draw(seen) {
  const { peers, peersError } = seen;
  const nodes = allNodes(seen, peers ?? []);
  say(by("nodes-title"), seen.name ? `Nodes, with their roles for ${seen.name}` : "Nodes");
  showRows("nodes", nodes.map((node) => row(node, seen)));
  showNotes("nodes-notes", [
    !seen.mayWatch && "To see the nodes' disks, memory and certificates, you need a token with the scope `*:monitor` or `*:read`.",
    peersError && { text: describe(peersError), level: "bad" },
    ...(peers ? nodes.map(noteOn) : []),
  ]);
  showReplication(seen);
}

export const nodes = { element: "view-nodes", title: "Nodes", draw };
