"""Loads several servers with wrk, in turns of one second."""

import json
import subprocess
from functools import partial
from pathlib import Path
from statistics import median


def load(clients, port, path, body=None, keys=0):
    """Returns the rate and the median latency of one second of requests, none of which may fail.

    The text KEY in the body stands for a random number from 1 to `keys`."""
    command = ["wrk", "--threads=1", f"--connections={clients}", "--duration=1s", "--timeout=30s"]
    command += ["--script", Path(__file__).with_name("load.lua"), f"http://127.0.0.1:{port}{path}"]
    if body is not None:
        command += ["--", json.dumps(body), str(keys)]
    outcome = json.loads(subprocess.check_output(command, text=True).splitlines()[-1])
    assert outcome["errors"] == 0, f"{outcome['errors']} requests for {path} failed at port {port}"
    assert outcome["rate"] > 0, f"no request for {path} was answered at port {port}"
    return outcome


def alternate(sides, turns):
    """Returns the results of each side. They take turns, because the speed of a shared machine drifts."""
    results = {name: [] for name in sides}
    for turn in range(turns):
        for name in reversed(sides) if turn % 2 else sides:
            results[name].append(sides[name]())
    return results


def median_loads(loads, figure, settings):
    """`loads` has the arguments of `load` for each side. The first turn only warms up."""
    sides = {name: partial(load, *arguments) for name, arguments in loads.items()}
    results = alternate(sides, 1 + settings.runs * max(1, round(settings.seconds)))
    return {name: median(it[figure] for it in outcomes[1:]) for name, outcomes in results.items()}
