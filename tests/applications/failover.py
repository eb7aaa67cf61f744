"""Three nodes whose leader is killed while clients write."""

import nodes
from ledger import Ledger
from workspace import LIMITS, query

WRITES_PER_PHASE = 12


class Client:
    """A process that writes until it is stopped, and prints the lines that `ledger` describes."""

    def __init__(self, workspace, name, command, may_exit, environment):
        self.workspace = workspace
        self.name = name
        self.command = command
        self.may_exit = may_exit
        self.environment = environment
        self.ledger_file = workspace.folder / f"{name}.ledger"
        self.was_restarted = False
        self.start()

    def start(self):
        with open(self.ledger_file, "a") as output:
            self.process = self.workspace.start(self.name, self.command, output, **self.environment)

    def supervise(self, is_failing_over):
        status = self.process.poll()
        if status is None:
            return
        assert is_failing_over, f"{self.name} exited with {status} while the cluster had a leader"
        assert self.may_exit and not self.was_restarted, f"{self.name} exited with {status} after the kill"
        self.was_restarted = True
        self.start()

    def acknowledged(self):
        return len(Ledger([self.ledger_file]).acknowledged)

    def stop(self):
        self.process.terminate()
        self.process.wait(nodes.DEADLINE_SECONDS)


class Failover:
    def __init__(self, workspace, mode):
        self.workspace = workspace
        self.cluster = nodes.Cluster(workspace.stack, workspace.folder, "5s", f'transactions = "{mode}"\n{LIMITS}')
        self.nodes = self.cluster.leader_first()
        self.clients = []
        self.acknowledged_before_kill = 0

    def urls(self, first=0):
        """Returns the URLs of all nodes, beginning with node `first`. Node 0 is the first leader."""
        first %= len(self.nodes)
        return [node.url for node in self.nodes[first:] + self.nodes[:first]]

    def query(self, sql):
        return query(",".join(self.urls()), sql)

    def start_client(self, name, command, may_exit=False, **environment):
        """`may_exit` is for programs that exit when they lose a transaction. The failover may restart them once."""
        client = Client(self.workspace, name, command, may_exit, environment)
        self.clients.append(client)
        return client

    def kill_leader(self):
        """Every client must make progress before the kill, without the killed node, and after that node returns."""
        self._wait_for_writes(1, "after its start")
        self._wait_for_writes(WRITES_PER_PHASE, "before the kill")
        leader = self.cluster.leader_first()[0]
        leader.kill()
        self.acknowledged_before_kill = sum(client.acknowledged() for client in self.clients)
        self._wait_for_writes(WRITES_PER_PHASE, "after the kill", is_failing_over=True)
        leader.start()
        self.cluster.wait_until_well()
        self._wait_for_writes(2, "after the old leader's return")

    def _wait_for_writes(self, count, when, is_failing_over=False):
        goals = {client: client.acknowledged() + count for client in self.clients}

        def have_written():
            for client in self.clients:
                client.supervise(is_failing_over)
            return all(client.acknowledged() >= goal for client, goal in goals.items())

        nodes.wait_until(f"every client has {count} more acknowledged writes {when}", have_written)

    def check(self, keys_sql):
        """Stops the clients, and compares their ledger with the keys that `keys_sql` selects. Returns a summary."""
        for client in self.clients:
            client.stop()
        ledger = self.ledger()
        ledger.check([key for (key,) in self.query(keys_sql)])

        def copies_agree():
            expected = sorted(self.query(keys_sql))
            return all(sorted(query(node.url, keys_sql, read="any")) == expected for node in self.nodes)

        nodes.wait_until("every node's own copy has the same keys", copies_agree)
        assert self.query("PRAGMA foreign_key_check") == [], "rows have lost their parents"
        restarts = sum(client.was_restarted for client in self.clients)
        return f"{ledger}; {self.acknowledged_before_kill} acknowledged before the kill; {restarts} restarted"

    def ledger(self):
        return Ledger(client.ledger_file for client in self.clients)
