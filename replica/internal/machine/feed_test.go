package machine

import (
	"testing"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
)

// The Applier uses the feed only while it has all commands, and applies each one once.
func TestFeed(t *testing.T) {
	db, m, f := memdb.New(), new(text), new(Feed)
	a, at := NewApplier(1, m), Position{Term: 6}
	report := func(o apply.Observed) { require.NoError(t, f.Report(&o)) }
	write := func(command string) {
		at.Number++
		all := []Command{{Data: []byte(command)}}
		commitAll(t, db, 1, at, 1, all)
		report(apply.Observed{Write: part(1, at, &metapb.RegionEpoch{Version: 1}, 1, all).Body})
		report(apply.Observed{Index: at.Number}) // the end of the batch
	}
	read := func() {
		snap := db.NewSnapshot()
		defer func() { require.NoError(t, snap.Close()) }()
		for more := true; more; {
			p, err := a.Advance(snap, 1<<20)
			require.NoError(t, err)
			more = p.More
		}
	}
	follow := func(complete bool) {
		writes, index, have := f.Take()
		require.Equal(t, complete, have)
		if !complete {
			read()
			return
		}
		p, err := a.Follow(writes, index)
		require.NoError(t, err)
		require.False(t, p.More)
		require.Equal(t, at.Number, p.Index)
	}
	write("a")
	follow(false)
	follow(false)
	report(apply.Observed{Begun: new(metapb.Region)})
	write("b")
	follow(false)
	write("c")
	write("d")
	follow(true)
	follow(true)

	write("e")
	read()
	write("f")
	follow(true)
	require.Equal(t, "abcdef", m.String())

	report(apply.Observed{Index: 100}) // the entry of a new leader
	follow(false)
	write(string(make([]byte, maxFeed+1)))
	write("g")
	follow(false)
	write("h")
	follow(true)
	report(apply.Observed{Ended: errors.New("replaced")})
	follow(false)
	require.Equal(t, "gh", m.String()[len("abcdef")+maxFeed+1:])

	restore := Write{Position{6, 100}, appendAll(nil, []Command{{Kind: Restore}}, 1)}
	p, err := a.Follow([]Write{{Position{6, 99}, appendAll(nil, []Command{{Data: []byte("i")}}, 1)}, restore}, 100)
	require.NoError(t, err)
	require.True(t, p.More, "uploaded parts are in the engine")
	require.Zero(t, p.Index)
	require.Len(t, p.Results, 1)
}
