package server

import (
	"bytes"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/readers"
	"github.com/shoal-kv/shoal/proto/atomicpb"
)

const diskLatency = 10 * time.Millisecond

// slowDisk is an engine in which the first search for each key that begins with "cold" takes diskLatency.
type slowDisk struct {
	engine.Engine
	pool readers.Pool
	// blocks has a channel for each such key, which is closed when the key is in memory.
	blocks sync.Map
}

func (d *slowDisk) NewSnapshot() engine.Snapshot { return slowSnapshot{d.Engine.NewSnapshot(), d} }

func (d *slowDisk) search(key []byte) {
	if !bytes.HasPrefix(key, []byte("cold")) {
		return
	}
	loaded, known := d.blocks.LoadOrStore(string(key[:len(coldKey(0))]), make(chan struct{}))
	block := loaded.(chan struct{})
	select {
	case <-block:
		return
	default:
	}
	d.pool.BeginRead(4 << 10)
	defer d.pool.EndRead(4 << 10)
	if !known {
		time.Sleep(diskLatency)
		close(block)
	}
	<-block
}

type slowSnapshot struct {
	engine.Snapshot
	disk *slowDisk
}

func (s slowSnapshot) Get(cf engine.CF, key []byte) ([]byte, error) {
	if cf != engine.Lock {
		s.disk.search(key)
	}
	return s.Snapshot.Get(cf, key)
}

func (s slowSnapshot) NewIterator(cf engine.CF, opts engine.IterOptions) (engine.Iterator, error) {
	if cf != engine.Lock {
		s.disk.search(opts.Lower)
	}
	it, err := s.Snapshot.NewIterator(cf, opts)
	return slowIterator{it, s.disk}, err
}

type slowIterator struct {
	engine.Iterator
	disk *slowDisk
}

func (i slowIterator) SeekGE(key []byte) bool {
	i.disk.search(key)
	return i.Iterator.SeekGE(key)
}

func coldKey(i int) string { return fmt.Sprintf("cold%03d", i) }

// coldKeys is more than a store of two cores has time slices, and at most maxLongReads and request.FewKeys.
const coldKeys = 15

// onSlowDisk runs a test with a client of a store in which each key has itself as its raw and its committed
// value.
func onSlowDisk(t *testing.T, test func(t *testing.T, c *batchClient)) {
	synctest.Test(t, func(t *testing.T) {
		disk := &slowDisk{Engine: memdb.New()}
		s := newStandalone(t, disk)
		for i := range coldKeys + 1 {
			key := coldKey(i)
			if i == coldKeys {
				key = "hot"
			}
			mustPut(t, s, engine.Default, key, key)
			commitDirectly(t, s, key, key, 10)
		}
		_, conn := startInBubble(t, s, Dependencies{Disk: Disk{Readers: &disk.pool, Engine: disk}})
		c := newBatchClient(t, conn)
		c.ask(kvGetCmd(nil, "hot", 20)) // the first get searches for all locks
		test(t, c)
		synctest.Wait()
		require.Zero(t, disk.pool.Stats().Readers)
	})
}

// pointRequests make a request for one key, and return the value in its answer.
var pointRequests = map[string]struct {
	ask   func(key string) *streamRequest
	value func(*streamResponse) []byte
}{
	"raw get": {
		func(key string) *streamRequest { return getCmd(nil, key) },
		func(r *streamResponse) []byte { return r.GetRawGet().Value },
	},
	"get": {
		func(key string) *streamRequest { return kvGetCmd(nil, key, 20) },
		func(r *streamResponse) []byte { return r.GetGet().Value },
	},
	"scan": {
		func(key string) *streamRequest {
			q := &kvrpcpb.ScanRequest{StartKey: []byte(key), Limit: 1, Version: 20}
			return &streamRequest{Cmd: &tikvpb.BatchCommandsRequest_Request_Scan{Scan: q}}
		},
		func(r *streamResponse) []byte { return r.GetScan().Pairs[0].Value },
	},
	"lock": {
		func(key string) *streamRequest { return lockCmd([]byte(key)) },
		func(r *streamResponse) []byte { return r.GetPessimisticLock().Values[0] },
	},
}

