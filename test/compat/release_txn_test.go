//go:build e2e

package compat

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/txnkv"
)

// lockTTL is the TTL of the locks of the client that dies, in milliseconds.
const lockTTL = 3000

// afterDeath has the value that each key must have after the locks of the dead client are resolved. Its
// transactions have written "new". The transaction of the keys "committed" was committed on its primary key,
// and that of "async" with an asynchronous commit; the others were never committed.
var afterDeath = map[string]string{
	"abandoned/1": "old", "abandoned/2": "old", "async/1": "new", "async/2": "new", "committed/1": "new",
	"committed/2": "new", "held": "old",
}

// versions are keys with a history: each is written several times, and "deleted" does not exist at the end.
var versions = []string{"account", "deleted", "large", "only locked", "rolled back"}

// storeSettings are settings that fillTxn changes on the running stores, in the form in which the status
// server returns them.
var storeSettings = map[string]string{"raftstore.raft-log-gc-count-limit": "54321", "coprocessor.region-max-size": "200MiB"}

// txnCluster sends the requests of transactions one by one, like a client that may die between two of them.
type txnCluster struct {
	*cluster
	client *txnkv.Client
}

func (c *cluster) txn() txnCluster {
	client, err := txnkv.NewClient(c.Endpoints())
	require.NoError(c.t, err)
	c.t.Cleanup(func() { _ = client.Close() })
	return txnCluster{c, client}
}

// send returns the answer of the store that leads the region of a key.
func (c txnCluster) send(key string, kind tikvrpc.CmdType, req any) any {
	bo := tikv.NewBackofferWithVars(context.Background(), int(requestTimeout.Milliseconds()), nil)
	for {
		at, err := c.client.GetRegionCache().LocateKey(bo, []byte(key))
		require.NoError(c.t, err)
		res, err := c.client.SendReq(bo, tikvrpc.NewRequest(kind, req), at.Region, requestTimeout)
		require.NoError(c.t, err)
		refused, err := res.GetRegionError()
		require.NoError(c.t, err)
		if refused == nil {
			return res.Resp
		}
		require.NoError(c.t, bo.Backoff(tikv.BoRegionMiss(), fmt.Errorf("%v", refused)))
	}
}

func (c txnCluster) timestamp() uint64 {
	ts, err := c.client.CurrentTimestamp("global")
	require.NoError(c.t, err)
	return ts
}

// write commits values of a transaction; nil deletes the key.
func (c txnCluster) write(values map[string][]byte) {
	txn, err := c.client.Begin()
	require.NoError(c.t, err)
	txn.SetEnableAsyncCommit(true)   // prepares the leaders for the asynchronous commit in die
	for key, value := range values { // order-free: one transaction
		if value == nil {
			require.NoError(c.t, txn.Delete([]byte(key)))
		} else {
			require.NoError(c.t, txn.Set([]byte(key), value))
		}
	}
	require.NoError(c.t, txn.Commit(context.Background()))
	for _, key := range sortedKeys(values) { // an asynchronous commit removes its locks after it has returned
		c.wait("the key is unlocked", func() bool {
			req := &kvrpcpb.MvccGetByKeyRequest{Key: []byte(key)}
			return c.send(key, tikvrpc.CmdMvccGetByKey, req).(*kvrpcpb.MvccGetByKeyResponse).Info.GetLock() == nil
		})
	}
}

// prewrite locks a key. The first key is the transaction's primary.
func (c txnCluster) prewrite(op kvrpcpb.Op, start uint64, async bool, keys ...string) {
	for i, key := range keys {
		req := &kvrpcpb.PrewriteRequest{
			Mutations:   []*kvrpcpb.Mutation{{Op: op, Key: []byte(key), Value: []byte("new")}},
			PrimaryLock: []byte(keys[0]), StartVersion: start, LockTtl: lockTTL, TxnSize: uint64(len(keys)),
			UseAsyncCommit: async, MinCommitTs: start + 1,
		}
		for _, other := range keys[1:] {
			if async && i == 0 {
				req.Secondaries = append(req.Secondaries, []byte(other))
			}
		}
		res := c.send(key, tikvrpc.CmdPrewrite, req).(*kvrpcpb.PrewriteResponse)
		require.Empty(c.t, res.Errors)
		require.Equal(c.t, async, res.MinCommitTs > 0, "the transaction is committed as it was asked")
	}
}

func (c txnCluster) commit(key string, start uint64) {
	res := c.send(key, tikvrpc.CmdCommit, &kvrpcpb.CommitRequest{
		StartVersion: start, CommitVersion: c.timestamp(), Keys: [][]byte{[]byte(key)},
	}).(*kvrpcpb.CommitResponse)
	require.Nil(c.t, res.Error)
}

