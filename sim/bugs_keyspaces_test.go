package sim

// keyspaceBugs are mistakes about the boundaries, the grants, the quotas and the deletion of keyspaces.
var keyspaceBugs = []bug{
	{
		name: "merge-across-a-keyspace", pitfall: "keyspaces", file: "kv/raftstore/machine/op_merge.go",
		old:    `if err == nil && mg.cluster.Data == registration.KeyspaceData {`,
		broken: `if err == nil && mg.cluster.Data == registration.KeyspaceData && false {`,
	},
	{
		name: "raw-value-without-its-flags", pitfall: "keyspaces", file: "kv/rawkv/values.go",
		old:    `value = keyspace.AppendValue(to, r.Layout, value, keys.Expiry(seconds(now), ttl))`,
		broken: `value = keyspace.AppendValue(to, keyspace.V1, value, keys.Expiry(seconds(now), ttl))`,
	},
	{
		name: "scan-leaves-its-range", pitfall: "keyspaces", file: "kv/rawkv/ranges.go",
		old:    `r.stored(req.StartKey), r.stored(req.EndKey), req.Reverse)`,
		broken: `r.stored(req.StartKey), nil, req.Reverse)`,
	},
	{
		name: "old-clients-see-keyspaces", pitfall: "keyspaces", file: "kv/txn/scanning.go",
		old: `return inKeyspace`, broken: `return inKeyspace && false`,
	},
	{
		name: "wrong-key-mode-accepted", pitfall: "keyspaces", file: "kv/commands/key_modes.go",
		old:    `ok != (version == keyspace.V2) || ok && mode != want {`,
		broken: `ok && mode != want && false {`,
	},
	{
		name: "sweep-knows-transactions-by-their-start", pitfall: "keyspaces", file: "proto/gc/sweep.go",
		old: `transaction{string(l.PrimaryLock), l.LockVersion}`, broken: `transaction{"", l.LockVersion}`,
	},
	{
		name: "epoch-error-lists-neighbours", pitfall: "keyspaces", file: "kv/request/failure.go",
		old: `if c.Mode == 0 || changed == nil {`, broken: `if true || c.Mode == 0 || changed == nil {`,
	},
	{
		name: "new-keyspace-is-not-divided", pitfall: "keyspaces", file: "scheduler/machine/keyspaces.go",
		old: `k.boundaries = append(k.boundaries, KeyspaceBoundaries(id)...)`, broken: `_ = id`,
	},
	{
		name: "grants-not-checked", pitfall: "keyspaces", file: "kv/commands/access.go",
		old: `err := rights.CheckKey(use, key); err != nil {`, broken: `err := rights.CheckKey(use, key); err != nil && false {`,
	},
	{
		name: "full-keyspace-refuses-deletes", pitfall: "keyspaces", file: "kv/commands/quota.go",
		old: `case uses.Adds > 0 && k.Full `, broken: `case q.Writes && k.Full `,
	},
	{
		name: "new-scheduler-opens-a-full-keyspace", pitfall: "keyspaces", file: "scheduler/machine/keyspace_limits.go",
		old: `case !u.Partial && u.Percent(quota)`, broken: `case u.Percent(quota)`,
	},
	{
		name: "keys-deleted-before-all-stores-reject", pitfall: "keyspaces", file: "scheduler/machine/keyspace_delete.go",
		old: `case !s.Silent(at.Now):`, broken: `case !s.Silent(at.Now) && purging:`,
		also: &bug{
			file: "scheduler/machine/keyspace_delete.go",
			old:  `case !purging && s.MayComeBack() &&`, broken: `case !purging && s.Silent(at.Now) && s.MayComeBack() &&`,
		},
	},
	{
		name: "id-of-a-deleted-keyspace-reused", pitfall: "keyspaces", file: "scheduler/machine/keyspaces.go",
		old: `last = max(last, k.deleted[n-1].Last)`, broken: `_ = n`,
	},
	{
		name: "deletion-reaches-the-neighbour", pitfall: "keyspaces", file: "kv/storage/purge/purge.go",
		old: `s.deletions(run, leading())`, broken: `s.deletions(registration.IDRun{First: run.First - 1, Last: run.Last}, leading())`,
	},
}
