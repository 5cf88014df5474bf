package main

import (
	"encoding/binary"
	"errors"
	"io"
	"sync"

	"github.com/lni/dragonboat/v4/statemachine"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// keys is the replicated state: all keys with their values.
type keys struct {
	mu     sync.RWMutex
	values map[string][]byte
}

func newKeys(uint64, uint64) statemachine.IConcurrentStateMachine {
	return &keys{values: map[string][]byte{}}
}

// appendPut appends a put to a command, which is a list of keys and values with their lengths.
func appendPut(command []byte, r *pb.PutRequest) []byte {
	for _, b := range [][]byte{r.Key, r.Value} {
		command = append(binary.AppendUvarint(command, uint64(len(b))), b...)
	}
	return command
}

// next returns the first part of a command and the rest.
func next(command []byte) (part, rest []byte) {
	size, n := binary.Uvarint(command)
	return command[n : n+int(size)], command[n+int(size):]
}

// Update applies commands in the order of the log.
func (k *keys) Update(entries []statemachine.Entry) ([]statemachine.Entry, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, e := range entries {
		for rest := e.Cmd; len(rest) > 0; {
			var key, value []byte
			key, rest = next(rest)
			value, rest = next(rest)
			k.values[string(key)] = append([]byte{}, value...)
		}
	}
	return entries, nil
}

// Lookup returns the value of a key, or nil if it does not exist.
func (k *keys) Lookup(key any) (any, error) {
	k.mu.RLock()
	defer k.mu.RUnlock()
	return k.values[string(key.([]byte))], nil
}

var errNoSnapshots = errors.New("a member keeps its keys in memory only, and takes no snapshots")

// PrepareSnapshot is never called, because the configuration disables snapshots.
func (k *keys) PrepareSnapshot() (any, error) { return nil, errNoSnapshots }

// SaveSnapshot is never called either.
func (k *keys) SaveSnapshot(any, io.Writer, statemachine.ISnapshotFileCollection, <-chan struct{}) error {
	return errNoSnapshots
}

// RecoverFromSnapshot is never called either.
func (k *keys) RecoverFromSnapshot(io.Reader, []statemachine.SnapshotFile, <-chan struct{}) error {
	return errNoSnapshots
}

// Close has nothing to release.
func (k *keys) Close() error { return nil }
