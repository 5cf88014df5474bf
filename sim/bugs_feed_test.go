package sim

// feedBugs are deliberate bugs in change feeds.
var feedBugs = []bug{
	{
		name: "feed-drops-kept-changes", pitfall: "T-feeds", file: "kv/feed/feed.go",
		old:    `		if r.Index > p.Index && (`,
		broken: `		if false && (`,
	},
	{
		name: "feed-sends-pages-early", pitfall: "T-feeds", file: "kv/feed/feed.go",
		old:    `	if p == nil || f.seen < p.Index {`,
		broken: `	if p == nil {`,
	},
	{
		name: "feed-waits-for-the-newest-pair", pitfall: "T-feeds", file: "kv/feed/machine.go",
		old:    `		in.ahead = append(in.ahead, p)`,
		broken: `		in.ahead = []Pair{p}`,
	},
	{
		name: "feed-resolves-ahead-of-its-log", pitfall: "T-feeds", file: "kv/feed/machine.go",
		old:    `p.Index <= in.seen && `,
		broken: ``,
		also:   &bug{file: "kv/feed/feed.go", old: ` || index > f.seen`, broken: ``},
	},
}
