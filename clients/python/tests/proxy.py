"""An HTTP proxy in front of a test's node, which records requests and breaks the ones that it is told to."""

import contextlib
import enum
import http.client
import http.server
import threading

from nodes import PATIENCE, wait_until


class Fault(enum.Enum):
    DROP_REQUEST = enum.auto()
    DROP_ANSWER = enum.auto()
    CUT_ANSWER = enum.auto()
    BAD_GATEWAY = enum.auto()
    """The node gets the request, and the client gets a proxy's error page."""
    STAY_SILENT = enum.auto()
    FREEZE = enum.auto()
    """The node gets the request, and from then on the proxy answers nothing, not even a probe."""
    ANSWER_LATE = enum.auto()
    """The answer waits for two probes."""
    HOLD_ANSWER = enum.auto()
    """The proxy sets `is_holding`, and the answer waits until the test sets `may_answer`."""


class Proxy(http.server.ThreadingHTTPServer):
    def __init__(self, node_port):
        super().__init__(("127.0.0.1", 0), Handler)
        self.node_port = node_port
        self.port = self.server_address[1]
        self.url = f"http://127.0.0.1:{self.port}"
        self.requests = []
        """The headers and the body of each."""
        self.faults = []
        """Those that are still to come."""
        self.probes = 0
        self.is_frozen = False
        self.is_holding = threading.Event()
        self.may_answer = threading.Event()
        self.is_closing = threading.Event()
        threading.Thread(target=self.serve_forever, args=(0.01,)).start()

    def break_next(self, text, fault, times=1):
        """Breaks the next requests whose body contains `text`."""
        self.faults += [(text.encode(), fault)] * times

    def take_fault(self, body):
        if self.faults and self.faults[0][0] in body:
            return self.faults.pop(0)[1]
        return None

    def __exit__(self, *_):
        self.is_closing.set()
        self.may_answer.set()
        self.shutdown()
        self.server_close()


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self):
        self.server.probes += 1
        if self.server.is_frozen:
            self.server.is_closing.wait()
        else:
            self.send_response(204)
            self.end_headers()

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        self.server.requests.append((self.headers, body))
        fault = Fault.STAY_SILENT if self.server.is_frozen else self.server.take_fault(body)
        self.close_connection = fault not in (None, Fault.HOLD_ANSWER)
        if fault is Fault.STAY_SILENT:
            self.server.is_closing.wait()
        if fault in (Fault.DROP_REQUEST, Fault.STAY_SILENT):
            return
        response, answer = self.ask_node(body)
        if fault is Fault.ANSWER_LATE:
            wait_until(lambda: self.server.probes >= 2, "the client has probed twice")
        if fault is Fault.HOLD_ANSWER:
            self.server.is_holding.set()
            self.server.may_answer.wait()
        if fault is Fault.FREEZE:
            self.server.is_frozen = True
            self.server.is_closing.wait()
        elif fault is Fault.BAD_GATEWAY:
            self.send_error(502)
        elif fault is not Fault.DROP_ANSWER:
            self.send_response(response.status)
            for name, value in response.getheaders():
                if name.lower().startswith("syncline-"):
                    self.send_header(name, value)
            self.send_header("Content-Length", str(len(answer)))
            self.end_headers()
            self.wfile.write(answer[: len(answer) // 2] if fault is Fault.CUT_ANSWER else answer)

    def ask_node(self, body):
        headers = {name: value for name, value in self.headers.items() if name != "Host"}
        node = http.client.HTTPConnection("127.0.0.1", self.server.node_port, timeout=PATIENCE)
        with contextlib.closing(node):
            node.request("POST", self.path, body, headers)
            response = node.getresponse()
            return response, response.read()

    def log_message(self, *_):
        pass