// fillTxn writes old versions and the records of each kind, changes settings of the stores, and leaves the
// locks of a client that has died.
func (c *cluster) fillTxn(bin string) {
	run := c.runner(bin)
	run("region", "split", fmt.Sprint(c.Regions()[0].ID), "b", "committed/2", "--txn")
	c.waitRegions(3)
	c.configure(run)
	for _, key := range sortedKeys(storeSettings) {
		run("store", "config", "set", key, storeSettings[key])
	}

	x := c.txn()
	c.holdVersions(x.timestamp())
	for i := range 4 {
		values := map[string][]byte{}
		for _, key := range versions {
			values[key] = fmt.Appendf(nil, "%s, version %d", key, i)
		}
		values["large"] = bytes.Repeat([]byte{byte('a' + i)}, 1000) // too long for its commit record
		x.write(values)
	}
	x.write(map[string][]byte{"deleted": nil})
	locked := x.timestamp()
	x.prewrite(kvrpcpb.Op_Lock, locked, false, "only locked")
	x.commit("only locked", locked)
	undone := x.timestamp()
	x.prewrite(kvrpcpb.Op_Put, undone, false, "rolled back")
	back := x.send("rolled back", tikvrpc.CmdBatchRollback, &kvrpcpb.BatchRollbackRequest{
		StartVersion: undone, Keys: [][]byte{[]byte("rolled back")},
	}).(*kvrpcpb.BatchRollbackResponse)
	require.Nil(c.t, back.Error)

	c.Stores[2].Kill() // it must catch up after its next start
	before := map[string][]byte{}
	for key := range afterDeath { // order-free: one transaction
		before[key] = []byte("old")
	}
	x.write(before)
	x.die()
}

// die leaves a lock of each kind.
func (c txnCluster) die() {
	c.prewrite(kvrpcpb.Op_Put, c.timestamp(), false, "abandoned/1", "abandoned/2")
	c.prewrite(kvrpcpb.Op_Put, c.timestamp(), true, "async/1", "async/2")
	start := c.timestamp()
	c.prewrite(kvrpcpb.Op_Put, start, false, "committed/1", "committed/2")
	c.commit("committed/1", start)
	start = c.timestamp()
	held := c.send("held", tikvrpc.CmdPessimisticLock, &kvrpcpb.PessimisticLockRequest{
		Mutations:   []*kvrpcpb.Mutation{{Op: kvrpcpb.Op_PessimisticLock, Key: []byte("held")}},
		PrimaryLock: []byte("held"), StartVersion: start, ForUpdateTs: start, LockTtl: lockTTL,
	}).(*kvrpcpb.PessimisticLockResponse)
	require.Empty(c.t, held.Errors)
}

// describeTxn lists the changed settings of the stores, and all records of each key. It reads each version as
// of its commit, which no later lock blocks, and does not resolve the locks.
func (c *cluster) describeTxn() string {
	var w strings.Builder
	w.WriteString(c.describeSafePoint())
	for i, at := range c.Status {
		body, code := c.Request(http.MethodGet, "http://"+at+"/config", "")
		if code == 0 {
			continue // fillTxn has killed it
		}
		var have map[string]any
		require.NoError(c.t, json.Unmarshal(body, &have))
		for _, key := range sortedKeys(storeSettings) {
			section, name, _ := strings.Cut(key, ".")
			values, _ := have[section].(map[string]any)
			require.Equal(c.t, storeSettings[key], fmt.Sprint(values[name]), "%s in directory %d", key, i+1)
		}
	}
	x := c.txn()
	for _, key := range append(sortedKeys(afterDeath), versions...) {
		w.WriteString(x.describeKey(key))
	}
	return w.String()
}

// describeKey lists the lock and the records of a key, the newest first.
func (c txnCluster) describeKey(key string) string {
	var w strings.Builder
	req := &kvrpcpb.MvccGetByKeyRequest{Key: []byte(key)}
	info := c.send(key, tikvrpc.CmdMvccGetByKey, req).(*kvrpcpb.MvccGetByKeyResponse)
	require.Empty(c.t, info.Error)
	if l := info.Info.Lock; l != nil {
		fmt.Fprintf(&w, "%q lock %v of %d, primary %q, %q\n", key, l.Type, l.StartTs, l.Primary, l.ShortValue)
	}
	for _, r := range info.Info.Writes {
		fmt.Fprintf(&w, "%q record %v of %d at %d", key, r.Type, r.StartTs, r.CommitTs)
		if r.Type != kvrpcpb.Op_Rollback {
			value, err := c.client.GetSnapshot(r.CommitTs).Get(context.Background(), []byte(key))
			if !tikverr.IsErrNotFound(err) {
				require.NoError(c.t, err)
			}
			fmt.Fprintf(&w, ": %s", brief(value.Value))
		}
		fmt.Fprintln(&w)
	}
	return w.String()
}

// useTxn reads all keys, which requires that the locks of the dead client are resolved, and then changes
// some.
func (c *cluster) useTxn() {
	x := c.txn()
	want := map[string]string{}
	for key, value := range afterDeath { // order-free: fills a map
		want[key] = value
	}
	for _, key := range versions {
		want[key] = key + ", version 3"
	}
	want["large"] = strings.Repeat("d", 1000)
	delete(want, "deleted")
	list := func() map[string]string {
		got := map[string]string{}
		rows, err := x.client.GetSnapshot(x.timestamp()).Iter(nil, nil)
		for ; err == nil && rows.Valid(); err = rows.Next() {
			got[string(rows.Key())] = string(rows.Value())
		}
		require.NoError(c.t, err)
		return got
	}
	require.Equal(c.t, want, list())
	c.requireRows(want)

	want["large"], want["new"] = "changed", "new"
	delete(want, versions[0])
	x.write(map[string][]byte{"large": []byte("changed"), "new": []byte("new"), versions[0]: nil})
	require.Equal(c.t, want, list())
}
