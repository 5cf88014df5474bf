package history

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/proto/usage"
	"github.com/shoal-kv/shoal/scheduler/api"
)

func TestContentionOfTheLastMinutes(t *testing.T) {
	var h History
	began := time.Unix(1e9, 0)
	report := func(store uint64, after time.Duration, keys ...registration.ContendedKey) {
		h.Add(Report{At: began.Add(after), Store: store, Activity: &registration.Activity{Uptime: after, Contended: keys}})
	}
	plain := registration.ContendedKey{Keyspace: usage.NoKeyspace, Key: []byte("a"), Region: 2, Waits: 3, Waited: time.Second}
	tenant := registration.ContendedKey{Keyspace: 7, Key: []byte("a"), Region: 3, Conflicts: 150}
	report(1, 0, plain, tenant)
	plain.Region = 4 // after a split, another store leads the key
	report(2, time.Minute, plain)
	report(2, time.Minute, plain) // a repeated heartbeat
	require.Equal(t, []api.ContendedKey{
		{Key: "61", Region: 4, Waits: 6, WaitedSeconds: 2},
		{KeyspaceID: &tenant.Keyspace, Key: "61", Region: 3, Conflicts: 150},
	}, h.Contention(began.Add(time.Minute), 10).Keys)
	require.Equal(t, []api.ContendedKey{{Key: "61", Region: 4, Waits: 3, WaitedSeconds: 1}},
		h.Contention(began.Add(contentionSpan+time.Second), 10).Keys)
}
