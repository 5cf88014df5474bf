package node

import (
	"context"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/proto/registration"
)

// begun is the control plane of a bootstrapped cluster with these stores.
type begun struct {
	ControlPlane
	stores []*metapb.Store
}

func (begun) IsBootstrapped(context.Context) (bool, error) { return true, nil }

func (b begun) GetAllStores(context.Context) ([]*metapb.Store, error) { return b.stores, nil }

func TestWhoMayJoinInTTLMode(t *testing.T) {
	plain := func(id uint64) *metapb.Store { return &metapb.Store{Id: id, Address: "a:1"} }
	marked := func(id uint64) *metapb.Store { return registration.MarkTTL(plain(id), true) }
	const with, without = "set storage.enable-ttl = true", "set storage.enable-ttl = false"
	for name, c := range map[string]struct {
		id     uint64
		ttl    bool
		stores []*metapb.Store
		why    string // the expected reason; empty if the store may join
	}{
		"a new store as the others":                {0, true, []*metapb.Store{marked(1)}, ""},
		"a new store, and some have lost the mark": {0, true, []*metapb.Store{plain(1), marked(2)}, ""},
		"a new store without, among those with":    {0, false, []*metapb.Store{plain(1), marked(2)}, with},
		"a new store with, among those without":    {0, true, []*metapb.Store{plain(1), plain(2)}, without},
		"a refused one that tries again":           {3, true, []*metapb.Store{plain(1), plain(2)}, without},
		"a member, and all have lost the mark":     {2, true, []*metapb.Store{plain(1), plain(2)}, ""},
		"a member alone":                           {1, true, []*metapb.Store{plain(1)}, ""},
	} {
		cfg := config.Default()
		cfg.Storage.EnableTTL = c.ttl
		err := (&Node{cfg: cfg}).checkTTLMode(t.Context(), begun{stores: c.stores}, c.id)
		if c.why == "" {
			require.NoError(t, err, name)
		} else {
			require.ErrorContains(t, err, c.why, name)
		}
	}
}

// A value is deleted only when it has expired by the store's clock and by the scheduler's.
func TestNoSingleClockDeletesValues(t *testing.T) {
	const year = 365 * 24 * time.Hour
	right := time.Unix(1_700_000_000, 0)
	reclaimTime := func(own, schedulers time.Time) time.Time {
		n := &Node{options: options{wall: func() time.Time { return own }}}
		n.scheduler.calendar.hear(uint64(schedulers.UnixMilli())<<keys.LogicalBits, monotonic())
		return n.reclaimTime()
	}
	require.WithinDuration(t, right, reclaimTime(right.Add(year), right), time.Hour)
	require.Equal(t, right, reclaimTime(right, right.Add(year)))
	require.Less(t, reclaimTime(right, time.Unix(0, 0)), right.Add(-year), "the scheduler has not answered yet")
}

// Without the scheduler's time, a backup would count each remaining TTL from 1970.
func TestBackupsUseTheStoresClockUntilTheSchedulerAnswers(t *testing.T) {
	right := time.Unix(1_700_000_000, 0)
	n := &Node{options: options{wall: func() time.Time { return right }}}
	require.Equal(t, right, n.copyTime())
}
