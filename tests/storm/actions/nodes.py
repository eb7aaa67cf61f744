"""Changes of roles, members, secrets and configuration."""

import time
from functools import partial

import runbook
from checkpoint import checkpoint
from client import Address
from waiting import eventually
from workload import traffic
from world import DATABASE, at

from .registry import action


@action("leader|quorum|relay")
def promote(world):
    candidates = world.others(world.leader)
    if "placed" in world.setup:
        members = world.placement(DATABASE)["members"]
        candidates = [node for node in candidates if node.name in members]
    world.operate("promote", *at(world.random.choice(candidates)))


@action("readers", alone=True)
def replace_writer(world):
    old, new = world.members[:2]
    with traffic(world):
        world.random.choice([old.stop, old.kill])()
        for database in world.databases:
            world.insist("promote", *at(new, database))
        # The first member is configured as the writer.
        world.members[:2] = new, old
        old.start()
    checkpoint(world)
    # Until it restarts, the promoted reader works on a separate copy, and cannot repair the backing file.
    reconfigure(world, [new], new.overrides)


@action("quorum")
def set_level(world):
    arguments = [*at(world.any_member()), "--acknowledge"]
    world.afterwards.append(lambda: world.insist("cluster set", *arguments, "configured"))
    world.operate("cluster set", *arguments, "all")


@action("quorum !placed !previous", alone=True)
def lower_level(world):
    """The operator lowers the level while no client writes, dismisses the finding, and raises the level again."""
    node = world.any_member()
    world.insist("cluster set", *at(node), "--acknowledge", "disk")
    runbook.await_hint(world, node, "syncline dismiss URL low-level")
    world.insist("dismiss", *at(node), "low-level")
    world.insist("cluster status", node.admin.url)
    # Unlike `configured`, a named level is in force when the command returns.
    for level in ("quorum", "configured"):
        world.insist("cluster set", *at(node), "--acknowledge", level)


@action("quorum !placed", alone=True)
def remove_and_add(world):
    node = world.any_member()
    url = world.others(node)[0].admin.url
    with traffic(world):
        world.insist("cluster remove", url, node.name)
        time.sleep(1)
        world.insist("cluster add", url, f"{node.name}={node.proxy.url}")


@action("secure")
def rotate_secrets(world):
    """Renews the certificate, and replaces the nodes' token in the three steps of the manual."""
    world.operate("init", "--renew", "--out", world.secrets)
    name, token = world.create_node_token()
    for node in world.servers:
        address = Address(node.client.port, world.tls, token)
        eventually("the new token is accepted", partial(address.lines, f"/v1/databases/{DATABASE}/position"))
    file = world.secrets / "new.token"
    file.write_text(token)
    file.replace(world.secrets / "a/node.token")
    time.sleep(2)
    world.operate("token revoke", world.node_token_name, "--dir", world.secrets)
    world.node_token_name = name


def reconfigure(world, nodes, overrides):
    for node in nodes:
        node.stop()
        node.overrides = overrides
        node.start()
        node.wait_until_open()


@action("!placed !writers", commits="FormatSwitch", alone=True)
def switch_format(world):
    """Changes a setting with a rolling restart. Then one node comes back with its old configuration."""
    with traffic(world):
        reconfigure(world, world.members, {f"databases.{DATABASE}.format_upgrade": "now"})
    checkpoint(world)
    with traffic(world):
        reconfigure(world, [world.leader], {})


@action("previous", alone=True)
def upgrade(world):
    with traffic(world):
        for node in world.members:
            if node.program != world.program:
                node.program = world.program
                reconfigure(world, [node], node.overrides)
