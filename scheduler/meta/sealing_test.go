//go:build e2e

package meta

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/encryption"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/test/testkit/testkeys"
)

// Values and hidden names follow each change of the settings. None is lost, or returns after its deletion.
func TestValuesFollowTheSettings(t *testing.T) {
	at, err := rpc.FreeAddresses("127.0.0.1", 2)
	require.NoError(t, err)
	security, err := rpc.NewSecurity(rpc.Files{}, zap.NewNop())
	require.NoError(t, err)
	clients, peers := []string{"http://" + at[0]}, []string{"http://" + at[1]}
	cfg := Config{
		Name: "one", DataDir: t.TempDir(), ClientURLs: clients, AdvertiseClientURLs: clients, PeerURLs: peers,
		AdvertisePeerURLs: peers, Security: security, Lease: time.Minute, Wall: time.Now, Monotonic: time.Now,
		Logger: zap.NewNop(), Sealed: []string{"data/"}, Hidden: "data/rule/",
	}
	want, ctx := map[string]string{}, t.Context()
	for round, masters := range [][2]string{{"", ""}, {"a", ""}, {"a", ""}, {"b", "a"}, {"", "b"}, {"", ""}} {
		cfg.Encryption = encryption.NewPolicy(testkeys.Config(t, masters[0], masters[1]))
		n, err := Start(ctx, cfg)
		require.NoError(t, err)
		leadership, err := n.Campaign(ctx)
		require.NoError(t, err)
		s := leadership.Store()
		require.NoError(t, s.Unlock(ctx))
		if s.Keys() != nil {
			_, err = s.UpdateKeys(ctx, time.Now())
			require.NoError(t, err)
		}
		for _, prefix := range []string{"data/region/%d", "data/rule/MARK%d"} {
			added, deleted := fmt.Sprintf(prefix, round), fmt.Sprintf(prefix, round-2)
			want[added] = "MARK of " + added
			delete(want, deleted)
			require.NoError(t, s.Write(Put(added, []byte(want[added])), Delete(deleted)))
		}
		require.NoError(t, s.Write(Put(cleanKey, []byte("1")))) // saves the time of filling the log
		require.NoError(t, s.Reseal(ctx, false))

		got := map[string]string{}
		require.NoError(t, s.Scan(ctx, "data/", func(key string, value []byte) error {
			require.NotContains(t, got, key)
			got[key] = string(value)
			return nil
		}))
		require.True(t, maps.Equal(want, got), "round %d: %v", round, got)
		stored, err := n.client.Get(ctx, n.key("data/"), clientv3.WithPrefix())
		require.NoError(t, err)
		for _, kv := range stored.Kvs {
			if text := string(kv.Key) + string(kv.Value); masters[0] == "" {
				require.Contains(t, text, "MARK")
			} else {
				require.NotContains(t, text, "MARK")
				_, stale := s.Keys().Classify(encryption.SealedKey(kv.Value))
				require.False(t, stale)
			}
		}
		leadership.Resign()
		n.Close()
	}
}
