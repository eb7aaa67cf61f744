"""Histories that random steps reach too rarely."""

import application as app
from clauses import Clauses
from history import Action, History, Result
from writer import Writer


def run(history: History, writer: Writer, action: Action) -> None:
    history.step += 1
    history.run_action(writer, action)


def publish_watermark(history: History, writer: Writer) -> None:
    history.step += 1
    history.commit_watermark(writer)
    history.publish(writer)


def version_listed_in_lost_tail(clauses: Clauses) -> Result:
    """b counts a place that the queue loses. A version that b never saw is then listed there."""
    history = History(0, clauses)
    a, b, c = history.writers.values()

    run(history, a, app.sign_up)
    history.publish(a)
    c.merge(history.stream)
    run(history, c, app.edit_bio)
    run(history, a, app.edit_bio)
    publish_watermark(history, a)
    b.merge(history.stream)

    # The queue loses a's watermark, and c's older value takes its place.
    history.stream.pop()
    history.publish(c)
    run(history, b, app.edit_bio)

    # The horizon passes b, so the digest of its `seen` is no longer checked.
    history.step += 1
    history.commit_watermark(a, removes=b.name)
    for writer in (a, c, a, c):
        writer.merge(history.stream)
        publish_watermark(history, writer)
    history.publish(b)
    return history.verify()
