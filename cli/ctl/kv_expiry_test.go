//go:build e2e

package ctl

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/shoaltest"
)

func TestKeysThatMustExpireStayThatWay(t *testing.T) {
	pd := shoaltest.Start(t, shoaltest.Stores(1)).PD()
	t.Setenv(endpointsVariable, pd)
	for _, name := range []string{"from", "to"} {
		ctl(t, "keyspace", "create", name)
	}
	for _, set := range []string{"--txn", "--txn=false"} {
		t.Run(set, func(t *testing.T) {
			kv := func(line string) string { return ctl(t, strings.Fields("kv "+line+" "+set)...) }
			expires := func(key, keyspace string) {
				left, err := time.ParseDuration(strings.TrimSpace(kv("ttl " + key + " --keyspace " + keyspace)))
				require.NoError(t, err, key)
				require.InDelta(t, time.Hour, left, float64(5*time.Minute), key)
			}
			kv("put hits 1 --ttl 1h --keyspace from")
			kv("put again 1 --ttl 1h --keyspace from")
			kv("put again 1 --keyspace from")
			require.Equal(t, "2\n", kv("add hits --keyspace from"))
			require.Equal(t, "2\n", kv("add again --keyspace from"))
			expires("hits", "from")
			for _, name := range []string{"rows.csv", "rows.ndjson"} {
				file := filepath.Join(t.TempDir(), name)
				kv("export " + file + " --keyspace from")
				kv("del --all --keyspace to")
				require.Regexp(t, "would be permanent.*run again without --ingest",
					errorOf(t, "kv import "+file+" --ingest --keyspace to "+set))
				kv("import " + file + " --keyspace to")
				expires("hits", "to")
				require.Equal(t, "no time to live\n", kv("ttl again --keyspace to"))
			}
		})
	}

	db, err := shoal.Open(t.Context(), []string{pd}, shoal.Options{Keyspace: "from"})
	require.NoError(t, err)
	defer db.Close()
	lease, err := db.NewLease(t.Context(), time.Minute)
	require.NoError(t, err)
	require.NoError(t, db.Put(t.Context(), []byte("member"), []byte("1"), shoal.WithLease(lease)))
	_, err = runWith("max member 7\nmin hits 0\n", "kv", "atomic", "--keyspace", "from")
	require.NoError(t, err)
	exported := ctl(t, "kv", "export", "-", "--format", "csv", "--keyspace", "from", "--txn")
	require.Regexp(t, `^key:escaped,value:escaped,expires:rfc3339\nagain,2,\nhits,0,2\S+Z\n$`, exported)
	require.Equal(t, "key:escaped,value:escaped\n",
		ctl(t, "kv", "export", "-", "--format", "csv", "--keyspace", "from", "--txn", "--prefix", "other/"))
}