func mutationsOf(op kvrpcpb.Op, users [][]byte) (all []*kvrpcpb.Mutation) {
	for _, key := range users {
		all = append(all, &kvrpcpb.Mutation{Op: op, Key: key})
	}
	return all
}

func lockCmd(users ...[]byte) *streamRequest {
	return &streamRequest{Cmd: &tikvpb.BatchCommandsRequest_Request_PessimisticLock{
		PessimisticLock: &kvrpcpb.PessimisticLockRequest{
			Mutations: mutationsOf(kvrpcpb.Op_PessimisticLock, users), PrimaryLock: users[0], StartVersion: 20,
			ForUpdateTs: 20, LockTtl: 1000, ReturnValues: true,
		},
	}}
}

func TestNoRequestWaitsForAnothersDisk(t *testing.T) {
	for name, r := range pointRequests {
		t.Run(name, func(t *testing.T) {
			onSlowDisk(t, func(t *testing.T, c *batchClient) {
				began, message := time.Now(), []*streamRequest{r.ask("hot")}
				for i := range coldKeys {
					message = append(message, r.ask(coldKey(i)))
				}
				c.send(0, append(message, r.ask("hot"))...)
				for _, answer := range c.receive(2) {
					require.Equal(t, "hot", string(r.value(answer)))
				}
				require.Equal(t, "hot", string(r.value(c.ask(r.ask("hot"))[1])))
				require.Zero(t, time.Since(began), "keys in memory: before, behind and after the cold ones")

				for id, answer := range c.receive(coldKeys) {
					require.Equal(t, coldKey(int(id-1)), string(r.value(answer)))
				}
				require.Equal(t, diskLatency, time.Since(began))
			})
		})
	}
}

func TestTheKeysOfOneRequestWaitForTheDiskTogether(t *testing.T) {
	var users [][]byte
	for i := range coldKeys {
		users = append(users, []byte(coldKey(i)))
	}
	for name, r := range map[string]struct {
		ask       *streamRequest
		succeeded func(*streamResponse) bool
	}{
		"batch get": {
			&streamRequest{Cmd: &tikvpb.BatchCommandsRequest_Request_BatchGet{
				BatchGet: &kvrpcpb.BatchGetRequest{Keys: users, Version: 20},
			}},
			func(r *streamResponse) bool { return len(r.GetBatchGet().Pairs) == coldKeys },
		},
		"raw batch get": {
			&streamRequest{Cmd: &tikvpb.BatchCommandsRequest_Request_RawBatchGet{
				RawBatchGet: &kvrpcpb.RawBatchGetRequest{Keys: users},
			}},
			func(r *streamResponse) bool { return len(r.GetRawBatchGet().Pairs) == coldKeys },
		},
		"prewrite": {
			&streamRequest{Cmd: &tikvpb.BatchCommandsRequest_Request_Prewrite{Prewrite: &kvrpcpb.PrewriteRequest{
				Mutations: mutationsOf(kvrpcpb.Op_Put, users), PrimaryLock: users[0], StartVersion: 20, LockTtl: 1000,
			}}},
			func(r *streamResponse) bool { return r.GetPrewrite().Size() == 0 },
		},
		"lock": {
			lockCmd(users...),
			func(r *streamResponse) bool { return len(r.GetPessimisticLock().Values) == coldKeys },
		},
		"validation": {
			&streamRequest{Cmd: &tikvpb.BatchCommandsRequest_Request_RawCoprocessor{
				RawCoprocessor: atomicOf(atomicpb.Request{Start: 20, ReadAt: 20, CommitAt: 30, Keys: users}),
			}},
			func(r *streamResponse) bool {
				return bytes.Equal(r.GetRawCoprocessor().Data, new(atomicpb.Response).Encode())
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			onSlowDisk(t, func(t *testing.T, c *batchClient) {
				began, answer := time.Now(), c.ask(r.ask)[1]
				require.True(t, r.succeeded(answer), "%v", answer)
				require.Equal(t, diskLatency, time.Since(began))
			})
		})
	}
}
