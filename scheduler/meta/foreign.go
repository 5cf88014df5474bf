package meta

import (
	"context"
	"slices"
	"strings"

	"github.com/pingcap/errors"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// familiar are the prefixes of the keys that the scheduler, TiKV's clients, TiDB and their tools keep in
// etcd.
var familiar = []string{
	"/global/config/", "/keyspaces/", "/pd/", "/tidb/", "/tiflash/", "/tikv/", "/topology/", "resource_group/",
}

// longestForeign limits the prefix that ForeignPrefix returns.
const longestForeign = 40

// ForeignPrefix returns how the first key of an unrelated program begins, or "" if there is none. The
// scheduler has etcd's usual port, so such a program may have taken it for its own etcd. ForeignPrefix reads
// at most one key for each familiar prefix.
func (n *Member) ForeignPrefix(ctx context.Context) (string, error) {
	for from := "\x00"; ; {
		res, err := n.client.Get(ctx, from, clientv3.WithFromKey(), clientv3.WithLimit(1), clientv3.WithKeysOnly(),
			clientv3.WithSerializable())
		if err != nil || len(res.Kvs) == 0 {
			return "", errors.Annotate(err, "look for the keys of other programs")
		}
		key := string(res.Kvs[0].Key)
		i := slices.IndexFunc(familiar, func(prefix string) bool { return strings.HasPrefix(key, prefix) })
		if i < 0 {
			if end := strings.IndexByte(key[1:], '/'); end >= 0 {
				key = key[:end+2]
			}
			return key[:min(len(key), longestForeign)], nil
		}
		from = clientv3.GetPrefixRangeEnd(familiar[i])
	}
}
