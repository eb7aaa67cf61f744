"""An Optuna study: study.py create|optimize|export URL"""

import json
import sys
import uuid
from pathlib import Path

import optuna


def objective(trial):
    key = uuid.uuid4().hex
    print("attempt", key, flush=True)
    trial.set_user_attr("key", key)
    return trial.suggest_float("x", -10, 10) ** 2


def report(_study, trial):
    print("acknowledged", trial.user_attrs["key"], flush=True)


def create(url):
    optuna.create_study(study_name="parabola", storage=url)


def optimize(url):
    study = optuna.load_study(study_name="parabola", storage=url, sampler=optuna.samplers.RandomSampler())
    study.optimize(objective, callbacks=[report])


def export(url):
    """Writes the keys of the completed trials that Optuna shows to its user."""
    study = optuna.load_study(study_name="parabola", storage=url)
    trials = [trial for trial in study.trials if trial.state == optuna.trial.TrialState.COMPLETE]
    for trial in trials:
        assert trial.value == trial.params["x"] ** 2, f"the value belongs to another trial: {trial}"
    Path("trials.json").write_text(json.dumps([trial.user_attrs["key"] for trial in trials]))


optuna.logging.set_verbosity(optuna.logging.WARNING)
{"create": create, "optimize": optimize, "export": export}[sys.argv[1]](sys.argv[2])
