package tester

import (
	"fmt"
	"slices"
)

// A late answer does harm only if other requests overtake it, and only if the store's state changes
// meanwhile. The other programs seldom achieve that: each of their threads waits for a late answer too.

// addOvertakers adds a program with a writer and a reader for each of some keys, which lie in regions of
// their own. A series of splits shortens these regions again and again.
func (g *generator) addOvertakers(p *Plan, duration Micros) {
	const keys, splits, pause = 8, 60, 30 * millisecond
	key := func(i int) Key { return Key(fmt.Sprint("o", i%keys)) }
	program := Program{Client: goClient, For: duration + 2*splits*pause}
	for i := range keys {
		get := Step{Op: "get", Keys: []Key{key(i)}}
		write := Call{Op: "update", Steps: []Step{get, {Op: "put", Keys: get.Keys, Size: 24}}}
		read := Call{Op: "view", Steps: []Step{get, {Op: "pause", Time: 5 * millisecond}}}
		program.Threads = append(program.Threads,
			Thread{Copies: 1, Rounds: 1000, Calls: []Call{write}}, Thread{Copies: 1, Rounds: 1000, Calls: []Call{read}})
		p.Splits = append(p.Splits, key(i))
	}
	p.Programs = append(p.Programs, program)
	series := make([]Event, splits)
	for i := range series {
		at := Key(fmt.Sprintf("%s/%02d", key(g.IntN(keys)), splits-i))
		series[i] = Event{What: "split", After: g.micros(pause/10, pause), Key: at}
	}
	p.Events = slices.Concat(series, p.Events)
}
