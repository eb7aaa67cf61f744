"""What the manual asks of an operator after a failure. Nothing here accepts the loss of a write."""

import re
from contextlib import suppress

from ledger import Failed, Outcome
from waiting import eventually
from world import DATABASE, at


def verdict(world):
    """Raises `Failed` unless the product says that all is well."""
    if "quorum" in world.setup:
        world.command("cluster status", world.members[0].admin.url)
    else:
        # The leader knows most about a problem, so it is asked first.
        for node in sorted(world.members, key=lambda node: node is not world.leader):
            world.command("status", node.admin.url)


def verdict_is_good(world):
    try:
        verdict(world)
    except Failed:
        return False
    return True


def await_hint(world, node, pattern):
    """Waits until the cluster's status at `node` gives a matching hint, and returns the match."""

    def find():
        text = world.command("cluster status", node.admin.url, allow=(0, 1)).text
        if match := re.search(f"hint: .*{pattern}", text):
            return match
        raise Failed("NO_HINT", text)

    return eventually(f"the cluster advises {pattern}", find)


def leaders(statuses):
    return [node for node, status in statuses.items() if status["role"] == "writer" and status["state"] != "fenced"]


def held_entries(world, node, database=DATABASE):
    """Maps the id of each held entry to the requests in it."""
    entries = {}
    for entry in world.command("held list", *at(node, database), "--json").lines:
        if "id" in entry:
            text = world.command("held show", *at(node, database), entry["id"]).text.partition("\ncurrent rows:")[0]
            entries[entry["id"]] = [
                world.ledger.requests[int(n)] for n in re.findall(r"(?:request = |edits: \()(\d+)", text)
            ]
    return entries


def discard_held(world, node, database, only_edits=False):
    for entry, requests in held_entries(world, node, database).items():
        if only_edits and not any(request.origin == "external edit" for request in requests):
            continue
        try:
            world.command("held discard", *at(node, database), entry)
        except Failed as failure:
            # A refused discard decides nothing: the writers may yet agree to apply the entry.
            if failure.outcome is Outcome.REFUSED or failure.code == "HELD_UNSETTLED":
                raise
        # Only many writers may undo an acknowledged write. It must then be absent everywhere.
        if "writers" in world.setup:
            for request in requests:
                request.outcome = Outcome.REFUSED


def promote_any(world, candidates, database):
    for node in candidates:
        with suppress(Failed):
            world.command("promote", *at(node, database))
            return


def remove_replaced_followers(world, statuses, database):
    present = {status["replication"]["member"] for status in statuses.values()}
    for leader in leaders(statuses):
        for follower in statuses[leader]["replication"]["followers"]:
            if follower["member"] not in present:
                world.command("cluster remove", *at(leader, database), follower["member"])


def keep_own_branch(world, statuses, database):
    for leader in leaders(statuses):
        problem = (statuses[leader].get("backup") or {}).get("problem") or ""
        if "syncline backup keep" in problem:
            branch = re.search(r"this database's branch (\d+-\w+)", problem)[1]
            world.operate("backup keep", world.backup_of(database), branch, "--yes")


def dismiss_restores(world):
    """The oracle judges what a restore has brought back, so the warning about its backup can go."""
    for node in world.members:
        if "restored-behind" in str(node.admin.call("GET", "/v1/status")["health"]):
            world.command("dismiss", node.admin.url, "restored-behind")


def follow(world):
    if world.setup.has("placed backup"):
        with suppress(Failed):
            dismiss_restores(world)
    # A cluster's own failovers undo no acknowledged write, so its verdict must become good without a discard.
    # Only an undone adoption needs one, because another program was told that its edit had committed.
    needs_nobody = world.setup.has("quorum !writers !previous") and not world.has_accepted_loss
    for database in world.databases:
        statuses = world.statuses(database)
        for node in world.servers:
            with suppress(Failed):
                if ("placed" in world.setup and node not in statuses) or node.status(database)["held"]:
                    discard_held(world, node, database, only_edits=needs_nobody)
        # Restarts and failovers must never make this necessary.
        if world.has_rival:
            with suppress(Failed):
                keep_own_branch(world, statuses, database)
        if world.setup.has("quorum|writers") or len(statuses) < len(world.members):
            continue
        if not leaders(statuses):
            promote_any(world, [world.application.node] if world.application else world.members, database)
        if "readers" not in world.setup:
            with suppress(Failed):
                remove_replaced_followers(world, statuses, database)
