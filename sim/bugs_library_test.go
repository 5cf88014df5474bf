package sim

// libraryPitfall marks the bugs of package replica, which the runs of package replicatest must detect.
const libraryPitfall = "library"

// libraryBugs are deliberate bugs in Restore and Change of package replica.
var libraryBugs = []bug{
	{
		name: "restored-backup-is-skipped", pitfall: libraryPitfall, file: "replica/internal/machine/snapshot.go",
		old:    `head.Index == a.stored && a.stored > 0 && !restored`,
		broken: `head.Index == a.stored`,
	},
	{
		name: "refused-backup-stays", pitfall: libraryPitfall, file: "replica/internal/machine/restore.go",
		old:    `	a.tried, a.partial = true, true`,
		broken: ``,
	},
	{
		name: "removed-peer-returns", pitfall: libraryPitfall, file: "replica/internal/machine/members.go",
		old:    `return firstPeers + r.RegionEpoch.ConfVer }`,
		broken: `return firstPeers + uint64(len(r.Peers)) }`,
	},
}
