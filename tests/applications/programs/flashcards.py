"""Uses an Anki collection: flashcards.py FILE add DECK | report | repair RESTORE_JSON"""

import json
import sqlite3
import sys
from contextlib import closing
from pathlib import Path

from anki.collection import Collection


def add(collection, deck):
    for number in range(20):
        note = collection.new_note(collection.models.by_name("Basic"))
        note.fields = [f"{deck} {number}", str(number * number)]
        note.tags = [["Zebra", "apple", "Äpfel"][number % 3]]
        collection.add_note(note, collection.decks.id(deck))


def report(collection):
    """Anki finds and sorts names with a collation of its own."""
    assert collection.db.list("PRAGMA integrity_check") == ["ok"]
    print(collection.tags.all())
    for deck in collection.decks.all_names_and_ids():
        name = deck.name.swapcase()
        print(name, collection.decks.id_for_name(name), sorted(collection.find_notes(f"deck:{name} tag:äPFEL")))


def repair(collection, restore):
    """Anki's connection has that collation, and takes one statement at a time."""
    statement = ""
    result = json.loads(Path(restore).read_text().splitlines()[-1])
    for part in result["schema_sql"].split(";"):
        statement += part + ";"
        if sqlite3.complete_statement(statement) and statement.strip() != ";":
            collection.db.execute(statement)
            statement = ""


with closing(Collection(sys.argv[1])) as opened:
    {"add": add, "report": report, "repair": repair}[sys.argv[2]](opened, *sys.argv[3:])
