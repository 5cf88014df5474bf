"""Performs the commands of driver_test.go with the client for Python."""

import os
import sys
import traceback

from tikv_client import RawClient, Transaction, TransactionClient

Rows = list[tuple[bytes, bytes]]
SCAN_LIMIT = 10240


def found(key: bytes, value: bytes | None) -> Rows:
    return [] if value is None else [(key, value)]


class Raw:
    def __init__(self, schedulers: list[str]) -> None:
        self.client = RawClient.connect(schedulers)

    def perform(self, command: list[bytes]) -> Rows:
        match command:
            case [b"get", key]:
                return found(key, self.client.get(key))
            case [b"batch_get", *keys]:
                return self.client.batch_get(keys)
            case [b"scan", start, end]:
                return self.client.scan(start, end, SCAN_LIMIT)
            case [b"put", key, value]:
                self.client.put(key, value)
            case [b"batch_put", *words]:
                self.client.batch_put(dict(zip(words[::2], words[1::2], strict=True)))
            case [b"delete", key]:
                self.client.delete(key)
            case [b"batch_delete", *keys]:
                self.client.batch_delete(keys)
            case [b"delete_range", start, end]:
                self.client.delete_range(start, end)
            case _:
                sys.exit(f"unknown command {command}")
        return []


class Transactions:
    txn: Transaction

    def __init__(self, schedulers: list[str]) -> None:
        self.client = TransactionClient.connect(schedulers)

    def perform(self, command: list[bytes]) -> Rows:
        match command:
            case [b"batch_get", *keys]:
                return self.client.snapshot(self.client.current_timestamp(), False).batch_get(keys)
            case [b"scan", start, end]:
                return self.client.snapshot(self.client.current_timestamp(), False).scan(start, end, SCAN_LIMIT)
            case [b"begin", mode]:
                self.txn = self.client.begin(pessimistic=mode == b"pessimistic")
            case [b"get", key]:
                return found(key, self.txn.get_for_update(key))
            case [b"put", key, value]:
                self.txn.put(key, value)
            case [b"commit"]:
                self.txn.commit()
            case [b"rollback"]:
                self.txn.rollback()
            case [b"drop"]:
                del self.txn
            case _:
                sys.exit(f"unknown command {command}")
        return []


def main() -> None:
    schedulers = os.environ["SHOAL_PD"].split(",")
    client = Raw(schedulers) if sys.argv[1] == "raw" else Transactions(schedulers)
    for line in sys.stdin.buffer:
        try:
            rows = client.perform(line.split())
        except Exception as error:  # The client has no narrower type.
            traceback.clear_frames(error.__traceback__)  # They refer to the failed transaction.
            print("error", *str(error).split(), flush=True)
        else:
            print("ok", *(word.decode() for row in rows for word in row), flush=True)


if __name__ == "__main__":
    main()
