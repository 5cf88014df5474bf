package machine

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// tenants is a cluster with the keyspaces shop and bank.
type tenants struct {
	*testing.T
	d          durable
	m          *Term
	shop, bank uint32
}

func newTenants(t *testing.T) *tenants {
	d, _ := unused(t)
	d.write([]Op{dataOp(registration.KeyspaceData)})
	m := d.load(t, now())
	return &tenants{t, d, m, create(t, d, m, "shop"), create(t, d, m, "bank")}
}

func hour(n int) uint64 { return later(time.Duration(n) * time.Hour).Timestamp }

// hold reports a consumer with a hold of ten hours.
func (c *tenants) hold(space, name string, position int) error {
	h := api.Hold{Name: name, Position: hour(position), HoldSeconds: 10 * 3600}
	s, err := c.m.HoldChanges(space, h, later(time.Duration(position)*time.Hour))
	if s != nil {
		c.d.save(c, s, err)
	}
	return err
}

// begin begins a gc that keeps one hour, and finish ends it.
func (c *tenants) begin(at int) {
	s, err := c.m.BeginGC(time.Hour, later(time.Duration(at)*time.Hour))
	c.d.save(c, s, err)
}

func (c *tenants) finish() {
	hear(c.T, c.m, c.m.TxnSafePoint(), now())
	c.d.save(c, c.m.EndGC(0, nil), nil)
}

// collectible returns the GC safe points that the stores use for shop and bank.
func (c *tenants) collectible() [2]uint64 {
	told := c.m.ClusterLevel()
	of := func(id uint32) uint64 { return told.GCPoint(keyspace.Range(keyspace.Txn, id)) }
	return [2]uint64{of(c.shop), of(c.bank)}
}

func (c *tenants) state(at int) api.ConsumerState {
	return c.m.Consumers(later(time.Duration(at) * time.Hour))[0].State
}

func TestAConsumerHoldsItsKeyspaceUntilItsHoldEnds(t *testing.T) {
	c := newTenants(t)
	require.NoError(t, c.hold("shop", "mailer", 1))
	c.begin(5)
	c.finish()
	require.Equal(t, [2]uint64{hour(1), hour(4)}, c.collectible())
	require.Equal(t, api.ConsumerHeld, c.state(5))
	require.Equal(t, errcode.TooOld, errcode.Of(c.hold("bank", "mailer", 3)))
	require.NoError(t, c.hold("shop", "late", 3), "the changes of its keyspace are complete")

	c.m = c.d.load(t, now())
	require.Equal(t, hour(1), c.m.OldestHeld("shop"), "the next leader knows it")
	c.d.save(t, c.m.ForgetConsumer("shop", "late"), nil)
	require.NoError(t, c.hold("shop", "mailer", 2))
	c.begin(9)
	require.Zero(t, c.collectible()[0], "a store may still accept a feed from the first hour")
	c.finish()
	require.Equal(t, [2]uint64{hour(2), hour(8)}, c.collectible())
	require.Equal(t, api.ConsumerBehind, c.state(9))
	require.Equal(t, api.ConsumerExpired, c.state(13))

	c.begin(13)
	require.Zero(t, c.collectible()[0], "a store may not know that the hold has ended")
	c.finish()
	require.Equal(t, [2]uint64{hour(12), hour(12)}, c.collectible())
	require.Equal(t, api.ConsumerLost, c.state(13))
	require.Equal(t, errcode.TooOld, errcode.Of(c.hold("shop", "mailer", 2)))
	c.begin(14)
	require.Empty(t, c.m.ClusterLevel().Held)
	require.Empty(t, c.d.load(t, now()).ClusterLevel().Held)
}

func TestAConsumerOutsideOfKeyspacesHoldsNoKeyspace(t *testing.T) {
	c := newTenants(t)
	require.NoError(t, c.hold("", "mailer", 1))
	c.begin(5)
	c.finish()
	require.Equal(t, [2]uint64{hour(4), hour(4)}, c.collectible())
	told := c.m.ClusterLevel()
	require.Equal(t, hour(1), told.GCPoint([]byte("a"), []byte("b")))
	told.Data = registration.TxnData // x is an ordinary letter there
	require.Equal(t, hour(1), told.GCPoint(keyspace.Range(keyspace.Txn, c.shop)))
}

func TestTheLimitsOfConsumers(t *testing.T) {
	c := newTenants(t)
	for i := range maxConsumersOfKeyspace {
		require.NoError(t, c.hold("shop", fmt.Sprint(i), 1))
	}
	require.ErrorContains(t, c.hold("shop", "more", 1), "can have 100 consumers")
	require.NoError(t, c.hold("shop", "7", 2))
	require.NoError(t, c.hold("bank", "more", 1))
	require.ErrorContains(t, c.hold("none", "a", 1), "no transactions in a keyspace")
	require.ErrorContains(t, c.hold("bank", "a/b", 1), "cannot be the name")
	_, err := c.m.HoldChanges("bank", api.Hold{Name: "long", Position: hour(0), HoldSeconds: 8 * 24 * 3600}, now())
	require.ErrorContains(t, err, "to 7 days")
	c.m.finished = feature.Consumers.Level - 1
	require.Equal(t, errcode.Unsupported, errcode.Of(c.hold("bank", "early", 1)))
}

func TestHoldsSurviveTheLossOfTheSchedulers(t *testing.T) {
	record := func(id, point, held uint64) registration.Record {
		heard := registration.Cluster{IDBound: 9, Data: registration.TxnData, TxnSafePoint: point}
		heard.Held = registration.Held{keyspace.NoSpace: held}
		return registration.Record{ClusterID: 7, StoreID: id, Heard: heard}
	}
	_, ops, err := Recovered([]registration.Record{record(1, 90, 40), record(2, 80, 30)}, t0)
	require.NoError(t, err)
	d := durable{}
	d.write(ops)
	require.EqualValues(t, 40, d.load(t, now()).OldestHeld(""))
}
