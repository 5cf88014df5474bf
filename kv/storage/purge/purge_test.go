package purge

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
)

func TestOnlyTheKeysOfDeletedKeyspacesAreDeleted(t *testing.T) {
	db := memdb.New()
	write := func(change func(engine.Batch)) {
		b := db.NewBatch()
		change(b)
		require.NoError(t, b.Commit(false))
		require.NoError(t, b.Close())
	}
	key := func(m keyspace.Mode, id uint32, user string) []byte {
		return keys.EncodeBytes(nil, append(keyspace.Prefix(m, id), user...))
	}
	write(func(b engine.Batch) {
		for _, id := range []uint32{1, 2, 4} {
			b.Put(engine.Default, key(keyspace.Raw, id, ""), nil)
			b.Put(engine.Lock, key(keyspace.Txn, id, "z"), nil)
		}
	})
	c := &registration.Cluster{
		Data: registration.KeyspaceData, DeletedKeyspaces: registration.KeyspaceIDs{{First: 2, Last: 3}},
		Keyspaces: []registration.Keyspace{{ID: 1}, {ID: 2}, {ID: 3}, {ID: 5, Archived: true}},
	}
	middle := key(keyspace.Txn, 2, "m")
	led := []*metapb.Region{{Id: 7, EndKey: middle}}
	look := func() Found {
		found, err := Look(db, c, func() []*metapb.Region { return led })
		require.NoError(t, err)
		return found
	}
	deleteAll := func(region uint64, want storage.Modify) {
		found := look()
		require.Equal(t, []uint32{3}, found.Purged)
		require.Len(t, found.Deletions, 1)
		require.Equal(t, region, found.Deletions[0].Target.RegionID)
		require.Equal(t, []storage.Modify{want}, found.Deletions[0].Writes)
		write(func(b engine.Batch) { b.DeleteRange(want.CF, want.Key, want.Value) })
	}
	deleteAll(7, storage.Modify{
		Op: storage.DeleteRange, CF: engine.Default, Key: key(keyspace.Raw, 2, ""), Value: key(keyspace.Raw, 4, ""),
	})
	before := look()
	require.Equal(t, Found{Left: c.DeletedKeyspaces, Purged: []uint32{3}}, before, "another store leads the lock's region")
	require.Equal(t, registration.KeyspaceIDs{{First: 3, Last: 3}}, before.Emptied(Found{}))
	require.Empty(t, before.Emptied(before))

	led = append(led, &metapb.Region{Id: 8, StartKey: middle})
	c.Data = registration.RawData
	require.Zero(t, look(), "these are users' keys of version 1")
	c.Data = registration.KeyspaceData
	deleteAll(8, storage.Modify{Op: storage.DeleteRange, CF: engine.Lock, Key: middle, Value: key(keyspace.Txn, 4, "")})
	require.Equal(t, Found{Purged: []uint32{2, 3}}, look())
	require.Equal(t, c.DeletedKeyspaces, look().Emptied(before))
}

func TestRegionsInsideDeletedKeyspaces(t *testing.T) {
	deleted := registration.KeyspaceIDs{{First: 2, Last: 3}}
	at := func(id uint32) []byte { return keys.EncodeBytes(nil, keyspace.Prefix(keyspace.Txn, id)) }
	require.True(t, Inside(deleted, &metapb.Region{StartKey: at(2), EndKey: at(3)}))
	require.True(t, Inside(deleted, &metapb.Region{StartKey: at(2), EndKey: at(4)}))
	require.False(t, Inside(deleted, &metapb.Region{StartKey: at(1), EndKey: at(3)}))
	require.False(t, Inside(deleted, &metapb.Region{StartKey: at(3), EndKey: at(5)}))
	require.False(t, Inside(deleted, &metapb.Region{StartKey: at(3)}))
}

func TestEmptyRunsAreErasedOnce(t *testing.T) {
	type ids = registration.KeyspaceIDs
	run := func(first, last uint32) registration.IDRun { return registration.IDRun{First: first, Last: last} }
	deleted := ids{run(1, 1), run(3, 4), run(6, 6), run(8, 9), run(11, 11)}
	erased, due := Found{Left: ids{run(8, 9), run(11, 11)}}.Unerased(deleted, ids{run(1, 1), run(3, 3), run(8, 9)})
	require.Equal(t, ids{run(1, 1)}, erased)
	require.Equal(t, ids{run(3, 4), run(6, 6)}, due)
	_, due = Found{}.Unerased(deleted, erased.With(due...))
	require.Equal(t, ids{run(8, 9), run(11, 11)}, due)

	deleted = ids{run(1, 2)} // a recovered scheduler has forgotten that 3 is deleted
	erased, due = Found{}.Unerased(deleted, ids{run(1, 3)})
	_, due = Found{}.Unerased(deleted, erased.With(due...))
	require.Empty(t, due)
}
