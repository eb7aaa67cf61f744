"""The threads of the random application.

They write only when asked, so a slow machine has the same number of transactions in each round as a fast one.
"""

from collections import Counter
from concurrent.futures import ThreadPoolExecutor, wait
from random import Random

from node import PATIENCE
from sessions import DRIVER_ERRORS


class Writer:
    """Each transaction stores its own number in the writer's row of `ledger`. Writer 0 also migrates the schema."""

    def __init__(self, number, workload, database, seed):
        self.number = number
        self.workload = workload
        self.database = database
        self.random = Random(f"{seed} {number}")
        self.migration_share = 0.12 if number == 0 else 0
        self.thread = ThreadPoolExecutor(1)
        self.latest = self.thread.submit(lambda: None)
        self.session = None
        self.begun = 0
        self.acknowledged = 0
        self.counts = Counter()
        self.errors = []

    def write(self, steps=1, patience=0):
        """Takes some steps in the background, unless the last ones still wait for a lock."""
        if self.latest.done():
            self.latest.result()
            self.latest = self.thread.submit(self.take_steps, steps)
        wait([self.latest], patience)

    def finish(self):
        self.latest.result(PATIENCE)

    def take_steps(self, steps):
        for _ in range(steps):
            try:
                self.take_step()
            except DRIVER_ERRORS as error:
                self.errors.append(str(error))
                self.disconnect()

    def take_step(self):
        if not self.session:
            self.session = self.database.connect()
            self.session.sql(*self.workload.session_settings(self.number))
        if self.random.random() < self.migration_share:
            self.session.sql(self.random.choice(self.workload.migrations(self.random.randrange(1000))))
            self.counts["migrations"] += 1
        else:
            self.transact()

    def statement(self):
        return self.random.choice(self.workload.statements(*self.random.choices(range(30), k=3)))

    def transact(self):
        self.begun += 1
        statements = [self.statement() for _ in range(self.random.choice([1, 1, 3]))]
        body = "; ".join([*statements, f"UPDATE ledger SET n = {self.begun} WHERE id = {self.number}"])
        chance = self.random.random()
        if chance < 0.05:
            self.session.sql(f"BEGIN; {body}; ROLLBACK")
            return
        if chance < 0.09:
            self.session.sql(self.workload.two_phase(body, f"{self.number}-{self.begun}"))
        else:
            self.session.sql(f"BEGIN; {body}; COMMIT")
        self.acknowledged = self.begun
        self.counts["commits"] += 1

    def disconnect(self):
        if self.session:
            self.session.close()
        self.session = None

    def close(self):
        self.thread.shutdown(wait=False, cancel_futures=True)
