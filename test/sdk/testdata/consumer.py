"""The consumer of consumer_test.go. Its arguments are its name, its keyspace and the URLs of the gateways."""

import sys

import shoal

name, keyspace, *urls = sys.argv[1:]
db = shoal.connect(urls, keyspace=keyspace, timeout=120)


def handle(tx, batch):
    last = int(tx.get(f"last/{name}") or 0)
    for change in batch.changes:
        last += 1
        if (int(change.value), int(change.old or 0)) != (last, max(0, last - 4)) or change.timestamp > batch.timestamp:
            tx.put("wrong", f"{name} expects {last}, and gets {change.value} after {change.old}")
    tx.put(f"last/{name}", str(last))
    tx.ack(batch)


for batch in db.watch("events/", name=name, old=True, hold=3600):
    db.update(lambda tx: handle(tx, batch))
