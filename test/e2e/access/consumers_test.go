//go:build e2e

package access

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/test/testkit/process"
)

// A hold needs the right to write its keyspace, and no other right.
func TestGrantsForConsumers(t *testing.T) {
	c := start(t, process.Setup{Schedulers: 1, Stores: 1, StoreFlags: quickHeartbeats(t)})
	for _, command := range []string{
		"keyspace create shop", "keyspace create bank", "access grant root admin", "access grant shop write --keyspace shop",
		"access grant shop read --keyspace bank", "access audit", "access enforce",
	} {
		c.Run(append([]string{"ctl"}, strings.Fields(command)...)...)
	}
	begin := func(keyspace string) error {
		o := shoal.Options{Keyspace: keyspace}
		o.TLS.CA, o.TLS.Cert, o.TLS.Key = c.shop.CA, c.shop.Cert, c.shop.Key
		db, err := shoal.Open(t.Context(), c.Endpoints(), o)
		require.NoError(t, err)
		defer db.Close()
		for b, err := range db.Watch(t.Context(), shoal.Range{}, 0, shoal.Named("mailer")) {
			if err != nil {
				return err
			}
			return db.Ack(t.Context(), b)
		}
		return nil
	}
	require.Eventually(t, func() bool { return begin("shop") == nil }, testTimeout, 100*time.Millisecond)
	require.ErrorIs(t, begin("bank"), shoal.ErrDenied)
	require.Contains(t, c.Run("ctl", "consumer", "list"), "1 consumer")

	out, err := c.asShop("consumer", "list", "--keyspace", "shop", "-o", "json")
	require.NoError(t, err, out)
	require.Contains(t, out, `"name": "mailer"`)
	out, _ = c.asShop("consumer", "list")
	require.Contains(t, out, "needs the right monitor")
	out, err = c.asShop("consumer", "delete", "mailer", "--keyspace", "shop")
	require.NoError(t, err, out)
	out, _ = c.asShop("consumer", "delete", "mailer", "--keyspace", "shop")
	require.Contains(t, out, `there is no consumer "mailer"`)
	records := c.Run("ctl", "audit-log", "-o", "json")
	require.Contains(t, records, "/consumers/hold/shop")
	require.Contains(t, records, "/consumers/mailer/of/shop")
}
