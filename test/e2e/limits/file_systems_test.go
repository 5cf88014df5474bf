//go:build e2e

package limits

import (
	"bytes"
	"fmt"
	"math"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/txnutil"
	"golang.org/x/sync/errgroup"

	"github.com/shoal-kv/shoal/client/rawclient"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// What JuiceFS and the filer of SeaweedFS send at most, according to their sources.
const (
	// JuiceFS loads a dump in ten concurrent transactions, each of which ends at 10,240 keys or 5 MiB. It scans
	// in pages of as many rows. Both programs delete in transactions of about that many keys.
	loaders, batchKeys, batchBytes = 10, 10_240, 5 * mib
	// longestName is that of a file or an extended attribute, and longestValue that of such an attribute.
	longestName, longestValue = 255, 64 << 10
	// largestEntry is an estimate for a file of SeaweedFS with the 10,000 chunks that precede a manifest.
	largestEntry = mib
)

// rows are numbered keys with a common prefix and the same value.
type rows struct {
	prefix string
	n      int
	value  []byte
}

func (r rows) keys() (keys [][]byte) {
	for i := range r.n {
		keys = append(keys, fmt.Appendf(nil, "%s\xfd%0*d", r.prefix, longestName, i))
	}
	return keys
}

// commit writes the rows, or deletes them if there is no value. It allows 1PC and async commit.
func (r rows) commit(t *testing.T, client *txnkv.Client) error {
	txn, err := client.Begin()
	if err != nil {
		return err
	}
	txn.SetEnable1PC(true)
	txn.SetEnableAsyncCommit(true)
	for _, key := range r.keys() {
		if r.value == nil {
			err = txn.Delete(key)
		} else {
			err = txn.Set(key, r.value)
		}
		if err != nil {
			return err
		}
	}
	return txn.Commit(t.Context())
}

// check scans the rows' prefix in the largest pages, and gets all their keys at once.
func (r rows) check(t *testing.T, client *txnkv.Client) {
	t.Helper()
	ts, err := client.GetTimestamp(t.Context())
	require.NoError(t, err)
	snapshot, keys := client.GetSnapshot(ts), r.keys()
	snapshot.SetScanBatchSize(batchKeys)
	snapshot.SetNotFillCache(true)
	snapshot.SetPriority(txnutil.PriorityLow)
	found, err := snapshot.BatchGet(t.Context(), keys)
	require.NoError(t, err)
	if r.value == nil {
		keys = nil
	}
	require.Equal(t, len(keys), len(found))
	it, err := snapshot.Iter([]byte(r.prefix+"\xfd"), []byte(r.prefix+"\xfe"))
	require.NoError(t, err)
	defer it.Close()
	for _, key := range keys {
		require.True(t, it.Valid() && bytes.Equal(key, it.Key()) && bytes.Equal(r.value, it.Value()), "scan: %q", key)
		require.True(t, bytes.Equal(r.value, found[string(key)].Value), "batch get: %q", key)
		require.NoError(t, it.Next())
	}
	require.False(t, it.Valid())
}

// The limits of a store with little memory are above the largest requests of file systems that keep their
// metadata in TiKV. The programs themselves do not run here.
func TestRequestsOfFileSystemsPass(t *testing.T) {
	c := start(t)
	client, err := rawclient.OpenTxn(t.Context(), c.PD(), rpc.Files{}, false)
	require.NoError(t, err)
	defer client.Close()
	value := func(n int) []byte { return bytes.Repeat([]byte("v"), n) }
	attributes := rows{"attributes", batchBytes / longestValue, value(longestValue)}
	entries, inode := rows{"entries", 4, value(largestEntry)}, rows{"inode", 1, value(100)}
	all := []rows{attributes, entries, inode}
	for i := range size.Pick(1, loaders) {
		all = append(all, rows{fmt.Sprint("directory ", i), batchKeys, value(batchBytes/batchKeys - longestName)})
	}
	var loading errgroup.Group
	for _, r := range all {
		loading.Go(func() error { return r.commit(t, client) })
	}
	require.NoError(t, loading.Wait())
	directory := all[len(all)-1]
	for _, r := range []rows{attributes, entries, directory} {
		r.check(t, client)
	}

	// JuiceFS reads single keys at the largest timestamp, which saves a request to the scheduler.
	latest, err := client.Begin(tikv.WithStartTS(math.MaxUint64))
	require.NoError(t, err)
	got, err := latest.Get(t.Context(), inode.keys()[0])
	require.NoError(t, err)
	require.Equal(t, inode.value, got.Value)

	directory.value, entries.value = nil, nil
	require.NoError(t, directory.commit(t, client))
	_, err = client.DeleteRange(t.Context(), []byte("entries\xfd"), []byte("entries\xfe"), 1)
	require.NoError(t, err)
	now, err := client.GetTimestamp(t.Context())
	require.NoError(t, err)
	safePoint, err := client.GC(t.Context(), now)
	require.NoError(t, err)
	require.Equal(t, now, safePoint)
	for _, r := range []rows{attributes, entries, directory} {
		r.check(t, client)
	}
	staysSmall(t, c.Stores[0])
}
