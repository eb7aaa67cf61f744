"""Turns a setup into the configuration file of each node."""

import json

LEASE = 2
CLOSE_AFTER = 3


def render(node):
    settings = node_settings(node) | node.overrides
    return "".join(f"{key} = {json.dumps(value)}\n" for key, value in settings.items() if value is not None)


def section(name, /, **settings):
    return {f"{name}.{key}": value for key, value in settings.items()}


def node_settings(node):
    world, setup = node.world, node.world.setup
    settings = section(
        "node",
        name=node.name,
        data_dir=str(node.folder / "data"),
        listen=f"127.0.0.1:{node.client.port}",
        admin_listen=f"127.0.0.1:{node.admin.port}",
        advertise=node.proxy.url,
    )
    if "secure" in setup:
        keys = world.secrets / "a"
        settings |= section("tls", mode="files", cert=f"{keys}/node.pem", key=f"{keys}/node.key", ca=f"{keys}/ca.pem")
        settings |= section("auth", mode="tokens", tokens_file=f"{keys}/tokens", node_token_file=f"{keys}/node.token")
    if node is world.queue:
        return settings
    if node in world.members:
        # Many writers cannot share a backup location.
        if "backup" in setup and ("writers" not in setup or node is world.members[0]):
            settings["backup.to"] = world.location(world.backups)
        if "quorum" in setup:
            settings |= cluster_settings(node)
    transactions = "concurrent" if "concurrent" in setup else None
    if "placed" in setup:
        return settings | section("template", close_after=f"{CLOSE_AFTER}s", transactions=transactions)
    for database in world.databases:
        copy_file = node.copy_file(database)
        settings |= section(
            f"databases.{database}",
            transactions=transactions,
            copy_file=copy_file and str(copy_file),
            queue=world.queue and world.queue.proxy.url,
            **preset_settings(node, database),
        )
    return settings


def cluster_settings(node):
    founders = node.world.members[:3]
    settings = {"cluster.lease": f"{LEASE}s"}
    if node in founders:
        return settings | {f"cluster.members.{founder.name}": founder.proxy.url for founder in founders}
    return settings | {"cluster.join": founders[0].proxy.url}


def preset_settings(node, database):
    world = node.world
    preset = "relay" if node is world.destination else world.setup.preset
    first = node is world.members[0]
    others = [other.proxy.url for other in world.others(node)]
    role = {"role": "leader"} if first else {"role": "follower", "follow": others}
    settings = {
        "readers": {
            "role": "writer" if first else "reader",
            "backing": f"sqlite:{world.folder}/{database}.db",
            "working_copy": "memory" if node.name == "c" else "disk",
        },
        "leader": role,
        "quorum": {},
        "relay": role,
        "writers": {'merge.columns."counters.value"': "sum", 'merge.columns."settings.value"': "versions"},
        "mirror": role | {"mirror.source": str(node.folder / "application.db")},
    }
    if "secure" in world.setup:
        # After a lost queue, a writer may have to load rows from another one.
        settings["writers"]["trusted_nodes"] = others
    return {"preset": preset, **settings[preset]}
