package machine

import (
	"encoding/binary"
	"slices"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
)

// Feed passes committed commands from the raftstore to the Applier through memory. Reading them from the data
// engine costs several times as much, because every small batch needs a snapshot and an iterator.
//
// The raftstore reports every write of an observed region, after it is in the engine (op_observe.go). While
// the feed has all writes since the last Take, the Applier uses them (Follow). Otherwise it reads the engine
// (Advance), and skips what the feed repeats. That is so at the start, after the region's data were replaced,
// if the state machine is far behind, and after entries without commands, such as that of a new leader.
type Feed struct {
	// observed is set while the raftstore reports all writes, and complete while writes has all of them.
	observed, complete bool
	writes             []Write
	size               int
	// wrote is set if the reports of the present batch had commands.
	wrote bool
	// index is that of the last log entry of which the raftstore has reported everything.
	index uint64
}

// Write is a value in the group's data, with one or more commands.
type Write struct {
	At    Position
	Value []byte
}

// maxFeed limits the bytes that wait in a feed.
const maxFeed = 1 << 20

// Report receives a report of the raftstore, in their order. An error means that the group's data are
// damaged.
func (f *Feed) Report(o *apply.Observed) error {
	switch {
	case o.Begun != nil || o.Ended != nil:
		f.observed = o.Begun != nil
		f.drop()
	case o.Write != nil:
		f.wrote = true
		if f.complete {
			return f.add(o.Write)
		}
	default: // the end of a batch
		if !f.wrote {
			f.drop()
		}
		f.wrote, f.index = false, o.Index
	}
	return nil
}

// Observed reports whether the raftstore reports the region's writes.
func (f *Feed) Observed() bool { return f.observed }

func (f *Feed) drop() { f.complete, f.writes, f.size = false, nil, 0 }

func (f *Feed) add(body []byte) error {
	return entry.DecodeOps(body, func(_ entry.Op, _ engine.CF, key, value []byte) error {
		if !f.complete || len(key) <= wordSize || key[wordSize] != commandTag {
			return nil
		}
		at, err := positionIn(key)
		f.writes, f.size = append(f.writes, Write{at, slices.Clone(value)}), f.size+len(value)
		if f.size > maxFeed {
			f.drop()
		}
		return err
	})
}

// Take returns the writes since the last call, which have all of the log up to index. Without complete, the
// caller must read the engine instead, from a snapshot that it takes after this call.
func (f *Feed) Take() (writes []Write, index uint64, complete bool) {
	writes, complete = f.writes, f.complete
	f.writes, f.size, f.complete = nil, 0, f.observed
	return writes, f.index, complete
}

// Follow applies writes from a Feed up to an index of the log. More is set if the caller must call Advance
// for the rest.
func (a *Applier) Follow(writes []Write, index uint64) (p Progress, err error) {
	p.Results = a.reuse()
	defer func() { a.results = p.Results }()
	for _, w := range writes {
		if !a.state.At.Before(w.At) {
			continue
		}
		if restores(w.Value) {
			p.More = true
			break
		}
		if err := a.applyValue(nil, w.At, w.Value, &p.Results); err != nil {
			return p, err
		}
	}
	if !p.More {
		p.Index = index
	}
	if err := a.flush(&p.Results); err != nil {
		return p, err
	}
	return p, a.checkReached(p.Index)
}

// restores reports whether a value is a command that needs uploaded parts.
func restores(value []byte) bool {
	return len(value) > wordSize && binary.BigEndian.Uint64(value)&special != 0 &&
		Kind(value[wordSize]&^extended) == Restore
}
