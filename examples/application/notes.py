"""A web application on its own SQLite file, which knows nothing of Syncline: notes.py FILE PORT

POST adds its body as a note. Both POST and GET answer with all notes.
"""

import sqlite3
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer

database = sqlite3.connect(sys.argv[1], autocommit=True)
database.execute("CREATE TABLE IF NOT EXISTS notes (id INTEGER PRIMARY KEY, text TEXT)")


class Notes(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        rows = database.execute("SELECT text FROM notes ORDER BY id")
        body = "".join(f"{text}\n" for (text,) in rows).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_POST(self) -> None:
        text = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        database.execute("INSERT INTO notes (text) VALUES (?)", [text])
        self.do_GET()


HTTPServer(("127.0.0.1", int(sys.argv[2])), Notes).serve_forever()
