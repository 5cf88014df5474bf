"""Writes and reads raw keys. docs/use/clients.md lists the faults of this client.

python3.11 -m venv .venv && .venv/bin/pip install -r requirements.txt && .venv/bin/python main.py
"""

import os

from tikv_client import RawClient


def main() -> None:
    client = RawClient.connect(os.environ.get("SHOAL_PD", "127.0.0.1:2379").split(","))
    client.put(b"greeting/python", b"hello")
    value = client.get(b"greeting/python")
    print("not found" if value is None else value.decode(), flush=True)


if __name__ == "__main__":
    main()
    # The client's threads can crash the interpreter while it shuts down.
    os._exit(0)
