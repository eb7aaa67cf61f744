"""Uses an empty database as MLflow's tracking store and model registry: tracking.py URL"""

import sys

from mlflow import MlflowClient

client = MlflowClient(sys.argv[1])
experiment = client.create_experiment("parabola")
for name, losses in {"slow": [0.9, 0.8, 0.7], "fast": [0.9, 0.5, 0.1]}.items():
    run_id = client.create_run(experiment, run_name=name).info.run_id
    client.log_param(run_id, "optimizer", name)
    for step, loss in enumerate(losses):
        client.log_metric(run_id, "loss", loss, step=step)
    client.set_terminated(run_id)
    assert [metric.value for metric in client.get_metric_history(run_id, "loss")] == losses


def search(condition):
    return [run.info.run_name for run in client.search_runs([experiment], condition, order_by=["metrics.loss"])]


assert search("") == ["fast", "slow"]
assert search("metrics.loss < 0.5") == ["fast"]
assert search("params.optimizer ILIKE 'SL%'") == ["slow"]
# MLflow sets PRAGMA case_sensitive_like in each session.
assert search("params.optimizer LIKE 'SL%'") == []

client.create_registered_model("draft")
client.create_model_version("draft", "model", run_id)
client.rename_registered_model("draft", "final")
assert client.get_model_version("final", "1").run_id == run_id
