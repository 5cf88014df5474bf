package meta

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	bolt "go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// A scheduler without encryption must not take anything for data keys: it would refuse to start.
func TestKeysOnDisk(t *testing.T) {
	file := filepath.Join(t.TempDir(), "db")
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	saved, err := keysOnDisk(file)
	require.NoError(t, err, "an empty file")
	require.Nil(t, saved)

	for revision, c := range []struct{ key, value, want string }{
		{"schedule/rule/" + keysKey, "a rule", ""},
		{keysKey, "the keys", "the keys"},
		{"gc/safe_point/service/" + keysKey, "a safe point", "the keys"},
		{keysKey, "", ""},
	} {
		db, err := bolt.Open(file, 0o600, &bolt.Options{NoSync: true})
		require.NoError(t, err)
		require.NoError(t, db.Update(func(tx *bolt.Tx) error {
			revisions, err := tx.CreateBucketIfNotExists([]byte("key"))
			require.NoError(t, err)
			stored, err := (&mvccpb.KeyValue{Key: []byte(keyIn(7, c.key)), Value: []byte(c.value)}).Marshal()
			require.NoError(t, err)
			return revisions.Put([]byte{byte(revision)}, stored)
		}))
		require.NoError(t, db.Close())
		saved, err := keysOnDisk(file)
		require.NoError(t, err)
		require.Equal(t, c.want, string(saved), c.key)
	}
}
