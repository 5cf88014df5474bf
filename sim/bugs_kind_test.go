package sim

// kindPitfall is the invariant that changes of the kind of data must keep.
const kindPitfall = "T15"

// kindBugs are mistakes in these changes.
var kindBugs = []bug{
	{
		name: "served-while-emptying", pitfall: kindPitfall, file: "kv/datakind/machine.go",
		old: `	case m.emptying != 0:`, broken: `	case m.emptying != 0 && m.held != "":`,
	},
	{
		name: "locks-are-no-data", pitfall: kindPitfall, file: "kv/datakind/survey.go",
		old: `case key == nil:`, broken: `case key == nil || cf == engine.Lock:`,
	},
}
