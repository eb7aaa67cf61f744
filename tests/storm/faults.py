"""Failures that strike while clients and an operator are at work. Each function undoes its failure at the end."""

import itertools
import time

import runbook
from configuration import LEASE


def outage(world, victim, random):
    """Usually lasts long enough for a failover, which under the preset `leader` needs an operator."""
    time.sleep(random.uniform(0.5, 2.5) * LEASE)
    if "leader" in world.setup and victim is world.leader and random.random() < 0.8:
        for database in world.databases:
            runbook.promote_any(world, world.others(victim), database)


def kill(world, victim, random):
    victim.kill()
    outage(world, victim, random)
    victim.start()


def stop(world, victim, random):
    victim.stop()
    outage(world, victim, random)
    victim.start()


def pause(world, victim, random):
    with victim.paused():
        outage(world, victim, random)


def isolate(world, victim, random):
    with world.isolated(victim, delay=random.random() < 0.5):
        outage(world, victim, random)


def flap(world, _victim, random):
    """Briefly breaks links in one direction, so that some requests arrive and their answers do not."""
    for _ in range(12):
        with world.network.cut([link for link in itertools.permutations(world.nodes, 2) if random.random() < 0.3]):
            time.sleep(0.15)
        time.sleep(0.15)


def blackout(world, _victim, random):
    nodes = [node for node in world.nodes if node.running]
    for node in nodes:
        node.kill()
    for node in random.sample(nodes, len(nodes)):
        time.sleep(random.uniform(0, 0.5))
        node.start()


FAULTS = {fault.__name__: fault for fault in (kill, stop, pause, isolate, flap, blackout)}


def strike(world, name, random):
    victim = world.leader if random.random() < 0.7 else random.choice([node for node in world.nodes if node.running])
    time.sleep(random.choice([0, random.uniform(0, 0.5)]))
    FAULTS[name](world, victim, random)
    world.note(f"{name} has ended")
