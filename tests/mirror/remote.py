"""An object in a process of its own. POSIX locks belong to a process, so each application needs one."""

import faulthandler
import pickle
import subprocess
import sys
from contextlib import suppress
from functools import partial


class Remote:
    """Forwards method calls to `factory(*arguments)` in a new process, and raises what they raise."""

    def __init__(self, factory, *arguments):
        self.process = subprocess.Popen([sys.executable, "-S", __file__], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        send(self.process.stdin, (factory, arguments))

    def __getattr__(self, method):
        return partial(self.call, method)

    def call(self, method, *arguments):
        send(self.process.stdin, (method, arguments))
        try:
            result = pickle.load(self.process.stdout)
        except EOFError:
            raise RuntimeError(f"the application ended with {self.process.wait()} in {method}") from None
        if isinstance(result, Exception):
            raise result
        return result

    def kill(self):
        self.process.kill()
        self.process.wait()


def send(pipe, message):
    pickle.dump(message, pipe)
    pipe.flush()


def serve():
    factory, arguments = pickle.load(sys.stdin.buffer)
    target = factory(*arguments)
    while True:
        method, arguments = pickle.load(sys.stdin.buffer)
        try:
            result = getattr(target, method)(*arguments)
        except Exception as error:
            result = error
        send(sys.stdout.buffer, result)


if __name__ == "__main__":
    faulthandler.enable()
    with suppress(EOFError, KeyboardInterrupt):
        serve()
