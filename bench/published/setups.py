"""The blog behind Syncline, and the baselines. All of them end with their scene."""

import os
import socket
import subprocess
import time

import nodes
from node import request, wait_until
from published import cluster, free_port, leader_of, single, wait_until_whole
from servers import new_server

BLOG = os.environ["BLOG"]
FILES = ["app.db"]

# The default of a cluster with a published port.
LEASE = "3s"

# These replace the settings of the tests, which trade durability for speed and log more than the default.
POSTGRES_SETTINGS = ["fsync=on", "synchronous_commit=on", "wal_level=replica", "shared_buffers=128MB"]

NGINX = """
daemon off;
worker_processes auto;
pid nginx.pid;
events {{}}
http {{
    access_log off;
    client_body_temp_path body;
    proxy_temp_path proxy;
    fastcgi_temp_path fastcgi;
    scgi_temp_path scgi;
    uwsgi_temp_path uwsgi;
    keepalive_requests 1000000000;
    upstream application {{
        server 127.0.0.1:{target};
        keepalive 64;
        keepalive_requests 1000000000;
    }}
    server {{
        listen 127.0.0.1:{port};
        location / {{
            proxy_pass http://application;
            proxy_http_version 1.1;
            proxy_set_header Connection "";
            proxy_set_header Host $http_host;
            proxy_set_header X-Forwarded-For $remote_addr;
        }}
    }}
}}
"""


def start_process(scene, *command):
    process = subprocess.Popen(command, stdin=subprocess.DEVNULL)
    scene.callback(process.wait)
    scene.callback(process.terminate)
    return process


def wait_for_blog(port):
    wait_until(f"the blog answers at port {port}", lambda: request(port, "/hello"))


def fill(database, articles):
    subprocess.run([BLOG, database, "fill", str(articles)], check=True)


def start_machines(machines, articles):
    fill(machines[0].file, articles)
    for machine in machines:
        machine.command = [BLOG, machine.file, "serve", str(machine.application_port)]
        # The tests shorten the lease of a backup.
        del machine.environment["SYNCLINE_LEASE_MS"]
        machine.start()
    for machine in machines:
        wait_for_blog(machine.port)


def blog_on_one_machine(scene, articles):
    machine = single(scene, name="single", files=FILES)
    start_machines([machine], articles)
    return machine


def blog_on_cluster(scene, articles):
    """Returns the machines, with the leader first."""
    machines = cluster(scene, FILES, lease=LEASE)
    start_machines(machines, articles)
    wait_until_whole(scene, machines[0])
    return leader_first(machines)


def leader_first(machines):
    leader = leader_of(machines)
    return sorted(machines, key=lambda machine: machine is not leader)


def seconds_to_start(scene, file):
    """From starting the blog without Syncline until it listens."""
    port = free_port(scene)
    began = time.monotonic()
    process = start_process(scene, BLOG, file, "serve", str(port))
    while True:
        with socket.socket() as probe:
            if probe.connect_ex(("127.0.0.1", port)) == 0:
                break
        assert process.poll() is None, f"the blog exited with {process.returncode}"
        time.sleep(0.001)
    seconds = time.monotonic() - began
    process.terminate()
    process.wait()
    return seconds


def nginx(scene, target):
    """Returns the port of a reverse proxy that keeps its connections to `target`."""
    folder, port = scene.folder / "nginx", free_port(scene)
    folder.mkdir()
    (folder / "nginx.conf").write_text(NGINX.format(port=port, target=target))
    start_process(scene, "nginx", "-p", folder, "-c", "nginx.conf", "-e", "stderr")
    wait_for_blog(port)
    return port


def quorum_cluster(scene):
    """Three nodes of `syncline serve`, with the blog's table of visits."""
    folder = scene.folder / "quorum"
    folder.mkdir()
    quorum = nodes.Cluster(scene, folder, LEASE)
    create = "CREATE TABLE visits (id INTEGER PRIMARY KEY, article BIGINT NOT NULL)"
    request(quorum.leader_first()[0].port, "/main/v1/execute", {"stmt": {"sql": create}})
    return quorum


def blog_on_postgres(scene, articles):
    """Returns the blog's port, and the primary, whose commits wait for the disk of a standby."""
    primary, standby = (new_server("postgres", POSTGRES_SETTINGS) for _ in range(2))
    scene.callback(primary.close)
    scene.callback(standby.close)
    primary.create()
    standby.create_standby(primary)
    primary.sql("ALTER SYSTEM SET synchronous_standby_names = '*'", "SELECT pg_reload_conf()")
    synchronous = "SELECT 1 FROM pg_stat_replication WHERE sync_state = 'sync'"
    wait_until("the standby is synchronous", lambda: primary.sql(synchronous))

    url, port = f"postgres://postgres@127.0.0.1:{primary.port}/postgres?sslmode=disable", free_port(scene)
    fill(url, articles)
    start_process(scene, BLOG, url, "serve", str(port))
    wait_for_blog(port)
    return port, primary
