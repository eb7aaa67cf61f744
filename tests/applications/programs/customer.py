"""Places orders at the shop, and reads each one back: customer.py URL"""

import itertools
import json
import sys
import time
import urllib.error
import urllib.request
import uuid

opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def request(method, path):
    with opener.open(urllib.request.Request(f"{sys.argv[1]}/orders/{path}", method=method), timeout=120) as response:
        return json.load(response)


for lock in itertools.cycle([True, False]):
    key = uuid.uuid4().hex
    print("attempt", key, flush=True)
    try:
        number = request("POST", f"{key}?lock={lock}")
    except urllib.error.HTTPError as error:
        if error.code == 503:
            print("failed", key, flush=True)
        elif error.code != 504:
            raise
    else:
        print("acknowledged", key, flush=True)
        found = request("GET", key)
        assert found == [number], f"order {key} has the number {number}, but the next request found {found}"
    time.sleep(0.02)
