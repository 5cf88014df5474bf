package ctl

import (
	"context"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/client/lease"
)

// Stores let raw keys expire. For the keys of transactions, package kvclient records each expiry in a
// separate row.

// put sets a key, which expires after ttl seconds unless that is 0.
func (k *kv) put(cmd *cobra.Command, key, value []byte, ttl uint64) error {
	timeout := fullDiskTimeout
	if cmd.Flags().Changed("timeout") {
		timeout = k.timeout
	}
	return k.do(cmd, nil, func(ctx context.Context, r records, _ [][]byte) error {
		return unlessFull(ctx, timeout, func(ctx context.Context) error { return r.put(ctx, key, value, ttl) })
	})
}

// putWithLease sets a key that ends with a lease. Only transactions have leases.
func (k *kv) putWithLease(cmd *cobra.Command, key, value []byte, leaseID string) error {
	id, err := lease.ParseID(leaseID)
	if err != nil {
		return errors.Annotate(err, "--lease")
	}
	if err := k.needTxn("--lease"); err != nil {
		return err
	}
	_, err = k.apply(cmd, &kvclient.Request{Ops: []kvclient.Op{{Kind: kvclient.Put, Key: key, Value: value, Lease: id}}})
	return err
}

// warnOfLeases warns that an export makes keys permanent, if its keyspace has leases or TTLs of transactions.
func (e *export) warnOfLeases(ctx context.Context, cmd *cobra.Command, data records) {
	if _, txn := data.(*txnRecords); !txn {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()
	all := lease.Everything()
	rows, _, _ := data.page(ctx, &pages{Range: all, keysOnly: true}, 1) // it is only a hint
	if len(rows) > 0 {
		warnOf(cmd, "the file has no leases and no TTLs, so keys that expire here are permanent after an import")
	}
}
