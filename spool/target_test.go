package spool

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/spool/queue"
)

type identified struct {
	*fakeClient
	as identity
}

func (c identified) identity() identity { return c.as }

func TestKeptRowsGoOnlyToTheirOwnKeys(t *testing.T) {
	at := func(cluster uint64, keyspace uint32, whole, keys uint64) identity {
		target := queue.Target{Cluster: cluster, Keyspace: keyspace}
		return identity{Target: target, whole: api.Origin{Cluster: whole}, keys: api.Origin{Cluster: keys}}
	}
	own := at(1, 1, 0, 0)
	for name, c := range map[string]struct {
		before, after identity
		want          string
	}{
		"the same keyspace":           {own, own, "written"},
		"rows of an earlier release":  {identity{}, own, "written"},
		"a successor":                 {own, at(1, 2, 0, 0), "refused"},
		"an empty cluster":            {own, at(2, 1, 0, 0), "purged"},
		"the restore of a third one":  {own, at(2, 1, 3, 3), "purged"},
		"a restore":                   {own, at(2, 5, 1, 1), "written"},
		"a successor after a restore": {own, at(2, 5, 1, 0), "refused"},
	} {
		t.Run(name, func(t *testing.T) {
			stores, disk := newFakeStores(1), newDisk()
			start := func(as identity) *process {
				killed, o := new(atomic.Bool), Options{MaxSize: 1 << 20, RetryInterval: time.Millisecond}
				s, err := open(o, disk, func(context.Context) (cluster, error) {
					return identified{&fakeClient{stores, killed}, as}, nil
				})
				require.NoError(t, err)
				return &process{s, disk, killed}
			}
			stores.setDown('0', true)
			p := start(c.before)
			p.connected(t)
			p.keeps(t, row("0", "v"))
			disk = p.kill(rand.New(rand.NewPCG(1, 1)))
			stores.setDown('0', false)
			p = start(c.after)
			defer p.Close()
			if c.want == "purged" { // the row waits until an administrator gives it up
				require.Eventually(t, func() bool { return isForeign(p.unreachable()) }, time.Minute, time.Millisecond)
				require.NoError(t, p.queue.Purge())
			}
			lost := p.emptied(t).Lost
			require.Equal(t, c.want == "written", len(stores.history("0")) == 1)
			require.Equal(t, c.want != "written", lost[c.want] == 1)
		})
	}
}
