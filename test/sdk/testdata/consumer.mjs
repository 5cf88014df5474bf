// The consumer of consumer_test.go. Its arguments are its name, its keyspace and the URLs of the gateways.

import { connect } from "../../../sdk/typescript/dist/src/index.js";

const [name, keyspace, ...urls] = process.argv.slice(2);
const db = connect(urls, { keyspace, timeoutMs: 120_000 });

for await (const batch of db.watch({ prefix: "events/", name, old: true, holdMs: 3600_000 })) {
  await db.update(async (tx) => {
    let last = Number((await tx.get(`last/${name}`)) ?? 0);
    for (const { value, old, timestamp } of batch.changes) {
      last++;
      if (Number(value) !== last || Number(old ?? 0) !== Math.max(0, last - 4) || timestamp > batch.timestamp) {
        tx.put("wrong", `${name} expects ${last}, and gets ${value} after ${old}`);
      }
    }
    tx.put(`last/${name}`, String(last));
    tx.ack(batch);
  });
}
