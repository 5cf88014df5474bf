package sim

// diskBugs are deliberate bugs in the handling of full disks, and in the raft log's files.
var diskBugs = []bug{
	{
		name: "commit-waits-for-room", pitfall: "full disks", file: "kv/raftstore/machine/op_write.go",
		old:    `ps.checkRoom(p, &pr.Part, pr.AllowedOn)`,
		broken: `ps.checkRoom(p, &pr.Part, 0)`,
	},
	{
		name: "needed-entries-wait-for-room", pitfall: "full disks", file: "kv/raftstore/machine/diskbudget/diskbudget.go",
		old:    `if !needed || size > reserve {`,
		broken: `if size > 0 {`,
	},
	{
		name: "no-snapshots-for-full-stores", pitfall: "full disks", file: "kv/raftstore/diskspace/diskspace.go",
		old:    `return max(b.Data(), b.above(0)/8)`,
		broken: `return b.Data()`,
		also: &bug{
			file:   "kv/raftstore/diskfull.go",
			old:    `SetUrgentRoom(b.Urgent())`,
			broken: `SetUrgentRoom(0)`,
		},
	},
	{
		name: "snapshots-use-up-the-reserve", pitfall: "full disks", file: "kv/raftstore/diskfull.go",
		old:    `SetRoom(b.Snapshots())`,
		broken: `SetRoom(b.Snapshots() << 20)`,
	},
	{
		name: "loads-use-up-the-reserve", pitfall: "full disks", file: "kv/storage/raftkv/tables.go",
		old:    `if s.router.Full() {`,
		broken: `if s.router.Full() && regionID == 0 {`,
	},
	{
		name: "log-kept-for-full-stores", pitfall: "full disks", file: "kv/raftstore/machine/op_compact.go",
		old:    `if pr.PendingSnapshot == 0 && co.smallerThanLog(p, id, has) {`,
		broken: `if pr.PendingSnapshot == 0 && co.smallerThanLog(p, id, has) && id == 0 {`,
	},
	{
		name: "log-not-always-synced", pitfall: "S22", file: "kv/raftstore/segmentlog/log.go",
		old:    `if l.fault == nil && sync {`,
		broken: `if l.fault == nil && sync && l.number%4 > 0 {`,
	},
	{
		name: "needed-segment-freed", pitfall: "S22", file: "kv/raftstore/segmentlog/segments.go",
		old:    `for len(s.live) > 1 && s.live[0].life == 0 {`,
		broken: `for len(s.live) > 1 && s.live[0].life <= 1 {`,
	},
	{
		name: "page-cache-is-trusted", pitfall: "S22", file: "kv/raftstore/segmentlog/recover.go",
		old:    `if from < seg.end {`,
		broken: `if from < 0 {`,
	},
	{
		name: "damage-is-a-torn-tail", pitfall: "S22", file: "kv/raftstore/segmentlog/damage.go",
		old:    `return begun, found.Record != nil,`,
		broken: `return begun, found.At < 0,`,
	},
}
