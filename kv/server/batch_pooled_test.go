package server

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/storage"
)

// Large messages are in pooled buffers. Writes and reads that wait keep their keys and values while later
// messages arrive, and large answers keep theirs while later ones are collected.
func TestWaitingCallsKeepTheirMessages(t *testing.T) {
	const messages = 8
	data, waiting := newStandalone(t, memdb.New()), make(chan func(), messages)
	under := &hooked{Storage: data}
	under.write = func(ctx context.Context, at storage.Target, batch []storage.Modify, done func(error)) {
		waiting <- func() { data.Write(ctx, at, 0, batch, done) }
	}
	under.read = func(ctx context.Context, at storage.Target, done func(storage.Snapshot, error)) {
		waiting <- func() { data.Read(ctx, at, done) }
	}
	_, conn := startServer(t, under, Dependencies{})
	c := newBatchClient(t, conn)
	key := func(i int) string { return strings.Repeat(fmt.Sprint(i), pooledMessage/4) }
	value := func(i int) string { return strings.Repeat(fmt.Sprint(i), pooledMessage) }
	proceed := func() {
		var all []func()
		for range messages {
			all = append(all, <-waiting)
		}
		for _, call := range all {
			call()
		}
	}
	for i := range messages {
		c.send(uint64(i), putCmd(nil, key(i), value(i)))
	}
	proceed()
	c.receive(messages)
	for i := range messages {
		get := getCmd(nil, key(i))
		c.send(uint64(4*i), get, get, get, get)
	}
	proceed()
	for id, resp := range c.receive(4 * messages) {
		require.True(t, string(resp.GetRawGet().Value) == value(int(id/4)), "answer %d", id)
	}
}
