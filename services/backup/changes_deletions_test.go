package backup

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/cdcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/watch"
)

// A log that was stopped at timestamp 20 learns at 50 that keyspace 1 is gone.
func TestDeletedKeyspaceIsNoGap(t *testing.T) {
	open := func(lastInGap uint32) *Changes {
		l := newLog(t)
		l.m.Data, l.m.Keyspaces = registration.KeyspaceData, []api.Keyspace{{ID: 1, Name: "leaves"}, {ID: 2, Name: "stays"}}
		keys := watch.Range{Start: keyspace.Prefix(keyspace.Txn, 1), End: keyspace.Prefix(keyspace.Txn, lastInGap+1)}
		h := chunkHeader{
			Name: chunkName{10, "a", 1, 60, true}.String(), Backup: l.m.ID, Keyspaces: l.m.Keyspaces[1:],
			Deleted: registration.KeyspaceIDs{{First: 1, Last: 1}}, Listed: 50,
		}
		data, err := encodeChunk(&h, []*cdcpb.Event_Row{gapRow(&watch.Gap{Range: keys, After: 20, Cause: "a deletion"})})
		require.NoError(t, err)
		l.write(h.Name, data)
		return l.open()
	}
	c := open(1)
	require.Nil(t, c.Gap(50, Selection{}))
	all, _ := c.keyspacesAt(50)
	require.Equal(t, c.m.Keyspaces[1:], all)
	require.NotNil(t, c.Gap(49, Selection{}), "the log lacks the keyspace's last writes")
	all, _ = c.keyspacesAt(20)
	require.Equal(t, c.m.Keyspaces, all)
	require.NotNil(t, open(2).Gap(50, Selection{}), "the gap also has keys of another keyspace")
}

// The advice for a deleted keyspace names the last moment that any generation has of it.
func TestLastMomentOfADeletedKeyspace(t *testing.T) {
	all := []api.Keyspace{{ID: 1, Name: "stays"}, {ID: 2, Name: "leaves"}, {ID: 3, Name: "behind"}, {ID: 4, Name: "brief"}}
	l := newLog(t)
	l.m.Data, l.m.Keyspaces = registration.KeyspaceData, all[:3]
	write := func(number, resolved uint64, h chunkHeader, rows ...*cdcpb.Event_Row) {
		h.Name, h.Backup = chunkName{10, "a", number, resolved, h.Deleted != nil}.String(), l.m.ID
		data, err := encodeChunk(&h, rows)
		require.NoError(t, err)
		l.write(h.Name, data)
	}
	keys := watch.Range{Start: keyspace.Prefix(keyspace.Txn, 3), End: keyspace.Prefix(keyspace.Txn, 4)}
	write(1, 20, chunkHeader{Keyspaces: all})
	write(2, 60, chunkHeader{Keyspaces: all[:1], Deleted: registration.KeyspaceIDs{{First: 2, Last: 4}}, Listed: 50},
		gapRow(&watch.Gap{Range: keys, After: 30, Cause: "a deletion"}))
	newer := newLog(t)
	newer.m.Data, newer.m.Keyspaces, newer.m.Timestamp = registration.KeyspaceData, all[:1], 70
	generation := func(l *testLog) *Generation {
		c := l.open()
		return &Generation{Timestamp: l.m.Timestamp, Complete: true, Interval: &Interval{l.m, c, l.m.Timestamp, c.End}}
	}
	for _, o := range []RestoreOptions{
		{Changes: l.open(), Until: 60},
		{Changes: newer.open(), Until: 70, Generations: []*Generation{generation(l), generation(newer)}},
	} {
		o.Step = func(string) {}
		r := restoring{RestoreOptions: o, keyspaces: all[:1]}
		for name, want := range map[string]string{
			"leaves": "--until 49 ", "brief": "--until 49 ", "behind": "--until 30 ", "typo": `no keyspace "typo"; it has stays`,
		} {
			require.ErrorContains(t, r.errNoKeyspace(t.Context(), Selection{Keyspace: name}), want)
		}
	}
}
