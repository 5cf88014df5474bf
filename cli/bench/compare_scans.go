package bench

import (
	"bytes"
	"context"

	"github.com/tikv/client-go/v2/rawkv"
)

// The workloads of a comparison that scan.
const (
	// OldData uses transactions. Each key has oldVersions versions, and the first half of the keys is deleted.
	OldData Workload = "old"
	// CoreYCSB is YCSB's workloads A, B, C and E, on raw keys.
	CoreYCSB Workload = "ycsb"
)

// The operations of OldData.
const (
	opAbsent = "absent"
	opScan   = "scan"
)

const oldVersions, oldScanRows = 3, 10

// readOld gets a deleted key, or scans from a living key on.
func (c *comparedClient) readOld() error {
	deleted := c.Keys / 2
	if c.operation == opAbsent {
		value, err := c.read(c.ctx, comparedKey(c.numbers[0]%deleted))
		if err == nil && len(value) > 0 {
			return errWrong
		}
		return err
	}
	// The range has just these rows. With a distant end, etcd would count all keys up to it.
	first := deleted + c.numbers[0]%deleted
	keys, _, err := c.scan(c.ctx, comparedKey(first), comparedKey(first+oldScanRows), oldScanRows)
	if err == nil && (len(keys) == 0 || !bytes.Equal(keys[0], comparedKey(first))) {
		return errMissing
	}
	return err
}

// ycsb returns one of YCSB's workloads on a cluster, whose records have one field.
func (o *Compare) ycsb(cluster peerCluster, letter string, load Options) *ycsbBench {
	load.Prefix = "ycsb/"
	return newYCSB(YCSB{
		Options: load, Workload: letter, Records: o.Keys, FieldCount: 1, FieldSize: o.ValueSize, MaxScan: 100,
	}, peerRecords{cluster})
}

// peerRecords is the recordClient of any peer.
type peerRecords struct{ peerCluster }

func (p peerRecords) Get(ctx context.Context, key []byte, _ ...rawkv.RawOption) ([]byte, error) {
	return p.read(ctx, key)
}

func (p peerRecords) Put(ctx context.Context, key, value []byte, _ ...rawkv.RawOption) error {
	return p.write(ctx, [][]byte{key}, [][]byte{value})
}

func (p peerRecords) BatchPut(ctx context.Context, keys, values [][]byte, _ ...rawkv.RawOption) error {
	return p.write(ctx, keys, values)
}

func (p peerRecords) Scan(ctx context.Context, start, end []byte, limit int, _ ...rawkv.RawOption) (
	keys, values [][]byte, err error,
) {
	return p.scan(ctx, start, end, limit)
}
