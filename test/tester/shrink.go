package tester

import (
	"encoding/json"
	"iter"
	"slices"
	"time"
)

// Shrink returns the smallest plan that it finds until a deadline, and for which fails reports true.
func Shrink(p Plan, deadline time.Time, fails func(Plan) bool) Plan {
	for n, shrunk := 0, false; time.Now().Before(deadline); {
		smaller, ok := p.edited(n)
		switch {
		case !ok && !shrunk:
			return p
		case !ok:
			n, shrunk = 0, false
		case fails(smaller):
			p, shrunk = smaller, true
		default:
			n++
		}
	}
	return p
}

// edited returns a copy of the plan with its nth edit, if it has that many.
func (p *Plan) edited(n int) (edited Plan, ok bool) {
	_ = json.Unmarshal(p.JSON(), &edited) // plain data
	for edit := range edited.edits() {
		n--
		if n < 0 {
			edit()
			return edited, true
		}
	}
	return edited, false
}

// edits returns the ways to make a plan simpler, those that remove most first.
func (p *Plan) edits() iter.Seq[func()] {
	var e editor
	reset(&e, &p.Cluster, Shape{Stores: p.Cluster.Stores})
	clearAll(&e, &p.Events)
	clearAll(&e, &p.Splits)
	remove(&e, &p.Programs, 1)
	for i := range p.Programs {
		remove(&e, &p.Programs[i].Threads, 1)
	}
	remove(&e, &p.Events, 0)
	remove(&e, &p.Splits, 0)
	for i := range p.Programs {
		program := &p.Programs[i]
		reset(&e, &program.Close, 0)
		reset(&e, &program.Kill, 0)
		for j := range program.Threads {
			t := &program.Threads[j]
			remove(&e, &t.Calls, 1)
			reset(&e, &t.Copies, (t.Copies+1)/2)
			reset(&e, &t.Rounds, 1)
		}
	}
	p.eachCall(func(c *Call) {
		remove(&e, &c.Body, 0)
		remove(&e, &c.Steps, 1)
		reset(&e, &c.Ending, Ending{})
		reset(&e, &c.Release, Ending{})
		reset(&e, &c.Careless, false)
		reset(&e, &c.Twice, false)
		for i := range c.Steps {
			s := &c.Steps[i]
			remove(&e, &s.Keys, 1)
			reset(&e, &s.Count, (s.Count+1)/2)
			reset(&e, &s.Size, min(s.Size, max(24, s.Size/2)))
		}
	})
	s := &p.Cluster
	for _, flag := range []*bool{&s.TLS, &s.SmallRegions, &s.SmallAnswers, &s.MemoryLocks, &s.Previous} {
		reset(&e, flag, false)
	}
	reset(&e, &s.Cores, 0)
	reset(&e, &s.Delay, 0)
	reset(&e, &s.Requests, 0)
	if !p.has(outages...) && !p.Cluster.Previous {
		reset(&e, &p.Cluster.Stores, 1)
	}
	return slices.Values(e)
}

type editor []func()

func reset[T comparable](e *editor, field *T, to T) {
	if *field != to {
		*e = append(*e, func() { *field = to })
	}
}

func clearAll[T any](e *editor, list *[]T) {
	if len(*list) > 1 {
		*e = append(*e, func() { *list = nil })
	}
}

// remove adds an edit for each item of a list, which removes that item. It adds none unless the list has more
// than least items.
func remove[T any](e *editor, list *[]T, least int) {
	for i := range *list {
		if len(*list) > least {
			*e = append(*e, func() { *list = slices.Delete(*list, i, i+1) })
		}
	}
}
