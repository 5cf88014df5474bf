package lease

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// On saturated stores, requests are slow, and many holders renew just when the sweeper probes their rows.
func TestLateRenewalsDelayNoExpiry(t *testing.T) {
	const leases, longTTL, tick = 2000, 30 * time.Second, 100 * time.Millisecond
	w, _ := swept(t)
	w.latency = 30 * time.Millisecond
	next := make([]time.Duration, leases)
	for i := range next {
		next[i] = w.now + w.upTo(longTTL/3)
	}
	w.spawn(func() { // one process writes the rows of all holders
		for ; ; w.pass(tick) {
			txn := Begin(w, w.allocate())
			for i := range next {
				if next[i] > w.now {
					continue
				}
				l := &lease{id: ID(i + 1), leaseValue: leaseValue{TTL: longTTL, Deadline: txn.deadline(longTTL)}}
				if !w.has(string(RowKey(l.id))) {
					txn.put(Living.entry(l.probeAt(), l.id.String()), nil)
				}
				txn.save(l)
				next[i] = w.now + longTTL*2/3 + w.upTo(longTTL/4)
			}
			w.write(txn.rows()...)
		}
	})
	w.pass(longTTL*5/6 - ttl)
	w.grant(leases+1, ttl, "lock")
	w.pass(ttl + 2*soon)
	require.False(t, w.has("lock"))
}

func TestTheRemovalOfManyLeasesSharesItsReads(t *testing.T) {
	const withKeys, without = 40, 40
	w := newWorld(t, 1)
	for id := ID(1); id <= withKeys+without; id++ {
		_, err := w.begin().Grant(t.Context(), id, ttl)
		require.NoError(t, err)
		if id <= withKeys {
			require.NoError(t, w.put(w.begin(), leased(id, fmt.Sprint("k", id))...))
		}
		require.NoError(t, w.begin().Revoke(t.Context(), id))
	}
	w.requests = 0
	_, err := NewSweeper(w, Ended, w.wall).Step(t.Context())
	require.NoError(t, err)
	require.Empty(t, w.present("k"))
	require.Empty(t, w.present(string(Rows().Start)))
	require.Equal(t, withKeys+6, w.requests, "only the scan for its keys is a lease's own request")
}
